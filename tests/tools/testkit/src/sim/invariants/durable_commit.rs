//! An entry is committed only when it is durable on a majority; in a joint membership, on a majority of both the old
//! and the new voters (Raft §5.3 and §6; F1 in the list of faults: acknowledged before durable). With Paxos, the accept
//! quorum is enough.

use std::collections::BTreeMap;

use synod_protocol::{Entry, Membership};
use synod_types::MemberId;

use super::super::shadow::Shadow;
use super::{Check, Violation};

/// Checks an entry that a member commits first. `memberships` are the memberships of that member before and after the
/// step.
pub(in crate::sim) fn check(
    entry: &Entry,
    memberships: [&Membership; 2],
    shadows: &BTreeMap<MemberId, Shadow>,
) -> Check {
    let has = |member: &MemberId| {
        shadows.get(member).is_some_and(|shadow| shadow.durable.holds(entry.index, entry.term))
    };
    let fits = |membership: &&Membership| {
        [&membership.voters, &membership.voters_outgoing].into_iter().all(|voters| {
            let (stored, accept_quorum) =
                (voters.iter().filter(|member| has(member)).count(), membership.accept_quorum);
            voters.is_empty()
                || stored > voters.len() / 2
                || (accept_quorum > 0 && stored >= accept_quorum as usize)
        })
    };
    if memberships.iter().any(fits) {
        return Ok(());
    }
    let holders: Vec<_> = shadows.keys().filter(|member| has(member)).collect();
    let (index, term, voters) = (entry.index, entry.term, memberships);
    let what =
        format!("entry {index} of term {term} is committed, but durable only on {holders:?} of {voters:?}");
    Err(Violation::new("commit with a durable quorum", what))
}

/// Checks an entry that a member of a partition with a primary and backups commits first: it must be durable on each of
/// these members, because each of them can become the primary.
pub(in crate::sim) fn check_all(
    entry: &Entry,
    members: &[MemberId],
    shadows: &BTreeMap<MemberId, Shadow>,
) -> Check {
    let lacks = |member: &&MemberId| {
        !shadows.get(member).is_some_and(|shadow| shadow.durable.holds(entry.index, entry.term))
    };
    let Some(member) = members.iter().find(lacks) else { return Ok(()) };
    let (index, term) = (entry.index, entry.term);
    let what = format!("entry {index} of term {term} is committed, but not durable on member {member}");
    Err(Violation::new("commit with all members", what))
}
