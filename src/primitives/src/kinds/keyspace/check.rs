//! Validates a transaction before it is executed: its size, its keys, and that it changes no key twice.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use synod_types::Reason;

use super::interval::{Interval, Intervals};
use super::sort::Sorting;
use crate::engine::context::{Failure, Outcome};

pub(super) fn key(key: &[u8]) -> Outcome<()> {
    if key.is_empty() { Err(Failure::because(Reason::EmptyKey, "use at least one byte")) } else { Ok(()) }
}

/// Validates a transaction. Nested ones share the maximum number of operations.
pub(super) fn transaction(transaction: &TxnRequest, operations_max: u64) -> Outcome<()> {
    operations(transaction, operations_max)?;
    for branch in [&transaction.success, &transaction.failure] {
        if !matches!(**branch, [] | [RequestOp { request: Some(Request::RequestPut(_)) }]) {
            Changes::of(branch)?;
        }
    }
    Ok(())
}

fn operations(transaction: &TxnRequest, max: u64) -> Outcome<()> {
    let TxnRequest { compare, success, failure } = transaction;
    let count = compare.len().max(success.len()).max(failure.len()) as u64;
    let Some(left) = max.checked_sub(count) else {
        let message = format!("{count}, use at most {max}");
        return Err(Failure::because(Reason::TooManyOperations, message));
    };
    compare.iter().try_for_each(|compare| key(&compare.key))?;
    success.iter().chain(failure).try_for_each(|operation| match &operation.request {
        Some(Request::RequestRange(range)) => {
            key(&range.key)?;
            Sorting::new(range).map(drop)
        }
        Some(Request::RequestPut(put)) => check_put(put),
        Some(Request::RequestDeleteRange(delete)) => key(&delete.key),
        Some(Request::RequestTxn(nested)) => operations(nested, left),
        None => Err(Failure::because(Reason::KeyNotFound, "an operation of the transaction is empty")),
    })
}

fn check_put(put: &PutRequest) -> Outcome<()> {
    key(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(Failure::because(Reason::ValueProvided, "remove it, or ignore_value"));
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(Failure::because(Reason::LeaseProvided, "remove it, or ignore_lease"));
    }
    Ok(())
}

/// The keys that a list of operations changes.
#[derive(Default)]
struct Changes {
    puts: BTreeSet<Bytes>,
    deletes: Intervals,
}

impl Changes {
    /// Collects the changes, and fails if a key is put twice, or put and deleted. Only one branch of a nested transaction is
    /// executed, so its branches can change the same key.
    fn of(operations: &[RequestOp]) -> Outcome<Self> {
        let mut changes = Self::default();
        let requests = || operations.iter().filter_map(|operation| operation.request.as_ref());
        for request in requests() {
            if let Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, .. }) = request {
                changes.deletes.insert(Interval::new(key, range_end));
            }
        }
        for request in requests() {
            let Request::RequestTxn(nested) = request else { continue };
            let (success, failure) = (Self::of(&nested.success)?, Self::of(&nested.failure)?);
            let deletes: Vec<_> = success.deletes.into_iter().chain(failure.deletes).collect();
            // etcd accepts this. But a revision has one change of each key, so a watch could not show both.
            if let Some(key) = deletes.iter().find_map(|deleted| changes.first_put_in(deleted)) {
                return Err(changed_twice(key));
            }
            for key in success.puts.union(&failure.puts) {
                changes.put(key)?;
            }
            deletes.into_iter().for_each(|deleted| changes.deletes.insert(deleted));
        }
        for request in requests() {
            if let Request::RequestPut(put) = request {
                changes.put(&put.key)?;
            }
        }
        Ok(changes)
    }

    fn put(&mut self, key: &Bytes) -> Outcome<()> {
        if !self.deletes.contain(key) && self.puts.insert(key.clone()) {
            return Ok(());
        }
        Err(changed_twice(key))
    }

    fn first_put_in(&self, interval: &Interval) -> Option<&Bytes> {
        self.puts.range(interval.start.clone()..).next().filter(|key| interval.reaches(key))
    }
}

fn changed_twice(key: &Bytes) -> Failure {
    let shown = key.escape_ascii();
    Failure::because(Reason::DuplicateKey, format!("\"{shown}\" is changed twice, use two transactions"))
}
