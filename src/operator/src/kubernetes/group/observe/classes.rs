//! Checks that a storage class exists, before a volume is replaced by one of that class.
//!
//! A claim of the group that has got a volume of the class also proves that. So classes of static volumes need no StorageClass.

use std::collections::BTreeMap;

use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, Client};

use crate::kubernetes::apply::api_message;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::node_set::{NodeSet, ReplicaObjects};
use crate::kubernetes::group::plan::storage_class;

/// Sets `unknown_class` of the sets that have a volume to replace.
pub(crate) async fn check(client: &Client, sets: &mut [NodeSet]) {
    let claims = sets
        .iter()
        .flat_map(|set| &set.replicas)
        .filter_map(|replica| replica.claim.as_deref()?.spec.as_ref());
    let with_volume = claims.filter(|claim| claim.volume_name.is_some());
    let mut problems: BTreeMap<_, _> =
        with_volume.filter_map(|claim| Some((claim.storage_class_name.clone()?, None))).collect();
    for set in sets {
        let is_replaced =
            |it: &ReplicaObjects| it.lost_node.is_some() || storage_class::differs(set, it) && !it.is_empty();
        let class = set.stateful_set.as_deref().and_then(storage_class::of_set);
        let Some(class) = class.filter(|_| set.replicas.iter().any(is_replaced)).map(str::to_owned) else {
            continue;
        };
        if !problems.contains_key(&class) {
            problems.insert(class.clone(), problem(client, &class).await);
        }
        set.unknown_class = problems.get(&class).cloned().flatten();
    }
}

async fn problem(client: &Client, class: &str) -> Option<String> {
    match Api::<StorageClass>::all(client.clone()).find_metadata(class).await {
        Ok(Some(_)) => None,
        Ok(None) => Some(format!(
            "the StorageClass \"{class}\" does not exist: correct spec.storage.storageClassName, or create the class"
        )),
        Err(error) => Some(format!(
            "cannot check that the StorageClass \"{class}\" exists: allow the operator to get storageclasses ({})",
            api_message(&error)
        )),
    }
}
