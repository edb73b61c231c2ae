//! No command grows the state above its limit, and a full partition accepts every command that adds nothing.
//!
//! The reference state machine shows the state only between entries. So the first check covers entries with nothing but one
//! command, and the second one the last command of each entry.

use prost::Message as _;
use synod_primitives::{Environment, state_bytes_with_reserve};
use synod_proto::log::v1::Proposal;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_replica::machine::{Machine, Outcome};
use synod_storage::state::{Fault, KeyRange, MemoryStore, StateRead, StateStore as _, Table};
use synod_types::{Error, Index, Limits, PrimitiveKind, Reason, Sequence, SessionId};

use super::super::committed_log::Committed;
use super::leftovers::Leftovers;
use super::{Check, Violation};

/// A longer response counts as added data, because its session stores it.
const RESPONSE_BYTES_MAX: usize = 1_024;

/// Whether a command was rejected because the state or the volume has no space for it.
pub(in crate::sim) fn is_full(error: &Error) -> bool {
    matches!(error.reason(), Some(Reason::PartitionFull | Reason::VolumeFull))
}

/// Whether the state can reach its limit during a run.
pub(in crate::sim) fn is_low(limits: &Limits) -> bool {
    limits.state_bytes < Limits::default().state_bytes
}

/// The state after the previous entry.
#[derive(Default)]
pub(in crate::sim) struct StateLimit {
    /// Its index, and the size of its primitives. `None` unless the limit is low.
    before: Option<(Index, u64)>,
    leftovers: Leftovers,
}

impl StateLimit {
    /// Checks the next committed entry. `machine` has applied it.
    pub(in crate::sim) fn check(&mut self, machine: &Machine, committed: &Committed<'_>) -> Check {
        self.leftovers.check(machine)?;
        let (limits, before) = (&machine.configuration().limits, self.before.take());
        if !is_low(limits) {
            return Ok(());
        }
        let store = machine.store();
        let bytes = store.bytes() - copy(store, &[Table::Meta, Table::Sessions, Table::Results])?.bytes();
        self.before = Some((machine.applied().index, bytes));
        let Some((proposal, outcome)) = committed.proposals.last().zip(committed.effects.outcomes.last())
        else {
            return Ok(());
        };
        // An earlier index belongs to a retry.
        let is_executed = outcome.is_final && outcome.index.next() == machine.applied().index;
        let (Some(Body::Command(command)), true) = (&proposal.body, is_executed) else { return Ok(()) };
        let command = Command::decode(command.clone()).map_err(|error| Fault::new(error.to_string()))?;
        if outcome.result.as_ref().is_err_and(is_full) {
            return check_rejection(machine, proposal, &command, outcome);
        }
        let before = before.filter(|(index, _)| index.next() == outcome.index);
        match (before, command.operation.as_ref().and_then(|operation| ceiling(operation, limits))) {
            (Some((_, before)), Some(ceiling)) if bytes > before.max(ceiling) => {
                let what =
                    format!("{command:?} grew the state from {before} to {bytes} bytes, above {ceiling}");
                Err(Violation::new("state limit", what))
            }
            _ => Ok(()),
        }
    }
}

/// The size up to which a command can grow the state. `None` if it might end something, now or with a TTL, which is always possible.
fn ceiling(operation: &Operation, limits: &Limits) -> Option<u64> {
    use PrimitiveKind::{Counter, Election, Keyspace, Lock, Objects, Semaphore};
    let with_locks = limits.state_bytes + limits.state_bytes / 16;
    match operation {
        Operation::LockAcquire(_) => Some(with_locks),
        Operation::Create(create)
            if [Lock, Semaphore, Election].iter().any(|kind| kind.number() == create.kind) =>
        {
            Some(with_locks)
        }
        Operation::Create(_)
        | Operation::ValueSet(_)
        | Operation::MapPut(_)
        | Operation::MapInsert(_)
        | Operation::SetAdd(_)
        | Operation::MultimapAdd(_)
        | Operation::HashSet(_)
        | Operation::ListInsert(_)
        | Operation::IndexedMapAppend(_)
        | Operation::QueuePush(_)
        | Operation::StreamPublish(_)
        | Operation::ObjectsAppend(_) => Some(limits.state_bytes),
        Operation::QueueReject(_) => None,
        Operation::MapDecide(_)
        | Operation::MapResolve(_)
        | Operation::MapExpire(_)
        | Operation::MultimapExpire(_)
        | Operation::HashExpire(_)
        | Operation::ListExpire(_)
        | Operation::BloomExpire(_)
        | Operation::HyperloglogExpire(_)
        | Operation::CountMinExpire(_)
        | Operation::TopKExpire(_)
        | Operation::TDigestExpire(_) => None,
        _ if matches!(operation.kind()?, Counter | Election | Keyspace | Lock | Objects | Semaphore) => None,
        _ => Some(state_bytes_with_reserve(limits)),
    }
}

/// Executes a rejected command on a copy of the state, without the limit. It must add something.
fn check_rejection(machine: &Machine, proposal: &Proposal, command: &Command, outcome: &Outcome) -> Check {
    let limits =
        Limits { state_bytes: Limits::default().state_bytes, ..machine.configuration().limits.clone() };
    let environment = Environment {
        limits: &limits,
        index: outcome.index,
        session: SessionId(proposal.session_id),
        sequence: Sequence(proposal.sequence),
        acknowledged: Sequence(proposal.acknowledged),
        ..machine.query_environment()
    };
    let mut store = copy(machine.store(), &Table::ALL)?;
    let before = store.bytes();
    match synod_primitives::apply(&mut store, environment, command.clone(), &mut Vec::new())? {
        Ok(response) if store.bytes() <= before && response.len() <= RESPONSE_BYTES_MAX => {
            Err(Violation::new("state limit", format!("{command:?} adds nothing, but returned {outcome:?}")))
        }
        _ => Ok(()),
    }
}

fn copy(store: &dyn StateRead, tables: &[Table]) -> Result<MemoryStore, Fault> {
    let mut copy = MemoryStore::default();
    for table in tables {
        for pair in store.scan(*table, KeyRange::all()) {
            let (key, value) = pair?;
            copy.put(*table, &key, &value)?;
        }
    }
    Ok(copy)
}
