//! Finds local volumes whose Kubernetes node was deleted, or was rebuilt under its name without them.
//!
//! Only the API server can confirm that: the operator might have no access to nodes, and then its cache has none. A volume that
//! belongs to a zone is never lost, because a new node can attach it.

use std::fmt::{self, Debug};
use std::ops::RangeInclusive;

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{ListParams, ObjectMeta};
use kube::{Api, ResourceExt as _};

use super::warning::{Cause, Warning};
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::Context;
use crate::kubernetes::group::node_set::NodeSet;

const HOSTNAME: &str = "kubernetes.io/hostname";

/// Annotation of a claim with the node for which its volume was provisioned.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// How long the kubelet of a new node must miss a volume. A node can register before its disks are mounted.
const MOUNT_TIME: SignedDuration = SignedDuration::from_mins(1);

/// How soon after its registration a node must have missed a volume. Later, it might have had the volume, and lack it only after a reboot.
const FIRST_ATTEMPT: SignedDuration = SignedDuration::from_mins(10);

/// The Kubernetes node with which a local volume is gone.
#[derive(Clone, Debug)]
pub(crate) struct LostNode {
    pub(crate) name: String,
    /// Whether a new node has its name.
    pub(crate) is_rebuilt: bool,
}

impl fmt::Display for LostNode {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            to,
            "Kubernetes node {}, which was {}",
            self.name,
            if self.is_rebuilt { "rebuilt without it" } else { "deleted" }
        )
    }
}

/// Sets `lost_node` of the replicas whose pods wait for such a volume.
pub(crate) async fn find(context: &Context, sets: &mut [NodeSet]) {
    for replica in sets.iter_mut().flat_map(|set| &mut set.replicas) {
        let Some(claim) = replica.claim_in("Bound") else { continue };
        let found = match replica.warning.as_ref().filter(|it| it.cause == Cause::VolumeMissing) {
            _ if replica.unschedulable.is_some() => deleted_node(context, claim).await,
            Some(Warning { period: Some(missed), .. }) => rebuilt_node(context, claim, missed).await,
            _ => continue,
        };
        replica.lost_node = found.unwrap_or_else(|error| {
            tracing::warn!(claim = claim.name_any(), %error, "cannot check the Kubernetes node of a volume");
            None
        });
    }
}

/// The only node of a volume, if it is newer than the volume and has never found it.
async fn rebuilt_node(
    context: &Context,
    claim: &PersistentVolumeClaim,
    missed: &RangeInclusive<Timestamp>,
) -> Result<Option<LostNode>, kube::Error> {
    let Some(volume) = volume_of(context, claim).await? else { return Ok(None) };
    let Some((label, name)) = only_node(&volume, claim.annotations().get(SELECTED_NODE)) else {
        return Ok(None);
    };
    let created = node(context, label, name).await?.and_then(|node| node.creation_timestamp);
    let is_rebuilt = created.zip(volume.creation_timestamp()).is_some_and(|(node, volume)| {
        node > volume
            && missed.start().duration_since(node.0) <= FIRST_ATTEMPT
            && missed.end().duration_since(node.0.max(*missed.start())) >= MOUNT_TIME
    });
    Ok(is_rebuilt.then(|| LostNode { name: name.to_owned(), is_rebuilt }))
}

/// The only node of a volume, if it does not exist.
async fn deleted_node(
    context: &Context,
    claim: &PersistentVolumeClaim,
) -> Result<Option<LostNode>, kube::Error> {
    let selected = claim.annotations().get(SELECTED_NODE);
    if selected.is_some_and(|node| context.cache.node(node).is_some()) {
        return Ok(None);
    }
    let volume = volume_of(context, claim).await?;
    let Some((label, name)) = volume.as_ref().and_then(|volume| only_node(volume, selected)) else {
        return Ok(None);
    };
    Ok(node(context, label, name)
        .await?
        .is_none()
        .then(|| LostNode { name: name.to_owned(), is_rebuilt: false }))
}

async fn volume_of(
    context: &Context,
    claim: &PersistentVolumeClaim,
) -> Result<Option<PersistentVolume>, kube::Error> {
    let Some(name) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref()) else { return Ok(None) };
    Api::<PersistentVolume>::all(context.client.clone()).find(name).await
}

/// The node with a name, or with that value of a label. A node that has just registered again might not have the label yet.
async fn node(context: &Context, label: &str, name: &str) -> Result<Option<ObjectMeta>, kube::Error> {
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    for selector in [by_name, ListParams::default().labels(&format!("{label}={name}"))] {
        let mut nodes = Api::<Node>::all(context.client.clone()).list_metadata(&selector).await?.items;
        if let Some(node) = nodes.pop() {
            return Ok(Some(node.metadata));
        }
    }
    Ok(None)
}

/// The label and its value that bind a volume to a single node. Some drivers have their own label with the name of the node.
fn only_node<'a>(volume: &'a PersistentVolume, selected: Option<&String>) -> Option<(&'a str, &'a str)> {
    let required = volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let [term] = required.node_selector_terms.as_slice() else { return None };
    term.match_expressions.iter().chain(&term.match_fields).flatten().find_map(|rule| {
        let [value] = rule.values.as_deref()? else { return None };
        let names_node = rule.key == HOSTNAME || rule.key == "metadata.name" || Some(value) == selected;
        (rule.operator == "In" && names_node).then_some((rule.key.as_str(), value.as_str()))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_volume_of_a_single_node_can_be_lost() {
        let cases = [
            (HOSTNAME, "In", vec!["a"], Some("a")),
            ("topology.topolvm.io/node", "In", vec!["selected"], Some("selected")),
            ("topology.kubernetes.io/zone", "In", vec!["zone-1"], None),
            (HOSTNAME, "In", vec!["selected", "b"], None),
            (HOSTNAME, "NotIn", vec!["a"], None),
        ];
        for (key, operator, values, expected) in cases {
            let terms = json!([{"matchExpressions": [{"key": key, "operator": operator, "values": values}]}]);
            let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}});
            let volume = serde_json::from_value(volume).unwrap();
            assert_eq!(only_node(&volume, Some(&"selected".to_owned())).map(|it| it.1), expected, "{terms}");
        }
        assert_eq!(only_node(&PersistentVolume::default(), Some(&"selected".to_owned())), None);
    }
}
