//! Volumes with the data of another group. Pure.
//!
//! A StatefulSet uses every volume claim that has the right name. So a new group would start on the volumes of a
//! deleted one. Each claim is annotated with the UID of the group whose data it has, and the operator creates no pods
//! until the user has decided: `spec.storage.restoreFrom` brings the data back, and deleting the claims starts empty.
//!
//! An annotation can be missing or wrong. So pods also report what is on their volumes, before a partition is bootstrapped.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use synod_api::labels;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec, ProtocolSpec};
use synod_controller::membership::{Node, Replica};
use synod_proto::admin::v1::StoredReplica;

use crate::kubernetes::group::Scope;
use crate::kubernetes::group::node_set::{NodeSet, SetId, was_never_bound};
use crate::kubernetes::group::partition::Partition;
use crate::kubernetes::group::plan::from_backup;

/// How to start empty without a loss of data.
const START_EMPTY: &str = "to start empty, use another name for the group";

/// Whether a new StatefulSet could use the claims of a set.
pub(crate) fn has_own_claims(scope: &Scope, set: &NodeSet, spec: &PartitionGroupSpec) -> bool {
    let mut claims = set.replicas.iter().filter_map(|replica| replica.claim.as_deref());
    claims.all(|it| {
        problem(scope, it, spec.partitions).or_else(|| protocol_problem(it, &spec.protocol)).is_none()
    })
}

/// With `spec.backup.restoreIfExists`: the UID of the deleted group whose kept volumes a new one finds. They are newer than its backup.
pub(crate) fn returning_data(
    group: &PartitionGroup,
    sets: &[NodeSet],
    partitions: &[Partition],
) -> Option<String> {
    let is_new = sets.iter().all(|it| it.stateful_set.is_none())
        && partitions.iter().all(|it| it.configuration == Ok(None));
    let claims = sets.iter().flat_map(|it| &it.replicas).filter_map(|replica| replica.claim.as_deref());
    let kept = claims.filter(|claim| !is_going(claim) && !was_never_bound(claim));
    let mut owners = kept.filter_map(|claim| claim.annotations().get(labels::DATA_OF));
    let first = owners.next().filter(|_| is_new && takes_what_exists(&group.spec))?;
    owners.all(|owner| owner == first).then(|| first.clone())
}

/// With `spec.backup.restoreIfExists`: whether all kept volumes have turned out to be empty, as after a loss during a restore.
pub(crate) fn backup_stands_in(spec: &PartitionGroupSpec, partitions: &[Partition]) -> bool {
    let mut nodes = partitions.iter().flat_map(|it| &it.observation.nodes).filter(|node| node.desired);
    takes_what_exists(spec) && (from_backup::decided(partitions).is_some() || nodes.all(is_empty))
}

fn takes_what_exists(spec: &PartitionGroupSpec) -> bool {
    spec.backup.as_ref().is_some_and(|it| it.restore_if_exists)
        && spec.bootstrap.is_none()
        && spec.storage.restore_from.is_none()
}

const fn is_empty(node: &Node) -> bool {
    matches!(node.replica, Replica::Uninitialized | Replica::Waiting { .. })
}

/// Whether a claim is being deleted, or will be with its owner.
fn is_going(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some() || !claim.owner_references().is_empty()
}

/// A node that has not yet reported what is on its volume, whose claim does not say it. That can be the data of any partition.
pub(crate) fn unknown_volume(scope: &Scope, sets: &[NodeSet]) -> Option<String> {
    let is_unmarked = |claim: &PersistentVolumeClaim| {
        !claim.annotations().contains_key(labels::DATA_OF) && !was_never_bound(claim)
    };
    sets.iter().find_map(|set| {
        let mut silent = set.replicas.iter().filter(|it| it.desired && it.report.is_none());
        let replica = silent.find(|it| it.claim.as_deref().is_some_and(is_unmarked))?;
        Some(scope.node(set.id, replica.ordinal))
    })
}

/// Why the first partition whose volumes have other data must not start.
pub(crate) fn other_data(scope: &Scope, sets: &[NodeSet], partitions: &[Partition]) -> Option<String> {
    let unused =
        |partition: &Partition| unused_data(scope, SetId::home_of(partition.id).find(sets)?, partition);
    partitions.iter().find_map(unused).or_else(|| shared_data(scope, sets, partitions))
}

