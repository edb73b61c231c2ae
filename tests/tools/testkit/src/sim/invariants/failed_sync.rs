//! A failed sync never counts as successful. The data can be lost, and a second sync would succeed without it (Rebello
//! et al., ATC 2020, "Can Applications Recover from fsync Failures?"; F2 in the list of faults).

use synod_types::MemberId;

use super::{Check, Violation};

/// Checks a sync of a member's log. `failures` are the numbers of failed syncs of the disk before and after it.
pub(in crate::sim) fn check(member: MemberId, failures: (u64, u64), is_reported_done: bool) -> Check {
    if failures.0 == failures.1 || !is_reported_done {
        return Ok(());
    }
    let what = format!("member {member} considers its log durable, although the sync failed");
    Err(Violation::new("failed sync", what))
}
