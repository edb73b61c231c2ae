//! Both APIs of Atomix, used by the Go program in `atomix/`.

use serde_json::json;

use crate::SMALL;
use crate::kubectl::{Namespace, kubectl};

const IMAGE: &str = "localhost/atomix:e2e";
const SERVICE: &str = include_str!("../../config/samples/atomix-service.yaml");
const SIDECAR: &str = include_str!("../../config/samples/atomix-sidecar.yaml");

/// What the namespace of a test requires of a container.
const RESTRICTED: &str = "securityContext: {runAsNonRoot: true, runAsUser: 65532, allowPrivilegeEscalation: false, \
                          capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}";

#[test]
fn v4_programs_share_data_through_sidecars_and_the_service() {
    let namespace = Namespace::new("atomix-v4");
    namespace.apply(SMALL);
    namespace.wait_ready("small");
    namespace.apply(SERVICE);
    // The program is ready after all its checks have passed.
    let probe = "readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}";
    let program = [IMAGE, "args: [v4, ':8080']", probe, RESTRICTED].join("\n        ");
    namespace.apply(&SIDECAR.replace("shop:1.0", &program));
    namespace.wait("deployment/shop", |shop| shop["status"]["readyReplicas"] == 2);
    let restarts = "--output=jsonpath={.items[*].status.containerStatuses[0].restartCount}";
    assert_eq!(namespace.kubectl(&["get", "pods", "--selector=app=shop", restarts]), "0 0");

    namespace.wait("deployment/atomix", |gateway| gateway["status"]["readyReplicas"] == 1);
    namespace.apply(&format!(
        "
apiVersion: v1
kind: Pod
metadata: {{name: program}}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: {IMAGE}
    args: [v4]
    env: [{{name: ATOMIX_RUNTIME_HOST, value: atomix}}]
    {RESTRICTED}
"
    ));
    let log = namespace.finish_pod("program");
    assert!(log.contains("finished run 3\n"), "{log}");
}

/// The controller for clients of 2019, which is disabled again on drop.
struct Controller;

impl Controller {
    fn enable() -> Self {
        assert!(Self::upgrade(true), "cannot enable the controller");
        Self
    }

    fn upgrade(is_enabled: bool) -> bool {
        crate::helm::upgrade(&format!("atomix2019.enabled={is_enabled}"))
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        assert!(Self::upgrade(false) || std::thread::panicking(), "cannot disable the controller");
    }
}

#[test]
fn program_of_2019_creates_uses_and_deletes_a_group() {
    let namespace = Namespace::exclusive("atomix-2019");
    let _controller = Controller::enable();
    let peers = "--output=jsonpath={.spec.ingress[2].from[0].namespaceSelector.matchLabels}";
    let peers = kubectl(&["--namespace=synod-system", "get", "networkpolicy/synod-operator", peers]);
    assert_eq!(peers, json!({"synod.dev/atomix-2019": "true"}).to_string());
    kubectl(&["label", "namespace", &namespace.name, "synod.dev/atomix-2019=true"]);
    let log = namespace.run_pod(
        "program",
        IMAGE,
        &["2019", "atomix-controller.synod-system:5679", &namespace.name],
    );
    assert!(log.contains(&format!(".{}.svc:", namespace.name)), "endpoints have no namespace: {log}");
    assert!(namespace.names("partitiongroups").is_empty(), "{log}");
}
