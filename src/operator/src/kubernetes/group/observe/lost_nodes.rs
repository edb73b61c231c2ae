//! Finds local volumes whose Kubernetes node was deleted.
//!
//! Only the API server can confirm that: the operator might have no access to nodes, and then its cache has none. A volume that
//! belongs to a zone is never lost, because a new node can attach it.

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use crate::kubernetes::group::Context;
use crate::kubernetes::group::node_set::NodeSet;

const HOSTNAME: &str = "kubernetes.io/hostname";

/// Annotation of a claim with the node for which its volume was provisioned.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Sets `lost_node` of the replicas whose pods wait for such a volume.
pub(crate) async fn find(context: &Context, sets: &mut [NodeSet]) {
    for set in sets {
        for replica in &mut set.replicas {
            if replica.unschedulable.is_some()
                && let Some(claim) = replica.claim_in("Bound")
            {
                replica.lost_node = lost_node(context, claim).await.unwrap_or_else(|error| {
                    tracing::warn!(claim = claim.name_any(), %error, "cannot check the Kubernetes node of a volume");
                    None
                });
            }
        }
    }
}

async fn lost_node(context: &Context, claim: &PersistentVolumeClaim) -> Result<Option<String>, kube::Error> {
    let selected = claim.annotations().get(SELECTED_NODE);
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref());
    let Some(name) = name.filter(|_| selected.is_none_or(|node| context.cache.node(node).is_none())) else {
        return Ok(None);
    };
    let volume = Api::<PersistentVolume>::all(context.client.clone()).get_opt(name).await?;
    let Some((label, node)) = volume.as_ref().and_then(|volume| only_node(volume, selected)) else {
        return Ok(None);
    };
    // A node that has just registered again might not have the label yet.
    let by_name = ListParams::default().fields(&format!("metadata.name={node}"));
    for selector in [by_name, ListParams::default().labels(&format!("{label}={node}"))] {
        if !Api::<Node>::all(context.client.clone()).list_metadata(&selector).await?.items.is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(node.to_owned()))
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
