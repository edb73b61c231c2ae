//! What the controllers of Kubernetes remember in the [model](super::world): the backoff after a denied pod, and the status of a budget.

use std::fmt::Debug;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::world::{SLOTS, Set, World};

/// The longest delay of the StatefulSet controller.
const BACKOFF_SECONDS_MAX: i64 = 1_000;

/// The attempts of the StatefulSet controller to create pods.
#[derive(Clone, Debug, Default)]
pub(super) struct Retries {
    /// Whether its last event is a denial.
    pub(super) is_denied: bool,
    /// When the operator has last annotated the StatefulSet.
    pub(super) requested_at: Option<i64>,
    failures: u32,
    next: i64,
    /// The size and the annotation at the last attempt. A change of them ends the delay.
    seen: (usize, Option<i64>),
}

/// A PodDisruptionBudget.
#[derive(Clone, Debug, Default)]
pub(super) struct Budget {
    pub(super) object: PodDisruptionBudget,
    pub(super) exempt: Vec<usize>,
    /// From the status.
    desired_healthy: usize,
    /// The object and the pods for which the status was computed.
    seen: Option<(PodDisruptionBudget, Vec<(i64, bool)>)>,
}

impl World {
    /// The ordinals of the missing pods of a set that its controller creates now.
    pub(super) fn admit(&mut self, id: usize) -> Vec<usize> {
        let existing = self.sets.iter().flat_map(|set| &set.slots).filter(|slot| slot.pod.is_some()).count();
        let Set { pods, slots, retries, .. } = &mut self.sets[id];
        let mut missing = Vec::from_iter((0..*pods).filter(|ordinal| slots[*ordinal].pod.is_none()));
        let current = (*pods, retries.requested_at);
        if std::mem::replace(&mut retries.seen, current) == current && self.now < retries.next {
            return Vec::new();
        }
        let allowed = self.quota.saturating_sub(existing);
        retries.is_denied = missing.len() > allowed;
        retries.failures = if retries.is_denied { retries.failures + 1 } else { 0 };
        retries.next = self.now + ((1 << retries.failures.min(10)) - 1).min(BACKOFF_SECONDS_MAX);
        missing.truncate(allowed);
        missing
    }

    /// Computes the status of a budget, but only after a change of the budget or of a pod.
    pub(super) fn sync_budget(&mut self, id: usize) {
        let pods = self.sets[id]
            .slots
            .iter()
            .enumerate()
            .filter_map(|(at, slot)| Some((slot.pod.as_ref()?.uid, self.is_ready(id, at))));
        let current = Some((self.sets[id].budget.object.clone(), pods.collect()));
        let Set { budget, pods, .. } = &mut self.sets[id];
        if budget.seen != current {
            budget.seen = current;
            budget.desired_healthy =
                match budget.object.spec.as_ref().and_then(|it| it.max_unavailable.as_ref()) {
                    Some(IntOrString::Int(unavailable)) => pods.saturating_sub(*unavailable as usize),
                    _ => usize::MAX,
                };
        }
    }

    /// Whether the API server admits the eviction of a pod.
    pub(super) fn can_evict(&self, id: usize, ordinal: usize) -> bool {
        let Budget { exempt, desired_healthy, .. } = &self.sets[id].budget;
        let others = (0..SLOTS).filter(|it| *it != ordinal && !exempt.contains(it) && self.is_ready(id, *it));
        exempt.contains(&ordinal) || others.count() >= *desired_healthy
    }
}
