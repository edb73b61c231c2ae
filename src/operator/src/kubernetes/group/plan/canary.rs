//! The order of rolling updates: one partition first, so that a bad image or setting stops there.
//!
//! - In each group, the other partitions wait until partition 0 is up to date and ready.
//! - After an upgrade of the operator, the other groups also wait for partition 0 of one group, the canary.
//!
//! Invariants:
//! - A group replaces no pod as the canary before its status records that. So a failure never selects another canary, also not
//!   after a restart of the operator.
//! - Pods that do not run are not held here, because their replacement can be their fix. The [guard](super::guard) decides.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use synod_api::v1alpha1::{CanaryStatus, PartitionGroup, UpdateType};
use synod_api::{conditions, labels, names};
use synod_types::PartitionId;

use super::rollout::Rollout;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::observe::pod_state::{pod_state, ready};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{Context, Scope};
use crate::kubernetes::pod::Pod;

/// How long all pods of the first partition must have been ready. A replica that crashes soon after its start fails this.
const READY_SECONDS: i64 = 10;

/// Holds back the updates that must wait. Returns the next value of `status.canary`.
pub(crate) fn order_updates(
    state: &mut GroupState<'_>,
    context: &Context,
    now: Timestamp,
) -> Option<CanaryStatus> {
    if state.is_hibernated {
        // Without pods, it cannot pass, and the other groups would wait for it.
        return record(state.group, &context.image).filter(|canary| canary.passed).cloned();
    }
    let is_updated = hold_for_first(state, now);
    // The other groups learn that only from its status. As their canary, it would hold them all.
    let is_held = state.upgrade.blocker.is_some();
    let GroupState { group, sets, partitions, .. } = state;
    let first = partitions.first()?.serving_set().find(sets)?;
    let image = context.image.as_str();
    if let Some(canary) = record(group, image) {
        let has_image = first.replicas.iter().all(|it| it.pod.as_deref().is_some_and(|pod| runs(pod, image)));
        return Some(CanaryStatus::new(image, canary.passed || (is_updated && has_image)));
    }
    let mut pods = sets.iter().flat_map(|it| &it.replicas).filter_map(|replica| replica.pod.as_deref());
    if is_held || !follows_operator(group) || pods.all(|pod| runs(pod, image)) {
        return None;
    }
    // The groups of a namespace that is gone or forbidden stay in the cache, and would never pass.
    let groups = context
        .cache
        .groups
        .state_filter(|it| !context.cache.freshness.is_forbidden(&it.namespace().unwrap_or_default()));
    let canary = select(&groups, image, |group| has_earlier_pod(context, group))?;
    if canary.metadata.uid == group.metadata.uid {
        hold(sets, &Rollout::Wait("this group gets the new image first".to_owned()));
        return Some(CanaryStatus::new(image, false));
    }
    let name = format!("{}/{}", canary.namespace().unwrap_or_default(), canary.name_any());
    hold(
        sets,
        &Rollout::Held(format!("waiting until partition 0 of the group {name} is ready with {image}")),
    );
    None
}

/// Holds back the other sets until that of partition 0 is updated. Returns whether it is.
pub(crate) fn hold_for_first(state: &mut GroupState<'_>, now: Timestamp) -> bool {
    let Some(first) = state.partitions.first().map(Partition::serving_set) else { return false };
    let obstacle = first.find(&state.sets).and_then(|set| obstacle(&state.scope, set, now));
    if let Some(obstacle) = &obstacle {
        let others = state.sets.iter_mut().filter(|set| set.id != first);
        hold(others, &Rollout::Wait(format!("waiting until partition 0 is updated: {obstacle}")));
    }
    obstacle.is_none()
}

