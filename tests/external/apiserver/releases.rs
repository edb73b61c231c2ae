//! Compatibility with the releases in `compat/interfaces`: their sample manifests, and the metrics of their operators.

use synod_harness::eventually_blocking;
use synod_tests::interface::{Interface, releases};

use crate::control_plane::ControlPlane;

#[test]
fn api_server_accepts_the_sample_manifests_of_the_releases() {
    let plane = ControlPlane::from_pool();
    for release in releases() {
        let samples = release.join("samples");
        plane.kubectl(&["apply", "--validate=strict", "--dry-run=server", "-f", samples.to_str().unwrap()]);
    }
}

#[test]
fn operator_metrics_of_the_releases_exist() {
    let plane = ControlPlane::from_pool();
    let operator = plane.start_operator("first");
    plane.apply(
        "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: a}\nspec: {partitions: 1}",
    );
    eventually_blocking("the group is reconciled", || plane.find("secret/a-ca").is_some());
    operator.wait_for_reconciliations(2);
    let mut interface = Interface::default();
    // The series of conditions follow the status of the group.
    eventually_blocking("the operator serves all metrics", || {
        operator.metrics().keys().for_each(|series| interface.add_series(series));
        interface.compare("operator-metrics")
    });
    interface.check("operator-metrics");
}
