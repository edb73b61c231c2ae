//! Checks that a membership change leaves a quorum that has caught up. The protocol determines its size.

use synod_proto::admin::v1::UnfitCause;
use synod_types::{MemberId, Quorums, Term};

use super::observation::{Member, Node, Observation, Replica, Running};
use super::register::{Awaited, awaited_by};

/// Maximum number of committed entries that a member can lack and still count as caught up. Nodes use the same limit
/// before they promote a learner.
pub const CAUGHT_UP_ENTRIES: u64 = 1_000;

/// Whether enough voters respond to get a leader, according to the most recent membership that a responding replica
/// knows.
pub fn has_quorum(observation: &Observation) -> bool {
    if let Some(known) = observation.configuration() {
        let can_lead = |(_, running): (_, &Running)| {
            known.members.contains(&running.member.get())
                && !matches!(awaited_by(running, known, observation), Some(Awaited::Response(_)))
        };
        return observation.running().any(can_lead) || all_voters(observation).is_some();
    }
    observation.newest().is_some_and(|newest| can_elect(observation, newest))
        && !change_might_block(observation)
}

/// Whether a membership change that is not applied could prevent an election. Paxos counts a change as soon as it is in the
/// log, but replicas report only the applied members, and swaps.
pub(super) fn change_might_block(observation: &Observation) -> bool {
    let Some(newest) = observation.newest() else { return false };
    if observation.leader().is_some() {
        return false;
    }
    let pending = observation
        .running()
        .map(|(_, it)| it)
        .filter(|it| it.has_pending_change && it.last > newest.applied);
    let (swaps, others): (Vec<_>, Vec<_>) = pending.partition(|it| it.swap.is_some());
    if swaps.iter().any(|replica| !can_elect(observation, replica)) {
        return true;
    }
    if others.is_empty() {
        return false;
    }
    let responds = |member: &Member| observation.running().any(|(_, it)| it.member == member.id);
    newest.members.iter().any(|changed| {
        // A learner is promoted, or a voter is removed.
        let voters = newest.members.iter().filter(|member| member.votes != (member.id == changed.id));
        let all = voters.clone().count();
        all > 0 && voters.filter(|voter| responds(voter)).count() < quorums(newest, all).election
    })
}

/// Whether enough of the voters that a replica knows respond to elect a leader.
pub(super) fn can_elect(observation: &Observation, replica: &Running) -> bool {
    let responds = |member: &Member| {
        observation.node(&member.node).is_some_and(|node| node.running_as(member.id).is_some())
    };
    let (responding, all) = count_voters(replica, responds);
    responding >= quorums(replica, all).election
}

/// How many of the [deciding voters](Running::deciding_voters) `counts` selects, and how many there are.
pub(super) fn count_voters(replica: &Running, counts: impl Fn(&Member) -> bool) -> (usize, usize) {
    let voters = replica.deciding_voters(&counts);
    (voters.iter().filter(|voter| counts(voter)).count(), voters.len())
}

/// The replicas of all voters that ever had data. `None` if one of them is not running.
pub(super) fn all_voters(observation: &Observation) -> Option<Vec<&Running>> {
    let mut replicas = Vec::new();
    for voter in observation.newest()?.members.iter().filter(|member| member.votes) {
        let node = observation.node(&voter.node)?;
        if !matches!(node.replica, Replica::Waiting { member, .. } if member == voter.id) {
            replicas.push(node.running_as(voter.id)?);
        }
    }
    Some(replicas)
}

/// How many of `voters` the partition of a replica needs. A primary, or any of its backups, can continue alone.
pub(super) fn quorums(replica: &Running, voters: usize) -> Quorums {
    match replica.configuration {
        Some(_) => Quorums { write: 1, election: 1 },
        None => Quorums::of(voters, replica.accept_quorum),
    }
}

/// How many more replicas can fail, including the leader, while the partition stays available. `None` without a leader.
pub fn tolerated_failures(observation: &Observation) -> Option<usize> {
    let (_, leader) = observation.leader()?;
    let (ready, all) = count_voters(leader, |voter| has_caught_up(observation, leader, voter));
    Some(ready.saturating_sub(quorums(leader, all).election))
}

/// How many voters on the nodes that `counts` selects have caught up, and how many the partition needs to continue
/// without the others. `None` without a leader.
pub fn copies(observation: &Observation, counts: impl Fn(&str) -> bool) -> Option<(usize, usize)> {
    let (_, leader) = observation.leader()?;
    let (copies, all) = count_voters(leader, |voter| {
        counts(&voter.node) && !leader.excludes(voter.id) && has_caught_up(observation, leader, voter)
    });
    let Quorums { write, election } = quorums(leader, all);
    Some((copies, write.max(election)))
}