/// Why the other partitions must wait for this one.
fn obstacle(scope: &Scope, set: &NodeSet, now: Timestamp) -> Option<String> {
    // Until then, its pods do not count as outdated.
    let is_observed = set.stateful_set.as_deref().is_some_and(|it| {
        it.status.as_ref().and_then(|status| status.observed_generation) == it.metadata.generation
    });
    if !is_observed {
        return Some("Kubernetes has not observed its StatefulSet yet".to_owned());
    }
    if set.has_not_resumed() {
        return Some("its pods have not resumed yet".to_owned());
    }
    let states = set.replicas.iter().map(|replica| (replica, pod_state(scope, set, replica)));
    let problems = states.filter_map(|(replica, pod)| {
        let since = replica.pod.as_deref().and_then(ready_since);
        let (rank, problem) = match pod {
            _ if !pod.is_ready => (0, "is not ready"),
            _ if pod.is_outdated => (1, "differs from the spec"),
            _ if since.is_some_and(|since| now.as_second() - since < READY_SECONDS) => {
                (2, "has just become ready")
            }
            _ => return None,
        };
        Some((rank, format!("{} {problem}", pod.node)))
    });
    problems.min().map(|(_, problem)| problem)
}

fn ready_since(pod: &Pod) -> Option<i64> {
    Some(ready(pod)?.last_transition_time.as_ref()?.0.as_second())
}

/// Replaces the steps of these sets that would interrupt a running pod.
fn hold<'a>(sets: impl IntoIterator<Item = &'a mut NodeSet>, instead: &Rollout) {
    for set in sets {
        if !matches!(set.rollout, Rollout::Nothing | Rollout::Replace { is_running: false, .. }) {
            set.rollout = instead.clone();
        }
    }
}

/// The record of a group that is the canary for this image.
fn record<'a>(group: &'a PartitionGroup, image: &str) -> Option<&'a CanaryStatus> {
    group.status.as_ref()?.canary.as_ref().filter(|canary| canary.image == image)
}

/// Whether a pod has this image of the operator. Admission can change the image in its spec.
fn runs(pod: &Pod, image: &str) -> bool {
    pod.annotations().get(labels::OPERATOR_IMAGE).is_some_and(|own| own == image)
}

fn has_condition(group: &PartitionGroup, type_: &str) -> bool {
    group
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .any(|it| it.type_ == type_ && it.status == "True")
}

/// Whether the operator updates the pods of a group to its own image.
fn follows_operator(group: &PartitionGroup) -> bool {
    let spec = &group.spec;
    spec.pod.as_ref().is_none_or(|pod| pod.image.is_none())
        && spec.update_policy.update_type == UpdateType::Rolling
        && !spec.paused
}

fn has_earlier_pod(context: &Context, group: &PartitionGroup) -> bool {
    let (namespace, name) = (group.namespace().unwrap_or_default(), group.name_any());
    let set = group.status.as_ref().and_then(|status| Some(status.sets.as_ref()?.partitions.first()?.set));
    (0..group.spec.replicas).any(|ordinal| {
        let pod =
            ObjectRef::new(&names::pod(&name, PartitionId(set.unwrap_or(0)), ordinal)).within(&namespace);
        context.cache.pods.get(&pod).is_some_and(|pod| !runs(&pod, &context.image))
    })
}

