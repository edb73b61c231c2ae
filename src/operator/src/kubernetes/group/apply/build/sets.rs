//! StatefulSet of a node set.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec, StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::ObjectMeta;
use synod_api::v1alpha1::{PartitionGroupSpec, ProtocolType};
use synod_api::{labels, names};

use super::{SetSize, metadata, pod_labels, pods, spread};
use crate::kubernetes::common_metadata;
use crate::kubernetes::group::Scope;
use crate::kubernetes::group::apply::volumes;

/// Builds the StatefulSet of a node set. Its pods start in parallel, because the bootstrap needs all of them. They are
/// replaced only when the operator deletes them, because it knows which pod can be stopped without losing the quorum.
pub(crate) fn build(scope: &Scope, spec: &PartitionGroupSpec, image: &str, size: &SetSize) -> StatefulSet {
    let group = &scope.name;
    let selector = LabelSelector {
        match_labels: Some(pod_labels(group, size.id.namesake())),
        ..LabelSelector::default()
    };
    let mut template = pods::template(scope, spec, image, size.id.namesake());
    if let Some(pod) = template.spec.as_mut().filter(|_| size.is_separated) {
        let constraints = pod.topology_spread_constraints.get_or_insert_default();
        constraints.push(spread::separation(group, size.id.namesake()));
    }
    let set = StatefulSetSpec {
        replicas: i32::try_from(size.pods).ok(),
        pod_management_policy: Some("Parallel".to_owned()),
        update_strategy: Some(StatefulSetUpdateStrategy {
            type_: Some("OnDelete".to_owned()),
            ..StatefulSetUpdateStrategy::default()
        }),
        // These refer to the StatefulSet, which anyone can delete or scale. `retention` applies the policies of the group.
        persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
            when_deleted: Some("Retain".to_owned()),
            when_scaled: Some("Retain".to_owned()),
        }),
        revision_history_limit: Some(3),
        selector,
        service_name: Some(names::headless_service(group, size.id.namesake())),
        template,
        volume_claim_templates: Some(vec![
            size.claim.clone().map_or_else(|| claim(scope, spec), without_defaults),
        ]),
        ..StatefulSetSpec::default()
    };
    let metadata = metadata(
        names::partition(group, size.id.namesake()),
        labels::of_partition(group, size.id.namesake()),
    );
    let annotations = size.requested.clone().map(|it| [(volumes::REQUESTED.to_owned(), it)].into());
    StatefulSet { metadata: ObjectMeta { annotations, ..metadata }, spec: set, ..StatefulSet::default() }
}

/// A stored template as it was sent, so that a new StatefulSet is not written twice.
fn without_defaults(mut claim: PersistentVolumeClaim) -> PersistentVolumeClaim {
    claim.spec.get_or_insert_default().volume_mode.take_if(|mode| mode == "Filesystem");
    PersistentVolumeClaim { status: None, ..claim }
}

fn claim(scope: &Scope, spec: &PartitionGroupSpec) -> PersistentVolumeClaim {
    let storage = &spec.storage;
    let claim = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        resources: Some(VolumeResourceRequirements {
            requests: Some(BTreeMap::from([("storage".to_owned(), Quantity(storage.size.clone()))])),
            ..VolumeResourceRequirements::default()
        }),
        storage_class_name: storage.storage_class_name.clone(),
        ..PersistentVolumeClaimSpec::default()
    };
    let mut annotations = BTreeMap::from([
        (labels::DATA_OF.to_owned(), scope.data_of.clone()),
        (labels::PARTITIONS.to_owned(), spec.partitions.to_string()),
    ]);
    if spec.protocol.protocol != ProtocolType::Raft {
        annotations.insert(labels::PROTOCOL.to_owned(), format!("{:?}", spec.protocol.protocol));
    }
    if let Some(accept_quorum) = spec.protocol.accept_quorum {
        annotations.insert(labels::ACCEPT_QUORUM.to_owned(), accept_quorum.to_string());
    }
    // The StatefulSet controller adds the labels of the group.
    let mut new = ObjectMeta {
        name: Some(names::VOLUME.to_owned()),
        annotations: Some(annotations),
        ..ObjectMeta::default()
    };
    common_metadata::add_recorded(&mut new, &volumes::common_metadata(spec));
    PersistentVolumeClaim { metadata: new, spec: Some(claim), ..PersistentVolumeClaim::default() }
}