/// Why a group without `spec.sets` cannot start a partition yet: its data is on the volumes of another one, whose claims have no
/// [layout](super::stored_layout).
pub(crate) fn shared_data(scope: &Scope, sets: &[NodeSet], partitions: &[Partition]) -> Option<String> {
    let lacks_data =
        |id: u32| partitions.iter().any(|it| it.id.get() == id && it.observation.running().next().is_none());
    partitions.iter().filter(|it| it.placement.is_none()).find_map(|partition| {
        let set = SetId::home_of(partition.id).find(sets)?;
        let mut own =
            set.stored().filter(|(_, it)| it.directory == scope.data_of && it.group == scope.label());
        own.clone().find(|(_, it)| it.partition == partition.id.get())?;
        let (ordinal, stored) =
            own.find(|(_, it)| it.partition != partition.id.get() && lacks_data(it.partition))?;
        Some(format!(
            "{} also has the data of partition {}: restarting the pods as those of a node set",
            scope.claim(set.id, ordinal),
            stored.partition
        ))
    })
}

/// Why a partition must not start, with the fix: none of its replicas has data, but a volume has other data.
fn unused_data(scope: &Scope, set: &NodeSet, partition: &Partition) -> Option<String> {
    let is_own = |it: &StoredReplica| {
        it.directory == scope.data_of
            && it.group == scope.label()
            && (partition.placement.is_some() || it.partition == partition.id.get())
    };
    let mut desired =
        partition.observation.nodes.iter().filter(|node| node.desired || node.running().is_some());
    if !desired.all(is_empty) || set.stored().any(|(_, stored)| is_own(stored)) {
        return None;
    }
    let (ordinal, stored) = set.stored().min_by_key(|(_, it)| it.directory != scope.data_of)?;
    let StoredReplica { directory, group, partition: found } = stored;
    let claim = scope.claim(set.id, ordinal);
    Some(if *group != scope.label() {
        let (namespace, name) = group.split_once('/').unwrap_or_default();
        format!(
            "{claim} has the data of group \"{name}\" in namespace \"{namespace}\", and data cannot move to another name \
             or namespace: restore the volumes there, and create that group with spec.storage.restoreFrom: {directory}; \
             to start empty, use other volumes"
        )
    } else if *found != partition.id.get() && partition.placement.is_none() {
        format!("{claim} has the data of partition {found}: bind each volume to the claim that it had before")
    } else {
        format!(
            "{claim} has the data of a deleted group with the same name: to bring the data back, delete this group and \
             create it again with the earlier spec.partitions and spec.protocol, and with spec.storage.restoreFrom: \
             {directory}; {START_EMPTY}"
        )
    })
}

/// Why no StatefulSet can be created, with the options of the user. `None` if there are no volumes of another group.
pub(crate) fn kept_volumes(scope: &Scope, sets: &[NodeSet], partitions: u32) -> Option<String> {
    // The pods of an existing StatefulSet already use their volumes.
    let new = sets.iter().filter(|set| set.stateful_set.is_none());
    let mut claims = new.flat_map(|set| &set.replicas).filter_map(|replica| replica.claim.as_deref());
    claims.find_map(|claim| problem(scope, claim, partitions))
}

/// As [`kept_volumes`], for volumes that were written with another protocol. Its quorums differ, so acknowledged writes
/// could be lost. With another accept quorum, replicas would keep that of their data and ignore the spec.
pub(crate) fn other_protocol(sets: &[NodeSet], spec: &ProtocolSpec) -> Option<String> {
    let new = sets.iter().filter(|set| set.stateful_set.is_none());
    new.flat_map(|set| &set.replicas).find_map(|replica| protocol_problem(replica.claim.as_deref()?, spec))
}

fn protocol_problem(claim: &PersistentVolumeClaim, spec: &ProtocolSpec) -> Option<String> {
    let annotations = claim.annotations();
    let protocol = annotations.get(labels::PROTOCOL).map_or("Raft", String::as_str);
    let quorum = annotations.get(labels::ACCEPT_QUORUM);
    let is_same = protocol.eq_ignore_ascii_case(spec.protocol.as_str())
        && quorum.and_then(|quorum| quorum.parse::<u32>().ok()) == spec.accept_quorum;
    if is_same || !annotations.contains_key(labels::DATA_OF) {
        return None;
    }
    let quorum = match (quorum, spec.accept_quorum) {
        (Some(quorum), _) => format!(" and spec.protocol.acceptQuorum: {quorum}"),
        (None, Some(_)) => " and without spec.protocol.acceptQuorum".to_owned(),
        (None, None) => String::new(),
    };
    Some(format!(
        "{} has the data of another protocol or quorum: delete this group and create it again with \
         spec.protocol.type: {protocol}{quorum}",
        claim.name_any()
    ))
}

