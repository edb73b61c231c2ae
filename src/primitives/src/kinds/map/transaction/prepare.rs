//! Prepares a transaction on this partition: validates its operations, and locks their keys.

use bytes::Bytes;
use synod_proto::map::v1::transact_response::Result as OperationResult;
use synod_proto::map::v1::{PrepareRequest, PrepareResponse, Transaction};
use synod_types::ErrorCode;

use super::super::{Plan, Step, transact, versioned};
use super::{Change, Prepared, Purpose, begun_here, subkey};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::item::{Item, Lock};
use crate::records::keys::Record;
use crate::records::purge;

/// Maximum timeout of a transaction.
const TIMEOUT_MAX_MS: u64 = 60_000;

impl Apply for PrepareRequest {
    type Response = PrepareResponse;

    /// Rejects the same as a transaction on one partition. Rejects with `Locked` if another transaction has locked a key, and
    /// with `Conflict` if the transaction is already prepared here.
    fn apply(self, context: &mut Context<'_>) -> Outcome<PrepareResponse> {
        let Self { transaction, operations, timeout_ms } = self;
        bounds::number("timeout_ms", timeout_ms, 1, TIMEOUT_MAX_MS)?;
        let view = context.view();
        let begun = begun_here(&view, context.environment.index.get());
        let transaction = transaction.unwrap_or(begun);
        let begins = transaction == begun;
        check(&transaction, begins, operations.is_empty(), begun.decided_by)?;
        if Prepared::stored(&view, transaction)?.is_some() {
            let message = "the transaction is already prepared on this partition";
            return Err(Failure::rejected(ErrorCode::Conflict, message));
        }
        let plans = transact::plan_all(operations, &view)?;

        let version = context.version().get();
        let deadline = context.now().plus_ms(timeout_ms);
        let mut prepared = Prepared { version, deadline_ms: deadline.get(), changes: Vec::new() };
        let mut results = Vec::with_capacity(plans.len());
        for plan in plans {
            results.push(result(&plan, version));
            prepared.changes.push(lock(context, transaction, plan)?);
        }
        context.write(Record::Transaction, &subkey(transaction), &prepared)?;
        context.set_timer(deadline, &Purpose::of(transaction).subkey())?;
        Ok(PrepareResponse { transaction: Some(transaction), results })
    }
}

fn check(transaction: &Transaction, begins: bool, is_empty: bool, here: u32) -> Outcome<()> {
    let message = if is_empty {
        "no operations: prepare a transaction only on the partitions of its keys"
    } else if transaction.decided_by == here && !begins {
        "the transaction began on this partition: prepare each partition once"
    } else {
        return Ok(());
    };
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// The result of an operation if the transaction commits.
fn result(plan: &Plan, written: u64) -> OperationResult {
    let (found, version) = match &plan.step {
        Step::Keep(found) => (found.clone(), found.as_ref().map_or(0, |item| item.version.get())),
        Step::Write(_, found) => (found.clone(), written),
        Step::Remove(item) => (Some(item.clone()), 0),
    };
    OperationResult { version, previous: found.map(versioned) }
}

/// Locks the key of an operation, and returns its change.
fn lock(context: &mut Context<'_>, transaction: Transaction, Plan { key, step }: Plan) -> Outcome<Change> {
    let (found, write, removes) = match step {
        Step::Keep(found) => (found, None, false),
        Step::Write(write, found) => (found, Some(write), false),
        Step::Remove(item) => (Some(item), None, true),
    };
    let change = Change { key, write, removes };
    let lock = Some(Lock { transaction, changes: change.is_change(), is_missing: found.is_none() });
    let subkey = change.key.as_bytes();
    let item = match found {
        Some(item) => Item { lock, ..item },
        None => {
            purge::replace(context, subkey)?;
            Item { version: context.version(), deadline: None, value: Bytes::new(), lock }
        }
    };
    item.store(context, subkey)?;
    Ok(change)
}
