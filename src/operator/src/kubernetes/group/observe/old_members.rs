//! Keeps this version away from members that support less than [`FeatureLevel::OLDEST_SERVED`]. Pure.
//!
//! The first leader of this version raises its partition to that level, which stops all such members. So the group must get 0.1.3
//! first, or restart all pods at once.
//!
//! Any pod that restarts gets the image of its StatefulSet. So that image stays until the user has chosen one of these steps.

use kube::ResourceExt as _;
use semver::Version;
use synod_api::conditions::{self, reasons};
use synod_api::labels;
use synod_types::FeatureLevel;

use super::pod_state::{changes_image, gets_other_image};
use crate::kubernetes::condition::find;
use crate::kubernetes::group::CONTAINER;
use crate::kubernetes::group::node_set::NodeSet;
use crate::kubernetes::group::plan::hibernation;
use crate::kubernetes::group::state::GroupState;

/// The last version that runs together with older ones, and the first that runs together with this one.
const BRIDGE: Version = Version::new(0, 1, 3);

/// What stays as it is, with a message that names the next step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Hold {
    /// The StatefulSets keep their image.
    Image(String),
    /// The StatefulSets have the new image, and the operator replaces no pod.
    Pods(String),
}

/// `default_image` is the image of the operator.
pub(super) fn hold(state: &GroupState<'_>, default_image: &str) -> Option<Hold> {
    let GroupState { scope, group, sets, .. } = state;
    let pinned = group.spec.pod.as_ref().and_then(|pod| pod.image.as_deref());
    let image = pinned.unwrap_or(default_image);
    if runs_with_old_members(image) {
        return None;
    }
    // The pods of a hibernated group resume as they were.
    let mut updated = sets.iter().filter(|set| !hibernation::holds(state, set));
    let begins = updated
        .any(|set| gets_other_image(&group.spec, set, default_image) || has_orphan_without(set, image));
    let restarts_all = group.annotations().get(labels::RESTART_ALL).is_some_and(|value| value == "true");
    let first_step =
        format!("upgrade to {BRIDGE} first: set spec.pod.image to an image with the tag {BRIDGE}");
    let kubectl = format!("kubectl -n {}", scope.namespace);

    if begins && !restarts_all {
        let cause = old_member(state).or_else(|| silent_member(state))?;
        return Some(Hold::Image(format!(
            "{cause}, and a rolling update to {image} could stop the group; {first_step}, and remove that when the group is \
             ready; or restart all pods at once: begin with `{kubectl} annotate pgroup/{} {}=true`",
            scope.name,
            labels::RESTART_ALL
        )));
    }
    let cause = old_member(state).filter(|_| sets.iter().any(changes_image))?;
    Some(Hold::Pods(format!(
        "{cause}, so the operator replaces no pod; restart all pods at once with `{kubectl} delete pods -l {}`, or {first_step}",
        labels::pod_selector(&scope.name)
    )))
}

/// Whether the tag of an image names a version up to [`BRIDGE`]. Nothing else shows the version before a pod runs it.
fn runs_with_old_members(image: &str) -> bool {
    let name = image.split_once('@').map_or(image, |(name, _digest)| name);
    let Some((_, tag)) = name.rsplit_once(':') else { return false };
    Version::parse(tag.trim_start_matches('v')).is_ok_and(|version| without_suffix(&version) <= BRIDGE)
}

const fn without_suffix(version: &Version) -> Version {
    Version::new(version.major, version.minor, version.patch)
}

/// Whether a set has lost its StatefulSet, and a new one would give a pod another image.
fn has_orphan_without(set: &NodeSet, image: &str) -> bool {
    let pods = set.replicas.iter().filter_map(|replica| replica.pod.as_deref());
    let containers =
        pods.flat_map(|pod| &pod.spec.containers).filter(|container| container.name == CONTAINER);
    let mut images = containers.filter_map(|container| container.image.as_deref());
    set.stateful_set.is_none() && images.any(|own| !own.ends_with(image))
}

/// Describes the first running member that is too old.
fn old_member(state: &GroupState<'_>) -> Option<String> {
    let mut running = state.partitions.iter().flat_map(|partition| partition.observation.running());
    let (node, _) =
        running.find(|(_, replica)| replica.supported_feature_level < FeatureLevel::OLDEST_SERVED)?;
    Some(format!("{} runs a version before {BRIDGE}", node.name))
}

/// Describes the first pod that does not respond, if the previous status has a member that is too old.
fn silent_member(state: &GroupState<'_>) -> Option<String> {
    let status = state.group.status.as_ref()?;
    let warning = find(&status.conditions, conditions::UPGRADE_WARNING);
    let was_held = warning.is_some_and(|warning| warning.reason == reasons::VERSION_TOO_OLD);
    let oldest = status.version.as_deref().and_then(|version| Version::parse(version).ok());
    if !was_held && oldest.is_none_or(|version| without_suffix(&version) >= BRIDGE) {
        return None;
    }
    let node = state.sets.iter().find_map(|set| {
        let silent = set.replicas.iter().find(|replica| replica.desired && replica.report.is_none())?;
        Some(state.scope.node(set.id, silent.ordinal))
    })?;
    Some(format!("{node} does not respond, and might run a version before {BRIDGE}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, from_value, json};
    use synod_api::v1alpha1::PartitionGroup;

    use super::*;
    use crate::kubernetes::group::Scope;
    use crate::kubernetes::group::node_set::{ReplicaObjects, SetId};

    #[test]
    fn only_a_tag_up_to_the_bridge_runs_with_old_members() {
        for image in ["synod:0.1.3", "r:5000/synod:v0.1.3", "synod:0.1.3-arm64@sha256:ab", "synod:0.1.2"] {
            assert!(runs_with_old_members(image), "{image}");
        }
        for image in ["synod:0.2.0", "synod:0.2.0-rc.1", "synod:latest", "r:5000/synod", "synod@sha256:ab"] {
            assert!(!runs_with_old_members(image), "{image}");
        }
    }

    /// Whether a group keeps its image whose only pod runs `synod:old`, has no StatefulSet, and does not respond.
    fn keeps_image(status: &Value, image: &str) -> bool {
        let group = json!({"metadata": {"name": "g"}, "spec": {"partitions": 1}, "status": status});
        let group: PartitionGroup = from_value(group).unwrap();
        let pod =
            json!({"metadata": {}, "spec": {"containers": [{"name": CONTAINER, "image": "synod:old"}]}});
        let pod = Some(Arc::new(from_value(pod).unwrap()));
        let replica = ReplicaObjects { pod, desired: true, ..ReplicaObjects::default() };
        let sets = vec![NodeSet::new(SetId(0), None, vec![replica])];
        let state = GroupState::new(Scope::of(&group), &group, sets, Vec::new());
        matches!(hold(&state, image), Some(Hold::Image(_)))
    }

    #[test]
    fn silent_pod_keeps_its_image_only_if_the_status_has_an_old_version() {
        let old = json!({"version": "0.1.2"});
        assert!(keeps_image(&old, "synod:new"));
        assert!(!keeps_image(&old, "synod:old"));
        assert!(!keeps_image(&old, "synod:0.1.3"));
        assert!(!keeps_image(&json!({"version": "0.1.3"}), "synod:new"));
        assert!(!keeps_image(&Value::Null, "synod:new"));
    }
}
