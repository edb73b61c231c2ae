//! Two disjoint sets of members must never both be able to decide: any majority of one membership has a member in
//! common with any majority of the next one (Raft §6; F7 in the list of faults).

use synod_protocol::Membership;
use synod_types::MemberId;

use super::{Check, Violation};

/// Checks a change of the membership.
pub(in crate::sim) fn check(before: &Membership, after: &Membership) -> Check {
    if before == after || intersect(before, after) {
        return Ok(());
    }
    let what = format!("{before:?} and its successor {after:?} have disjoint quorums");
    Err(Violation::new("disjoint quorums", what))
}

/// Whether every quorum of one membership intersects every quorum of the other: no set is a quorum of one while its
/// complement is a quorum of the other.
fn intersect(one: &Membership, other: &Membership) -> bool {
    let mut all = one.all();
    all.extend(other.all());
    all.sort_unstable();
    all.dedup();
    let sets = 1_u32 << all.len().min(20);
    !(0..sets).any(|set| {
        let inside = |member: &MemberId| {
            all.iter().position(|other| other == member).is_some_and(|place| set & (1 << place) != 0)
        };
        decides(one, &inside) && decides(other, &|member: &MemberId| !inside(member))
    })
}

fn decides(membership: &Membership, is_there: &impl Fn(&MemberId) -> bool) -> bool {
    let majority = |voters: &[MemberId]| {
        voters.is_empty() || voters.iter().filter(|voter| is_there(voter)).count() > voters.len() / 2
    };
    majority(&membership.voters) && majority(&membership.voters_outgoing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(ids: &[u64]) -> Membership {
        Membership::of_voters(ids.iter().copied().map(MemberId))
    }

    #[test]
    fn single_changes_intersect_and_larger_ones_do_not() {
        assert!(intersect(&voters(&[1, 2, 3]), &voters(&[1, 2, 3, 4])));
        assert!(!intersect(&voters(&[1, 2, 3]), &voters(&[1, 4, 5])));
        let joint = Membership { voters_outgoing: voters(&[1, 2, 3]).voters, ..voters(&[3, 4, 5]) };
        assert!(intersect(&voters(&[1, 2, 3]), &joint) && intersect(&joint, &voters(&[3, 4, 5])));
    }
}
