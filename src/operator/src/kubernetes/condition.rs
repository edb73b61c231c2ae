//! Conditions of a status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use synod_api::conditions::{RECONCILING, STALLED, reasons};

/// An object that makes no progress for this time is stalled. A Deployment has the same default.
pub(crate) const PROGRESS_DEADLINE: SignedDuration = SignedDuration::from_mins(10);

/// The state of an object for Helm, Flux, Argo CD and alerts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Ready,
    Reconciling,
    Stalled,
}

impl Verdict {
    /// The conditions `Reconciling` and `Stalled`. The one that is true gets the reason and the message.
    pub(crate) fn conditions(self, reason: &str, message: &str) -> Vec<NewCondition> {
        let condition = |(type_, verdict)| match self == verdict {
            true => NewCondition::new(type_, true, reason, message),
            false => NewCondition::new(type_, false, reasons::RECONCILED, ""),
        };
        [(RECONCILING, Self::Reconciling), (STALLED, Self::Stalled)].map(condition).into()
    }
}

pub(crate) fn find<'a>(conditions: &'a [Condition], type_: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == type_)
}

/// Rounds down to whole seconds, as the API server stores them. Otherwise a status would always differ from the stored one.
pub(crate) fn whole_seconds(time: Timestamp) -> Time {
    Time(Timestamp::from_second(time.as_second()).unwrap_or(time))
}

/// A condition without its timestamp and generation.
pub(crate) struct NewCondition {
    type_: &'static str,
    is_true: bool,
    reason: String,
    message: String,
}

impl NewCondition {
    pub(crate) fn new(type_: &'static str, is_true: bool, reason: &str, message: impl Into<String>) -> Self {
        Self { type_, is_true, reason: reason.to_owned(), message: message.into() }
    }
}

/// Completes conditions. `lastTransitionTime` changes only when the status of a condition changes.
pub(crate) fn merge(
    before: &[Condition],
    conditions: Vec<NewCondition>,
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let now = whole_seconds(now);
    let complete = |NewCondition { type_, is_true, reason, message }| {
        let status = if is_true { "True" } else { "False" };
        let last = before.iter().find(|last| last.type_ == type_ && last.status == status);
        Condition {
            type_: type_.to_owned(),
            status: status.to_owned(),
            reason,
            message,
            observed_generation: generation,
            last_transition_time: last.map_or_else(|| now.clone(), |last| last.last_transition_time.clone()),
        }
    };
    conditions.into_iter().map(complete).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_updates_transition_time_only_when_status_changes() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let first = merge(&[], vec![NewCondition::new("Ready", false, "NoLeader", "wait")], Some(1), at(10));
        assert_eq!((first[0].status.as_str(), first[0].last_transition_time.0), ("False", at(10)));
        let other = vec![NewCondition::new("Ready", false, "NoQuorum", "wait longer")];
        let second = merge(&first, other, Some(2), at(20));
        assert_eq!(second[0].last_transition_time.0, at(10), "a new reason alone is no transition");
        assert_eq!((second[0].reason.as_str(), second[0].observed_generation), ("NoQuorum", Some(2)));
        let third = merge(&second, vec![NewCondition::new("Ready", true, "Reconciled", "")], Some(2), at(30));
        assert_eq!((third[0].status.as_str(), third[0].last_transition_time.0), ("True", at(30)));
    }
}