/// The number of committed entries that a member is not known to have.
pub(super) fn lag(leader: &Running, member: &Member) -> u64 {
    if member.id == leader.member {
        return 0;
    }
    leader.commit.get().saturating_sub(member.matched.get())
}

/// Whether a member is available and has caught up: its node responds, the leader hears from it, and it is at most
/// [`CAUGHT_UP_ENTRIES`] behind. A slow or full disk still counts for a quorum, but one that hangs does not.
pub(super) fn has_caught_up(observation: &Observation, leader: &Running, member: &Member) -> bool {
    if member.id == leader.member {
        return true;
    }
    let running = observation.node(&member.node).and_then(|node| node.running_as(member.id));
    let stores = running.is_some_and(|it| it.unfit_cause != UnfitCause::HangingDisk);
    stores && member.active && member.matched.get() > 0 && lag(leader, member) <= CAUGHT_UP_ENTRIES
}

/// Whether a majority of the voters, and at least enough for an election, is available and has caught up.
pub(super) fn has_healthy_majority(observation: &Observation, leader: &Running) -> bool {
    is_majority(leader, |voter| has_caught_up(observation, leader, voter))
}

/// Whether the voters that are not damaged are enough for [`has_healthy_majority`].
pub(super) fn can_have_healthy_majority(observation: &Observation, leader: &Running) -> bool {
    let is_damaged = |node: &Node| matches!(node.replica, Replica::Failed { is_damaged: true, .. });
    is_majority(leader, |voter| !observation.node(&voter.node).is_some_and(is_damaged))
}

fn is_majority(leader: &Running, counts: impl Fn(&Member) -> bool) -> bool {
    let (counted, all) = count_voters(leader, counts);
    counted >= Quorums::of(all, 0).election.max(quorums(leader, all).election)
}

/// Whether a member with data was removed from the partition. `term` is the latest term that the member knew when it
/// was observed, which must be before the leader was asked.
pub(super) fn was_removed(leader: &Running, member: MemberId, term: Term) -> bool {
    // A rebuilt configuration can still rely on a removed member.
    let is_needed = leader.configuration.is_some() && !leader.excludes(member);
    !is_needed && term <= leader.term && leader.members.iter().all(|known| known.id != member)
}

/// Whether the leader and enough voters for an election know that no such member exists.
///
/// If only the leader knows of the removal, a later leader might still count the removed member as a voter. If its
/// data were deleted and another voter failed, the partition could lose its majority.
pub(super) fn is_known_to_be_removed(
    observation: &Observation,
    leader: &Running,
    is_member: impl Fn(&Member) -> bool,
) -> bool {
    let knows = |running: &Running| !running.members.iter().any(&is_member);
    let confirms = |voter: &Member| observation.running().any(|(_, it)| it.member == voter.id && knows(it));
    let (confirming, all) = count_voters(leader, confirms);
    knows(leader) && confirming >= Quorums::of(all, leader.accept_quorum).election
}

/// Checks that enough voters remain without one, and with the learner that succeeds it. The error is the reason.
pub(super) fn check_removal(
    observation: &Observation,
    leader: &Running,
    removed: &Member,
    successor: Option<MemberId>,
) -> Result<(), String> {
    let voters: Vec<_> = leader
        .members
        .iter()
        .filter(|member| (member.votes || Some(member.id) == successor) && member.id != removed.id)
        .collect();
    let Quorums { write, election } = quorums(leader, voters.len());
    let needed = match has_caught_up(observation, leader, removed) {
        // The partition loses nothing with this member.
        false => write,
        // The last backup stays until its successor has caught up.
        true if leader.configuration.is_some() => voters.len().min(2),
        true => election,
    };
    check_caught_up(observation, leader, &voters, needed)
}

/// Checks that the partition can commit after the promotion of a learner. The error is the reason.
pub(super) fn check_promotion(
    observation: &Observation,
    leader: &Running,
    learner: MemberId,
) -> Result<(), String> {
    let voters: Vec<_> =
        leader.members.iter().filter(|member| member.votes || member.id == learner).collect();
    check_caught_up(observation, leader, &voters, quorums(leader, voters.len()).write)
}

fn check_caught_up(
    observation: &Observation,
    leader: &Running,
    voters: &[&Member],
    needed: usize,
) -> Result<(), String> {
    let (ready, behind): (Vec<&Member>, Vec<_>) =
        voters.iter().partition(|member| has_caught_up(observation, leader, member));
    let all = voters.len();
    if ready.len() >= needed {
        return Ok(());
    }
    let nodes: Vec<_> = behind.iter().map(|member| member.node.as_str()).collect();
    Err(format!(
        "only {} of {all} voters would be available and caught up, but {needed} are required: waiting for {}",
        ready.len(),
        nodes.join(", "),
    ))
}
