//! Volumes with the data of another group. Pure.
//!
//! A StatefulSet uses every volume claim that has the right name. So a new group would start on the volumes of a
//! deleted one. Each claim is annotated with the UID of the group whose data it has, and the operator creates no pods
//! until the user has decided: `spec.storage.restoreFrom` brings the data back, and deleting the claims starts empty.
//!
//! An annotation can be missing or wrong. So pods also report what is on their volumes, before a partition is bootstrapped.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupSpec, ProtocolSpec};
use synod_api::{labels, names};
use synod_controller::internal::membership::{Node, Replica};
use synod_proto::admin::v1::StoredReplica;
use synod_types::PartitionId;

use super::lookup::{PartitionObjects, was_never_bound};
use super::reports::ObservedPartition;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::plan::from_backup;

/// How to start empty without a loss of data.
const START_EMPTY: &str = "to start empty, use another name for the group";

/// Whether a new StatefulSet could use the claims of a partition.
pub(crate) fn has_own_claims(scope: &Scope, objects: &PartitionObjects, spec: &PartitionGroupSpec) -> bool {
    let mut claims = objects.replicas.iter().filter_map(|replica| replica.claim.as_deref());
    claims.all(|it| {
        problem(scope, it, spec.partitions).or_else(|| protocol_problem(it, &spec.protocol)).is_none()
    })
}

/// With `spec.backup.restoreIfExists`: the UID of the deleted group whose kept volumes a new one finds. They are newer than its backup.
pub(crate) fn returning_data(group: &PartitionGroup, objects: &[PartitionObjects]) -> Option<String> {
    let is_new = objects.iter().all(|it| it.set.is_none() && it.bootstrap_configuration == Ok(None));
    let claims = objects.iter().flat_map(|it| &it.replicas).filter_map(|replica| replica.claim.as_deref());
    let kept = claims.filter(|claim| !is_going(claim) && !was_never_bound(claim));
    let mut owners = kept.filter_map(|claim| claim.annotations().get(labels::DATA_OF));
    let first = owners.next().filter(|_| is_new && takes_what_exists(&group.spec))?;
    owners.all(|owner| owner == first).then(|| first.clone())
}

