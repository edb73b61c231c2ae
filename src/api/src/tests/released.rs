//! The earlier forms have the values and the results of the complete ones.
#![expect(deprecated)]

use kube::CustomResourceExt as _;
use serde_json::{Value, from_value, json};
use synod_types::{FeatureLevel, PartitionId};

use crate::conditions::restore::State;
use crate::manifest::{self, Object};
use crate::v1alpha1;
use crate::{PartitionGroup, ProtocolOptions, StorageSpec, latest};

fn group(spec: Value) -> Value {
    json!({"apiVersion": crate::API_VERSION, "kind": "PartitionGroup", "metadata": {"name": "a"}, "spec": spec})
}

/// A group with later fields, and with each nested struct that they can accompany.
fn complete() -> Value {
    let mut group = group(json!({
        "partitions": 2, "sets": 1, "balanceLeaders": false, "featureLevel": 2, "etcd": {}, "pod": {"image": "i"},
        "protocol": {"raft": {}}, "limits": {"keyBytes": "1Ki", "messageBytes": "1Gi"},
        "bootstrap": {"fromBackup": {"source": {"url": "file:///a"}}},
        "recovery": [{"partition": 1, "survivor": "7", "acceptDataLoss": "AcknowledgedWritesMayBeLost"}],
    }));
    let member = json!({"id": "7", "node": "n", "role": "Leader", "ready": true});
    group["status"] = json!({
        "partitions": [{"id": 0, "phase": "Serving", "members": [member]}],
        "sets": v1alpha1::SetsStatus::default(),
        "restore": {"percent": 5},
    });
    json!(from_value::<v1alpha1::PartitionGroup>(group).unwrap())
}

#[test]
fn earlier_forms_keep_all_fields_except_the_later_ones() {
    let mut expected = complete();
    let mut without = |fields: &[(&str, &str)]| {
        for (parent, field) in fields {
            expected.pointer_mut(parent).unwrap().as_object_mut().unwrap().remove(*field).unwrap();
        }
        expected.clone()
    };
    let with_sets: latest::PartitionGroup = from_value(complete()).unwrap();
    assert_eq!(json!(with_sets), without(&[("/spec/limits", "messageBytes"), ("/status", "restore")]));
    assert_eq!(json!(with_sets.spec), json!(with_sets)["spec"]);
    let first: PartitionGroup = from_value(complete()).unwrap();
    assert_eq!(json!(first), without(&[("/spec", "sets"), ("/spec", "balanceLeaders"), ("/status", "sets")]));
    assert_eq!(with_sets.into_base(), first);
}

#[test]
fn definition_of_the_first_form_has_the_later_fields() {
    let crd = json!(PartitionGroup::crd());
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"];
    assert!(spec["sets"].is_object() && spec["limits"]["properties"]["messageBytes"].is_object());
}

#[test]
fn methods_of_the_first_form_have_their_results() {
    let PartitionGroup { spec, status, .. } = from_value(complete()).unwrap();
    assert_eq!((spec.limits().key_bytes, spec.feature_level_max()), (1_024, Some(FeatureLevel(2))));
    assert_eq!(spec.limits.clone().unwrap().resolve(), spec.limits());
    assert_eq!(
        (spec.protocol.options(), &spec.storage),
        (Some(&ProtocolOptions::default()), &StorageSpec::default())
    );
    assert_eq!((0..2).filter_map(|id| spec.etcd_of(PartitionId(id))).count(), 1);
    assert_eq!(spec.backup_to_restore().unwrap().source.url, "file:///a");
    let mut status = status.unwrap();
    status.count(2);
    assert_eq!((status.summary.partitions.as_str(), status.partitions.len()), ("1/2", 1));
    let old = PartitionGroup::new("a", spec);
    let mut new = old.clone();
    new.spec.partitions = 3;
    assert_eq!(new.validate(), []);
    assert_eq!(new.validate_update(&old)[0].path, "spec.partitions");
}

#[test]
fn manifest_has_the_earliest_form_that_loses_no_field() {
    let read = |spec| {
        let text = group(spec).to_string();
        let mut all = manifest::read("", text.as_bytes()).unwrap();
        assert_eq!(all, manifest::check("", text.as_bytes()).manifests);
        assert_eq!(all[0].object.to_string(), "PartitionGroup default/a");
        all.remove(0).object
    };
    let plain: crate::PartitionGroupSpec = v1alpha1::PartitionGroupSpec::new(1).into();
    assert!(matches!(read(json!({"partitions": 1})), Object::PartitionGroup(group) if group.spec == plain));
    assert_eq!(read(json!({"partitions": 1, "sets": 1})).into_group().unwrap().spec.sets, Some(1));
    let limited = read(json!({"partitions": 1, "limits": {"messageBytes": "1Gi"}}));
    assert!(matches!(limited.into_group(), Err(Object::CompletePartitionGroup(_))));
}

#[test]
fn state_is_that_of_a_failed_partition_or_of_the_slowest() {
    for worst in [State::Loading(8), State::Failed("no access")] {
        let message =
            format!("partition 0: {}; partition 2: {}", State::Loading(70).encode(), worst.encode());
        assert_eq!(State::decode(&message), Some(worst));
    }
    assert_eq!(State::decode("partition 0: electing a leader"), None);
}
