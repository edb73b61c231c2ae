//! Two installations of Synod in one cluster.

use std::thread::panicking;

use serde_json::Value;

use crate::SINGLE;
use crate::helm::{CHART, helm, upgrade};
use crate::kubectl::{Namespace, apply, get, is_ready, kubectl, wait, wait_until};

const OPERATOR: &str = "deployment/synod-operator";
const LEASE: &str = "lease/synod-operator";

/// The namespace that the first installation manages while it is [`Narrowed`].
const OF_FIRST: &str = "e2e-separate-first";

/// A second installation, which runs in the namespace of the test and manages only that. It is uninstalled on drop.
struct Second<'a>(&'a Namespace);

impl<'a> Second<'a> {
    fn install(namespace: &'a Namespace) -> Self {
        let second = Self(namespace);
        let name = namespace.name.as_str();
        let values = format!("watchedNamespace={name},replicas=1,crds.install=false,userRoles.install=false");
        assert!(helm(&["install", "second", CHART, "--namespace", name, "--set", &values]), "cannot install");
        second
    }
}

impl Drop for Second<'_> {
    fn drop(&mut self) {
        if panicking() {
            println!("{}", self.0.try_kubectl(&["logs", OPERATOR, "--tail=50"], None).1);
        }
        let is_uninstalled = helm(&["uninstall", "second", "--namespace", &self.0.name]);
        // The operator might lose its permissions before it releases the lease, which would delay the first installation.
        let (is_deleted, _) = self.0.try_kubectl(&["delete", LEASE, "--ignore-not-found"], None);
        assert!((is_uninstalled && is_deleted) || panicking(), "cannot uninstall the second installation");
    }
}

/// Restricts the first installation to the namespace [`OF_FIRST`]. On drop, it manages all namespaces again.
struct Narrowed;

impl Narrowed {
    fn new() -> Self {
        kubectl(&["delete", "namespace", OF_FIRST, "--ignore-not-found"]);
        kubectl(&["create", "namespace", OF_FIRST]);
        let narrowed = Self;
        assert!(upgrade(&format!("watchedNamespace={OF_FIRST}")), "cannot restrict the first installation");
        narrowed
    }
}

impl Drop for Narrowed {
    fn drop(&mut self) {
        assert!(upgrade("watchedNamespace=") || panicking(), "cannot restore the first installation");
        kubectl(&["delete", "namespace", OF_FIRST, "--ignore-not-found", "--wait=false"]);
    }
}

/// Waits until the first installation is active for a namespace, or for all namespaces if the name is empty.
fn wait_until_first_manages(watched: &str) {
    wait_until("the lease of the first installation", || {
        let lease = get("synod-system", LEASE);
        let is_held = lease["spec"]["holderIdentity"].as_str().is_some_and(|holder| !holder.is_empty());
        let manages = lease["metadata"]["annotations"]["synod.dev/watched-namespace"] == watched;
        if is_held && manages { Ok(()) } else { Err(lease.to_string()) }
    });
}

/// The namespace of the installation that manages the group in a namespace. From other namespaces, only its operators can
/// reach the admin port.
fn manager(namespace: &str) -> Value {
    let policy = get(namespace, "networkpolicy/single-p0");
    let rules = policy["spec"]["ingress"].as_array().unwrap();
    let admin = rules.iter().find(|rule| rule["ports"][0]["port"] == "admin").unwrap();
    let selectors = admin["from"].as_array().unwrap().iter().filter_map(|peer| peer.get("namespaceSelector"));
    let [only] = selectors.collect::<Vec<_>>()[..] else { panic!("{admin}") };
    only["matchLabels"]["kubernetes.io/metadata.name"].clone()
}

#[test]
fn second_installation_is_rejected_if_the_namespaces_overlap() {
    let namespace = Namespace::new("overlap");
    wait_until_first_manages("");
    let _second = Second::install(&namespace);
    let wait_for_rejections = |count: usize| {
        let message =
            "another installation of Synod manages the same groups: uninstall one, or set watchedNamespace";
        wait_until("the conflict in the log", || {
            let (_, log) = namespace.try_kubectl(&["logs", OPERATOR], None);
            let found = log.lines().filter(|line| line.contains(message) && line.contains("synod-system"));
            if found.count() >= count { Ok(()) } else { Err(log) }
        });
    };
    wait_for_rejections(1);
    namespace.apply(SINGLE);
    namespace.wait_ready("single");
    // Checks are about 5 seconds apart, so the readiness probe has run several times after the third.
    wait_for_rejections(3);
    let status = &namespace.get(OPERATOR)["status"];
    assert!(status["readyReplicas"].is_null(), "the second operator must not be ready: {status}");
    assert!(namespace.names("leases").is_empty(), "the second operator must never become active");
    assert_eq!(manager(&namespace.name), "synod-system");
}

#[test]
fn installations_with_separate_namespaces_manage_their_own_groups() {
    let namespace = Namespace::exclusive("separate");
    let _narrowed = Narrowed::new();
    wait_until_first_manages(OF_FIRST);
    let _second = Second::install(&namespace);
    namespace.apply(SINGLE);
    namespace.wait(OPERATOR, |operator| operator["status"]["readyReplicas"] == 1);
    apply(&SINGLE.replace("{name: single}", &format!("{{name: single, namespace: {OF_FIRST}}}")));
    namespace.wait_ready("single");
    wait(OF_FIRST, "partitiongroup/single", is_ready);
    assert_eq!(manager(&namespace.name), namespace.name.as_str());
    assert_eq!(manager(OF_FIRST), "synod-system");
}
