//! The shared certificate of the controller service, with the RBAC rules of the chart.

use synod_client::Credentials;
use synod_client::controller::{Controller, ControllerCa};
use synod_harness::{eventually, eventually_blocking};

use crate::control_plane::{ControlPlane, Operator};

const SECRETS: [&str; 2] = ["secret/synod-controller-authority", "secret/synod-controller-tls"];
const CONFIG_MAP: &str = "configmap/synod-controller-ca";

/// Whether RBAC allows a user to do something in the namespace of the operators.
fn can(plane: &ControlPlane, user: &str, what: &[&str]) -> bool {
    let user = format!("--as={user}");
    let prefix = ["--namespace=synod-system", &user, "--as-group=system:serviceaccounts", "auth", "can-i"];
    let output = plane.run(&[&prefix[..], what].concat(), None);
    String::from_utf8_lossy(&output.stdout).trim() == "yes"
}

#[test]
fn rbac_lets_every_account_read_the_ca_and_only_operators_write_it() {
    let plane = ControlPlane::from_pool();
    let account = "system:serviceaccount:shop:till";
    assert!(can(&plane, account, &["get", CONFIG_MAP]));
    for verb in ["list", "watch", "update", "patch", "delete"] {
        assert!(!can(&plane, account, &[verb, CONFIG_MAP]), "{verb}");
    }
    for other in ["configmap/other", SECRETS[0], SECRETS[1]] {
        assert!(!can(&plane, account, &["get", other]), "{other}");
    }
    // The remaining permissions if the operator watches only one other namespace.
    plane.kubectl(&["delete", "clusterrolebinding", "synod-operator"]);
    let operator = "system:serviceaccount:synod-system:synod-operator";
    for object in [SECRETS[0], SECRETS[1], CONFIG_MAP] {
        let (kind, _) = object.split_once('/').unwrap();
        assert!(can(&plane, operator, &["create", kind]), "{kind}");
        for verb in ["get", "update"] {
            assert!(can(&plane, operator, &[verb, object]), "{verb} {object}");
            assert!(!can(&plane, operator, &[verb, &format!("{kind}/other")]), "{verb} {kind}");
        }
        for verb in ["list", "watch", "patch", "delete"] {
            assert!(!can(&plane, operator, &[verb, object]), "{verb} {object}");
        }
    }
}

/// A client in a pod.
fn client(plane: &ControlPlane, operator: &Operator) -> Controller {
    let api_server = plane.api_server(&plane.kubectl(&["create", "token", "till"]));
    let token = plane.kubectl(&["create", "token", "till", "--audience=synod.dev"]);
    let ca = ControllerCa::Published { api_server, namespace: "synod-system".to_owned() };
    Controller::with_ca(ca, &operator.controller, Credentials::Token(token)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_accept_the_shared_certificate_after_it_was_recreated() {
    let plane = ControlPlane::from_pool();
    plane.kubectl(&["create", "serviceaccount", "till"]);
    let right = ["rolebinding", "till", "--clusterrole=synod-client", "--serviceaccount=default:till"];
    plane.kubectl(&[&["create"], &right[..]].concat());
    let shared = || {
        [SECRETS[0], SECRETS[1], CONFIG_MAP].map(|object| {
            let (namespace, format) =
                ("--namespace=synod-system", "--output=jsonpath={.metadata.uid}{.data}");
            let output = plane.run(&["get", namespace, object, format], None);
            output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
        })
    };
    let is_complete = || shared().iter().all(Option::is_some);
    let operators = [plane.start_operator("first"), plane.start_operator("second")];
    let clients = operators.each_ref().map(|operator| client(&plane, operator));
    for client in &clients {
        eventually("the first certificate is accepted", async || client.groups("default").await).await;
    }
    let before = shared();

    let all = [SECRETS[0], SECRETS[1], CONFIG_MAP];
    plane.kubectl(&[&["--namespace=synod-system", "delete"], &all[..]].concat());
    eventually_blocking("all objects are recreated", is_complete);
    let after = shared();
    assert!(before.iter().zip(&after).all(|(before, after)| before != after), "{after:?}");
    // Existing connections continue, and new ones get another certificate.
    let new_clients = operators.each_ref().map(|operator| client(&plane, operator));
    for client in clients.iter().chain(&new_clients) {
        eventually("the new certificate is accepted", async || client.groups("default").await).await;
    }
    let (_, forbidden) = plane.counts();
    assert!(forbidden < 0.5, "an operator or client lacks permissions: {}", plane.log());
}
