//! Crashes of the operator during bootstrap and scaling.

use crate::SMALL;
use crate::kubectl::{Namespace, is_ready, kubectl, members};
use crate::workload::under_load;

const OPERATORS: [&str; 4] = [
    "--namespace=synod-system",
    "--selector=app.kubernetes.io/component=operator",
    "--grace-period=0",
    "--force",
];

pub(crate) fn kill_all() {
    kubectl(&[&["delete", "pods"][..], &OPERATORS].concat());
}

#[test]
fn bootstrap_completes_after_the_operator_was_killed() {
    let namespace = Namespace::exclusive("bootstrap");
    for _ in 0..3 {
        namespace.apply(SMALL);
        namespace.wait("statefulset/small-p0", |set| set["spec"]["replicas"] == 3);
        kill_all();
        namespace.wait_ready("small");
        assert_eq!(members(&namespace.get("partitiongroup/small"), 0).len(), 3);
        namespace.kubectl(&["delete", "partitiongroup", "small"]);
        namespace.kubectl(&["delete", "persistentvolumeclaims", "--all"]);
    }
}

#[test]
fn scaling_completes_after_the_operator_was_killed() {
    let namespace = Namespace::exclusive("takeover");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    under_load(&namespace, "killing operators while scaling", || {
        for replicas in [5, 3] {
            namespace.kubectl(&["scale", "partitiongroup/small", &format!("--replicas={replicas}")]);
            kill_all();
            namespace
                .wait("partitiongroup/small", |group| is_ready(group) && members(group, 0).len() == replicas);
        }
    });
}
