//! Equal index implies equal state. A replica can reach an entry through the log, a snapshot or a restart. Its state
//! must always equal that of the reference state machine, which applies every entry once and in order (Raft §5.4.3;
//! determinism rules of the engine).

use synod_replica::Effect;
use synod_replica::machine::Machine;
use synod_types::MemberId;

use super::super::committed_log::{Checkpoint, CommittedLog};
use super::{Check, Violation};

/// Checks the state after the last committed entry: no earlier state can have its index. Clients wait for indexes, so a
/// client could read the earlier state after the later one.
pub(in crate::sim) fn check_index(committed_log: &CommittedLog) -> Check {
    let last = committed_log.last();
    let index = |entry| committed_log.checkpoint(entry).map(|checkpoint| checkpoint.applied.index);
    if index(last) > index(last.previous()) {
        return Ok(());
    }
    let what = format!("the states before and after entry {last} both have index {:?}", index(last));
    Err(Violation::new("equal state", what))
}

pub(in crate::sim) fn check(member: MemberId, machine: &Machine, committed_log: &CommittedLog) -> Check {
    compare(member, Checkpoint { applied: machine.applied(), hash: machine.state_hash() }, committed_log)
}

/// Checks the states that a replica has recorded for a backup.
pub(in crate::sim) fn check_recorded(
    member: MemberId,
    effects: &[Effect],
    committed_log: &CommittedLog,
) -> Check {
    for effect in effects {
        let Effect::Applied(entries) = effect else { continue };
        for entry in entries {
            compare(member, Checkpoint { applied: entry.applied, hash: entry.state_hash }, committed_log)?;
        }
    }
    Ok(())
}

fn compare(member: MemberId, found: Checkpoint, committed_log: &CommittedLog) -> Check {
    let index = found.applied.log_index;
    match committed_log.checkpoint(index) {
        Some(expected) if *expected == found => Ok(()),
        Some(expected) => {
            let what = format!("member {member} has {found:?} at entry {index} instead of {expected:?}");
            Err(Violation::new("equal state", what))
        }
        None => {
            let what = format!("member {member} has applied entry {index}, which is not committed");
            Err(Violation::new("equal state", what))
        }
    }
}
