//! The parts of the status of a group that are the same on all hosts.

use synod_api::conditions::reasons;
use synod_api::v1alpha1::{MemberRole, MemberStatus};
use synod_proto::controller::v1 as wire;
use synod_types::{REDUCE_STATE, StatePressure};

use super::usage::Usage;
use crate::membership::Observation;
use crate::message::{Problem, summarize};

/// The status of a member, without its version.
pub fn member(member: &wire::Member) -> MemberStatus {
    let mut status = MemberStatus::default();
    status.id = member.id.to_string();
    status.node = member.node.clone();
    status.role = match member.role() {
        wire::Role::Unspecified => MemberRole::Unknown,
        wire::Role::Leader => MemberRole::Leader,
        wire::Role::Follower => MemberRole::Follower,
        wire::Role::Candidate => MemberRole::Candidate,
        wire::Role::Learner => MemberRole::Learner,
    };
    status.ready = member.ready;
    status.lag = member.lag;
    status.endpoint = Some(member.endpoint.clone()).filter(|endpoint| !endpoint.is_empty());
    status.message = Some(member.message.clone()).filter(|message| !message.is_empty());
    status
}

/// The reason and the message of the condition `StatePressure`. The reason is that of the fullest partition. Each partition
/// can come with advice that replaces the usual one.
pub fn state_pressure<'a>(
    partitions: impl Iterator<Item = (&'a Observation, Option<String>)>,
) -> (&'static str, String) {
    let (mut highest, mut problems) = (StatePressure::Low, Vec::new());
    for (partition, (observation, advice)) in (0..).zip(partitions) {
        let Some((_, leader)) = observation.leader() else { continue };
        let warning =
            leader.limits.as_deref().and_then(|limits| leader.state_pressure.warning(&limits.into()));
        highest = highest.max(leader.state_pressure);
        let next = advice.or_else(|| Some(REDUCE_STATE.to_owned()));
        problems.extend(warning.map(|problem| Problem { partition, problem, next }));
    }
    (reason(highest), summarize("", &problems))
}

/// The reason and the message of the condition `StoragePressure`. The reason is that of the fullest partition.
pub fn storage_pressure<'a>(
    partitions: impl Iterator<Item = (&'a Observation, &'a Usage)>,
) -> (&'static str, String) {
    let (mut highest, mut problems) = (StatePressure::Low, Vec::new());
    for (partition, (observation, usage)) in (0..).zip(partitions) {
        let Some(warning) = usage.warning(observation) else { continue };
        highest = highest.max(warning.pressure);
        problems.push(Problem { partition, problem: warning.problem, next: Some(warning.next.to_owned()) });
    }
    (reason(highest), summarize("", &problems))
}

/// The message about the data of which no member has an intact copy, if there is any.
pub fn lost_data<'a>(partitions: impl Iterator<Item = &'a Usage>) -> Option<String> {
    let lost: Vec<_> = (0..).zip(partitions).filter_map(|(partition, usage)| usage.lost(partition)).collect();
    (!lost.is_empty()).then(|| summarize("", &lost))
}

/// The reason of a condition about this pressure.
pub const fn reason(pressure: StatePressure) -> &'static str {
    match pressure {
        StatePressure::Low => reasons::RECONCILED,
        StatePressure::Above70Percent => reasons::ABOVE_70_PERCENT,
        StatePressure::Above85Percent => reasons::ABOVE_85_PERCENT,
        StatePressure::Full => reasons::FULL,
    }
}

/// Adds warnings to a message, so that none hides another.
pub fn append(message: &mut String, warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        message.extend([if message.is_empty() { "" } else { "; " }, &warning]);
    }
}
