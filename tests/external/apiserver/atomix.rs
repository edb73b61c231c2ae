//! Checks that Kubernetes accepts the sample gateways for clients of Atomix.

use crate::control_plane::ControlPlane;

#[test]
fn sample_gateways_for_atomix_are_valid() {
    let plane = ControlPlane::from_pool();
    plane.apply(include_str!("../../../config/samples/atomix-service.yaml"));
    plane.apply(include_str!("../../../config/samples/atomix-sidecar.yaml"));
    let gateway = plane.find("deployment/atomix").unwrap();
    let labels = |object: &serde_json::Value, path: &str| object.pointer(path).cloned().unwrap();
    let of_pods = labels(&gateway, "/spec/template/metadata/labels");
    assert_eq!(labels(&plane.find("service/atomix").unwrap(), "/spec/selector"), of_pods);
    let policy = plane.find("networkpolicy/atomix").unwrap();
    assert_eq!(labels(&policy, "/spec/podSelector/matchLabels"), of_pods);
    let program = plane.find("deployment/shop").unwrap();
    assert_eq!(program["spec"]["template"]["spec"]["initContainers"][0]["restartPolicy"], "Always");
}