/// With `spec.backup.restoreIfExists`: whether all kept volumes have turned out to be empty, as after a loss during a restore.
pub(crate) fn backup_stands_in(
    spec: &PartitionGroupSpec,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> bool {
    let mut nodes = observed.iter().flat_map(|it| &it.observation.nodes).filter(|node| node.desired);
    takes_what_exists(spec) && (from_backup::decided(objects).is_some() || nodes.all(is_empty))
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
pub(crate) fn unknown_volume(
    scope: &Scope,
    objects: &[PartitionObjects],
    observed: &[ObservedPartition],
) -> Option<String> {
    let is_unmarked = |claim: &PersistentVolumeClaim| {
        !claim.annotations().contains_key(labels::DATA_OF) && !was_never_bound(claim)
    };
    objects.iter().zip(observed).find_map(|(objects, observed)| {
        let unmarked =
            objects.replicas.iter().filter(|it| it.desired && it.claim.as_deref().is_some_and(is_unmarked));
        let mut nodes = unmarked.map(|replica| scope.node(objects.id, replica.ordinal));
        nodes
            .find(|name| observed.observation.node(name).is_some_and(|it| it.replica == Replica::Unreachable))
    })
}

/// Why a group without `spec.sets` cannot start a partition yet: its data is on the volumes of another one, whose claims have no
/// [layout](super::stored_layout).
pub(crate) fn shared_data(scope: &Scope, observed: &[ObservedPartition]) -> Option<String> {
    let lacks_data =
        |id: u32| observed.get(id as usize).is_some_and(|it| it.observation.running().next().is_none());
    (0..).zip(observed).filter(|(_, it)| it.placement.is_none()).find_map(|(set, observed)| {
        let own = observed
            .stored
            .iter()
            .filter(|(_, it)| it.directory == scope.data_of && it.group == scope.label());
        own.clone().find(|(_, it)| it.partition == set)?;
        let (ordinal, stored) =
            own.into_iter().find(|(_, it)| it.partition != set && lacks_data(it.partition))?;
        let claim = names::volume_claim(&scope.name, PartitionId(set), *ordinal);
        Some(format!(
            "{claim} also has the data of partition {}: restarting the pods as those of a node set",
            stored.partition
        ))
    })
}

/// Why a partition must not start, with the fix: none of its replicas has data, but a volume has other data.
pub(crate) fn unused_data(
    scope: &Scope,
    objects: &PartitionObjects,
    observed: &ObservedPartition,
) -> Option<String> {
    let is_own = |it: &StoredReplica| {
        it.directory == scope.data_of
            && it.group == scope.label()
            && (observed.placement.is_some() || it.partition == objects.id.get())
    };
    let mut desired =
        observed.observation.nodes.iter().filter(|node| node.desired || node.running().is_some());
    if !desired.all(is_empty) || observed.stored.iter().any(|(_, stored)| is_own(stored)) {
        return None;
    }
    let (ordinal, stored) = observed.stored.iter().min_by_key(|(_, it)| it.directory != scope.data_of)?;
    let StoredReplica { directory, group, partition } = stored;
    let claim = names::volume_claim(&scope.name, objects.id, *ordinal);
    Some(if *group != scope.label() {
        let (namespace, name) = group.split_once('/').unwrap_or_default();
        format!(
            "{claim} has the data of group \"{name}\" in namespace \"{namespace}\", and data cannot move to another name \
             or namespace: restore the volumes there, and create that group with spec.storage.restoreFrom: {directory}; \
             to start empty, use other volumes"
        )
    } else if *partition != objects.id.get() && observed.placement.is_none() {
        format!(
            "{claim} has the data of partition {partition}: bind each volume to the claim that it had before"
        )
    } else {
        format!(
            "{claim} has the data of a deleted group with the same name: to bring the data back, delete this group and \
             create it again with the earlier spec.partitions and spec.protocol, and with spec.storage.restoreFrom: \
             {directory}; {START_EMPTY}"
        )
    })
}

/// Why no StatefulSet can be created, with the options of the user. `None` if there are no volumes of another group.
pub(crate) fn kept_volumes(scope: &Scope, objects: &[PartitionObjects], partitions: u32) -> Option<String> {
    // The pods of an existing StatefulSet already use their volumes.
    let new = objects.iter().filter(|partition| partition.set.is_none());
    let mut claims =
        new.flat_map(|partition| &partition.replicas).filter_map(|replica| replica.claim.as_deref());
    claims.find_map(|claim| problem(scope, claim, partitions))
}

/// As [`kept_volumes`], for volumes that were written with another protocol. Its quorums differ, so acknowledged writes
/// could be lost. With another accept quorum, replicas would keep that of their data and ignore the spec.
pub(crate) fn other_protocol(objects: &[PartitionObjects], spec: &ProtocolSpec) -> Option<String> {
    let new = objects.iter().filter(|partition| partition.set.is_none());
    new.flat_map(|partition| &partition.replicas)
        .find_map(|replica| protocol_problem(replica.claim.as_deref()?, spec))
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
    use synod_api::ProtocolType;
    use synod_types::PartitionId;

    use super::*;
    use crate::kubernetes::group::observe::lookup::ReplicaObjects;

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
        let objects = PartitionObjects {
            id: PartitionId(0),
            set: has_set.then(Arc::default),
            replicas: vec![replica],
            bootstrap_configuration: Ok(None),
            replaces_in_place: false,
            spares: None,
        };
        let objects = [objects];
        kept_volumes(&scope, &objects, 3).or_else(|| other_protocol(&objects, &ProtocolSpec::default()))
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