fn problem(scope: &Scope, claim: &PersistentVolumeClaim, partitions: u32) -> Option<String> {
    let data_of = &scope.data_of;
    // Claims without this annotation were created by the user.
    let owner = claim.annotations().get(labels::DATA_OF)?;
    let of_owner = claim.annotations().get(labels::PARTITIONS).cloned().unwrap_or_default();
    if owner == data_of && of_owner == partitions.to_string() {
        return None;
    }
    let claim_name = claim.name_any();
    if is_going(claim) || (owner != data_of && was_never_bound(claim)) {
        return Some(format!("waiting until {claim_name} of a deleted group with the same name is gone"));
    }
    Some(format!(
        "{claim_name} has the data of a deleted group with the same name: to bring the data back, delete this group and \
         create it again with spec.partitions: {of_owner} and spec.storage.restoreFrom: {owner}; {START_EMPTY}"
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};
    use synod_api::v1alpha1::ProtocolType;

    use super::*;
    use crate::kubernetes::group::node_set::ReplicaObjects;

    fn kept(data_of: &str, claim: Value, has_set: bool) -> Option<String> {
        let scope = Scope {
            namespace: "shop".into(),
            name: "sample".into(),
            uid: "new".into(),
            data_of: data_of.into(),
            ..Scope::default()
        };
        let claim = serde_json::from_value(claim).unwrap();
        let replica = ReplicaObjects {
            ordinal: 0,
            pod: None,
            claim: Some(Arc::new(claim)),
            desired: true,
            ..Default::default()
        };
        let sets = [NodeSet::new(SetId(0), has_set.then(Arc::default), vec![replica])];
        kept_volumes(&scope, &sets, 3).or_else(|| other_protocol(&sets, &ProtocolSpec::default()))
    }

    fn claim(owner: &str, partitions: &str) -> Value {
        let annotations = json!({"synod.dev/data-of": owner, "synod.dev/partitions": partitions});
        json!({"metadata": {"name": "data-sample-p0-0", "annotations": annotations}})
    }

    #[test]
    fn volumes_of_a_deleted_group_block_a_new_one_until_the_user_decides() {
        let message = kept("new", claim("old", "3"), false).unwrap();
        assert_eq!(
            message,
            "data-sample-p0-0 has the data of a deleted group with the same name: to bring the data back, delete this \
             group and create it again with spec.partitions: 3 and spec.storage.restoreFrom: old; to start empty, use \
             another name for the group"
        );
        assert_eq!(kept("old", claim("old", "3"), false), None, "the user has decided");
        let other = kept("old", claim("old", "5"), false).unwrap();
        assert!(other.contains("spec.partitions: 5"), "keys would be on other partitions: {other}");
        assert_eq!(kept("new", claim("new", "3"), false), None, "its StatefulSet was deleted");
        assert_eq!(kept("new", claim("old", "3"), true), None);
        assert_eq!(kept("new", json!({"metadata": {"name": "mine"}}), false), None);
    }

    #[test]
    fn volumes_are_restored_only_with_their_protocol() {
        let mut claim = claim("old", "3");
        claim["metadata"]["annotations"][labels::PROTOCOL] = json!("Log");
        assert!(kept("old", claim, false).unwrap().ends_with("spec.protocol.type: Log"));
    }

    #[test]
    fn volumes_are_restored_only_with_their_accept_quorum() {
        for (written, accept_quorum, expected) in [
            (Some("2"), Some(2), None),
            (None, None, None),
            (Some("2"), Some(3), Some("spec.protocol.acceptQuorum: 2")),
            (Some("2"), None, Some("spec.protocol.acceptQuorum: 2")),
            (None, Some(2), Some("without spec.protocol.acceptQuorum")),
        ] {
            let mut claim = claim("old", "3");
            claim["metadata"]["annotations"][labels::PROTOCOL] = json!("Paxos");
            if let Some(written) = written {
                claim["metadata"]["annotations"][labels::ACCEPT_QUORUM] = json!(written);
            }
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
            let mut spec = ProtocolSpec::default();
            (spec.protocol, spec.accept_quorum) = (ProtocolType::Paxos, accept_quorum);
            let message = protocol_problem(&claim, &spec);
            assert_eq!(message.as_deref().and_then(|text| text.rsplit(" and ").next()), expected);
        }
    }

    #[test]
    fn new_group_waits_for_volumes_that_are_being_deleted() {
        let mut deleted = claim("old", "3");
        deleted["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        // Kubernetes deletes the claim after its owner.
        let mut owned = claim("old", "3");
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "sample-p0", "uid": "1"});
        owned["metadata"]["ownerReferences"] = json!([owner]);
        for claim in [deleted, owned] {
            let message = kept("new", claim, false).unwrap();
            assert_eq!(
                message,
                "waiting until data-sample-p0-0 of a deleted group with the same name is gone"
            );
        }
    }
}
