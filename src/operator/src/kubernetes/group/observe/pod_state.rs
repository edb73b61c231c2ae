//! The state of a pod for a rolling update. Pure.

use std::fmt::Debug;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PodCondition;
use kube::ResourceExt as _;
use synod_api::labels;
use synod_api::v1alpha1::PartitionGroupSpec;

use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects};
use crate::kubernetes::group::plan::storage_class;
use crate::kubernetes::group::{CONTAINER, Scope};
use crate::kubernetes::pod::Pod;

/// Label of a pod with the revision of the StatefulSet from which it was created.
pub(crate) const REVISION: &str = "controller-revision-hash";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PodState {
    pub(crate) ordinal: u32,
    /// Name of its Synod node.
    pub(crate) node: String,
    pub(crate) exists: bool,
    /// Whether its process exists. It need not respond.
    pub(crate) is_started: bool,
    pub(crate) is_ready: bool,
    /// Whether a pod of its revision was ever ready, among those that the partition has.
    pub(crate) has_worked: bool,
    /// Whether it has an older template, or its update includes a claim of another storage class.
    pub(crate) is_outdated: bool,
    /// Whether the operator must replace its volume claim together with it.
    pub(crate) needs_new_claim: bool,
    /// Whether its volume goes with it.
    pub(crate) is_claim_deleted: bool,
}

pub(crate) fn pod_state(scope: &Scope, set: &NodeSet, replica: &ReplicaObjects) -> PodState {
    let pod = replica.pod.as_deref().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let state = PodState {
        ordinal: replica.ordinal,
        node: scope.node(set.id, replica.ordinal),
        ..PodState::default()
    };
    let Some(pod) = pod else { return state };
    let mut all = set.replicas.iter().filter_map(|replica| replica.pod.as_deref());
    let has_old_template = |pod: &Pod| set.stateful_set.as_deref().is_some_and(|it| is_outdated(pod, it));
    // Updates and repairs go first: the guard can refuse a move, and would then hold them up.
    let is_settled =
        |it: &ReplicaObjects| it.pod.as_deref().is_some_and(|pod| is_ready(pod) && !has_old_template(pod));
    let moves = set.replaces_in_place && set.replicas.iter().filter(|it| it.desired).all(is_settled);
    let changes_class = storage_class::differs(set, replica) && (moves || replica.is_empty());
    PodState {
        exists: true,
        is_started: is_started(pod),
        is_ready: is_ready(pod),
        has_worked: all
            .any(|other| other.labels().get(REVISION) == pod.labels().get(REVISION) && was_ready(other)),
        is_outdated: (changes_class || has_old_template(pod)) && !waits_for_files(pod, set),
        needs_new_claim: changes_class || replica.gives_up_volume,
        is_claim_deleted: replica.is_claim_deleted(),
        ..state
    }
}

/// Whether a tool is restoring the files of a pod. It has then created the pod before the StatefulSet, with an init container that
/// waits for the files. A successor of the pod would start without them.
fn waits_for_files(pod: &Pod, set: &NodeSet) -> bool {
    let Some(set) = set.stateful_set.as_deref() else { return false };
    let own = || set.spec.template.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    let mut added = pod.spec.init_containers.iter().filter(|it| own().all(|own| own.name != it.name));
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let is_initialized = conditions.any(|it| it.type_ == "Initialized" && it.status == "True");
    !is_initialized
        && added.next().is_some()
        && pod.metadata.creation_timestamp <= set.metadata.creation_timestamp
}

/// Whether an update gives a pod another image, which can have an older version.
pub(crate) fn changes_image(set: &NodeSet) -> bool {
    let mut pods = set.replicas.iter().filter_map(|replica| replica.pod.as_deref());
    set.stateful_set.as_deref().is_some_and(|it| pods.any(|pod| has_outdated_image(pod, it)))
}

/// Whether the StatefulSet of a set has another image than the spec. `default` is the image of the operator.
pub(crate) fn gets_other_image(spec: &PartitionGroupSpec, set: &NodeSet, default: &str) -> bool {
    let Some(template) = set.stateful_set.as_deref().map(|stateful_set| &stateful_set.spec.template) else {
        return false;
    };
    // A webhook can put the name of a mirror before an image.
    let Some(pinned) = spec.pod.as_ref().and_then(|pod| pod.image.as_deref()) else {
        let annotations = template.metadata.as_ref().and_then(|metadata| metadata.annotations.as_ref());
        return annotations
            .and_then(|all| all.get(labels::OPERATOR_IMAGE))
            .is_none_or(|image| image != default);
    };
    let container =
        template.spec.iter().flat_map(|pod| &pod.containers).find(|container| container.name == CONTAINER);
    container.and_then(|container| container.image.as_ref()).is_none_or(|image| !image.ends_with(pinned))
}

/// A webhook can also change the image of a pod that is up to date.
fn has_outdated_image(pod: &Pod, set: &StatefulSet) -> bool {
    let mut template = set.spec.template.spec.iter().flat_map(|spec| &spec.containers);
    let desired = template.find(|it| it.name == CONTAINER).map(|it| &it.image);
    let current = pod.spec.containers.iter().find(|it| it.name == CONTAINER).map(|it| &it.image);
    is_outdated(pod, set) && current != desired
}

/// The condition `Ready` of a pod.
pub(crate) fn ready(pod: &Pod) -> Option<&PodCondition> {
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == "Ready")
}

fn is_ready(pod: &Pod) -> bool {
    ready(pod).is_some_and(|ready| ready.status == "True")
}

/// The kubelet reports `Ready` as false when it starts a pod. So a later transition comes from true.
fn was_ready(pod: &Pod) -> bool {
    let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
    ready(pod).is_some_and(|ready| {
        ready.status == "True" || (started.is_some() && ready.last_transition_time.as_ref() > started)
    })
}

fn is_started(pod: &Pod) -> bool {
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    statuses
        .filter(|it| it.name == CONTAINER)
        .any(|it| it.state.as_ref().is_some_and(|state| state.running.is_some()))
}

/// Whether a pod was created from an older template. False until the StatefulSet controller has observed the current
/// template.
fn is_outdated(pod: &Pod, set: &StatefulSet) -> bool {
    let Some(status) = &set.status else { return false };
    let current =
        status.update_revision.as_ref().filter(|_| status.observed_generation == set.metadata.generation);
    matches!((current, pod.labels().get(REVISION)), (Some(current), Some(created_from)) if current != created_from)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn image_is_outdated_only_if_an_update_replaces_it() {
        let spec = |image: &str| json!({"containers": [{"name": CONTAINER, "image": image}]});
        let set = json!({"spec": {"template": {"spec": spec("a")}}, "status": {"updateRevision": "new"}});
        let set: StatefulSet = from_value(set).unwrap();
        for (revision, image, expected) in [("old", "b", true), ("old", "a", false), ("new", "b", false)] {
            let pod = json!({"metadata": {"labels": {REVISION: revision}}, "spec": spec(image)});
            assert_eq!(has_outdated_image(&from_value(pod).unwrap(), &set), expected, "{revision} {image}");
        }
    }
}