/// The canary, or `None` if no group must wait for one. A new one is healthy and tolerates a failure, if there is such a group.
fn select<'a>(
    groups: &'a [Arc<PartitionGroup>],
    image: &str,
    has_earlier_pod: impl Fn(&PartitionGroup) -> bool,
) -> Option<&'a PartitionGroup> {
    let groups =
        groups.iter().map(|group| &**group).filter(|group| group.metadata.deletion_timestamp.is_none());
    let name = |group: &&'a PartitionGroup| (&group.metadata.namespace, &group.metadata.name);
    if groups.clone().any(|group| record(group, image).is_some_and(|canary| canary.passed)) {
        return None;
    }
    let recorded = groups.clone().filter(|group| record(group, image).is_some()).min_by_key(name);
    recorded.or_else(|| {
        let candidates = groups.filter(|group| {
            follows_operator(group)
                && !has_condition(group, conditions::SPEC_REJECTED)
                && has_earlier_pod(group)
        });
        candidates.min_by_key(|group| {
            let is_ready = has_condition(group, conditions::READY);
            (!is_ready, has_condition(group, conditions::DEGRADED), group.spec.replicas < 3, name(group))
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::kubernetes::group::node_set::{RESUMED_AT, ReplicaObjects, SetId};

    fn group(name: &str, mut spec: Value, is_ready: bool, canary: Value) -> Arc<PartitionGroup> {
        spec["partitions"] = json!(1);
        let ready = json!({
            "type": "Ready", "status": if is_ready { "True" } else { "False" }, "reason": "Any", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        let group = json!({
            "apiVersion": "synod.dev/v1alpha1", "kind": "PartitionGroup",
            "metadata": {"name": name, "namespace": "default"},
            "spec": spec, "status": {"conditions": [ready], "canary": canary},
        });
        Arc::new(serde_json::from_value(group).unwrap())
    }

    fn selected(groups: &[Arc<PartitionGroup>]) -> Option<String> {
        select(groups, "new", |group| group.name_any() != "current").map(PartitionGroup::name_any)
    }

    #[test]
    fn canary_is_a_healthy_group_that_the_operator_updates() {
        let mut groups = vec![
            group("a", json!({"paused": true}), true, Value::Null),
            group("b", json!({"pod": {"image": "own"}}), true, Value::Null),
            group("c", json!({"updatePolicy": {"type": "OnDelete"}}), true, Value::Null),
            group("current", json!({}), true, Value::Null),
        ];
        assert_eq!(selected(&groups), None);
        for (name, spec, is_ready) in
            [("d", json!({}), false), ("e", json!({"replicas": 1}), true), ("f", json!({}), true)]
        {
            groups.push(group(name, spec, is_ready, json!({"image": "old", "passed": true})));
            assert_eq!(selected(&groups).as_deref(), Some(name));
        }
    }

    #[test]
    fn failed_canary_stays_the_canary_until_it_has_passed() {
        let other = group("a", json!({}), true, Value::Null);
        let canary =
            |passed| group("b", json!({"paused": true}), false, json!({"image": "new", "passed": passed}));
        assert_eq!(selected(&[other.clone(), canary(false)]).as_deref(), Some("b"));
        assert_eq!(selected(&[other, canary(true)]), None);
    }

    #[test]
    fn first_partition_must_be_observed_updated_and_ready_for_a_while() {
        let scope = Scope {
            namespace: "default".into(),
            name: "a".into(),
            uid: "1".into(),
            data_of: "1".into(),
            ..Scope::default()
        };
        let start: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let with_annotations = |annotations: Value,
                                observed: i64,
                                revision: &str,
                                ready: &str,
                                seconds: i64| {
            let set = json!({
                "metadata": {"generation": 2, "annotations": annotations}, "spec": {"selector": {}, "template": {}},
                "status": {"replicas": 1, "observedGeneration": observed, "updateRevision": "new"},
            });
            let pod = json!({
                "metadata": {"labels": {"controller-revision-hash": revision}},
                "status": {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": start.to_string()}]},
            });
            let pod = Some(Arc::new(serde_json::from_value(pod).unwrap()));
            let replica = ReplicaObjects { pod, desired: true, ..Default::default() };
            let set =
                NodeSet::new(SetId(0), Some(Arc::new(serde_json::from_value(set).unwrap())), vec![replica]);
            obstacle(&scope, &set, Timestamp::from_second(start.as_second() + seconds).unwrap())
        };
        let resuming = with_annotations(json!({RESUMED_AT: start.to_string()}), 2, "new", "True", 60);
        assert_eq!(resuming.as_deref(), Some("its pods have not resumed yet"));
        let obstacle = |observed, revision, ready, seconds| {
            with_annotations(json!({}), observed, revision, ready, seconds)
        };
        assert!(obstacle(1, "old", "True", 60).unwrap().contains("not observed"));
        assert_eq!(obstacle(2, "old", "True", 60).unwrap(), "default/a-p0-0 differs from the spec");
        assert_eq!(obstacle(2, "new", "False", 60).unwrap(), "default/a-p0-0 is not ready");
        assert_eq!(obstacle(2, "new", "True", 9).unwrap(), "default/a-p0-0 has just become ready");
        assert_eq!(obstacle(2, "new", "True", 10), None);
    }
}
