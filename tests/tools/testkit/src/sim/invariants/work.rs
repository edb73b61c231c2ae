//! The work of one log entry is bounded, so no request stalls a partition.

use synod_primitives::Meter;
use synod_replica::machine::Machine;

use super::{Check, Violation};

/// The last command of an entry begins before half of a budget is used, and ends soon after its own budget.
const ENTRY_WORK_MAX: u64 = 2 * Meter::BUDGET;

/// Checks the entries that a state machine has applied.
pub(in crate::sim) fn check(machine: &Machine) -> Check {
    let (work, index) = (machine.entry_work_max(), machine.applied().log_index);
    if work <= ENTRY_WORK_MAX {
        return Ok(());
    }
    let what = format!("entry {index} did {work} units of work, but at most {ENTRY_WORK_MAX} are allowed");
    Err(Violation::new("bounded work", what))
}
