//! Advice about limits and volumes that are too small.

use serde_json::json;
use synod_proto::admin::v1::VolumeStatus;

use super::NODES;
use crate::simulation::{Fault, Until};
use crate::test_cluster::TestCluster;
use crate::volumes::CLASS;

fn limits_are_raised(cluster: &TestCluster) {
    let cases: [(&str, &str, Fault); 3] = [
        ("StatePressure", "stateBytes", |it| it.state_bytes = 60 << 20),
        ("StoragePressure", "objectBytes", |it| it.object_bytes = 60 << 20),
        ("StoragePressure", "messageBytes", |it| it.message_bytes = 60 << 20),
    ];
    for (condition, field, fill) in cases {
        let set_limit = |size: &str| {
            let mut limits = json!({"stateBytes": "64Mi", "objectBytes": "64Mi"});
            limits[field] = json!(size);
            cluster.patch_group(json!({"spec": {"limits": limits}}));
            cluster.wait_until_healthy(1);
            cluster.wait_for(condition, "Reconciled", "");
        };
        set_limit("64Mi");
        cluster.simulation.members.inject(NODES[0], Until::Replacement, fill);
        cluster.wait_for_text(condition, &format!("spec.limits.{field}"));
        set_limit("256Mi");
        cluster.simulation.members.end_faults();
    }
}

fn full_volume_is_expanded(cluster: &TestCluster) {
    const CLAIM: &str = "persistentvolumeclaim/data-sample-p0-0";
    cluster.patch_status(CLAIM, json!({"phase": "Bound", "capacity": {"storage": "10Gi"}}));
    cluster.simulation.members.inject(NODES[0], Until::Replacement, |replica| {
        replica.problem = "cannot save a snapshot: no space left on device".to_owned();
        replica.volume = Some(VolumeStatus { total_bytes: 10 << 30, free_bytes: 0, reserve_bytes: 1 << 20 });
    });
    assert_eq!(cluster.wait_for_text("Degraded", "raise spec.storage.size").reason, "SnapshotsFailed");
    cluster.wait_for("StoragePressure", "Full", "raise spec.storage.size");
    cluster.patch_group(json!({"spec": {"storage": {"size": "20Gi"}}}));
    let waiting = "Kubernetes has not expanded the volume of data-sample-p0-0 yet";
    cluster.wait_for("Ready", "Applying", waiting);

    let requested = cluster.plane.find(CLAIM).unwrap()["spec"]["resources"]["requests"].take();
    assert_eq!(requested["storage"], "20Gi");
    cluster.patch_status(CLAIM, json!({"capacity": requested}));
    cluster.simulation.members.end_faults();
    cluster.wait_until_healthy(1);
    cluster.wait_for("StoragePressure", "Reconciled", "");
}

#[test]
fn pressure_ends_with_higher_limits_and_a_larger_volume() {
    let cluster = TestCluster::start();
    cluster.plane.apply(CLASS);
    cluster.create_group_with(json!({"replicas": 1}));
    limits_are_raised(&cluster);
    full_volume_is_expanded(&cluster);
}
