//! Runs the commands of the pages for production and upgrades, with Helm 3 and 4.

mod production;
mod upgrade;

use std::thread::panicking;

use crate::kubectl::Namespace;
use crate::terminal::Terminal;

/// The repository of the chart's image, and its tag.
const IMAGE: &str = "ghcr.io/synod-dev/synod";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The code blocks of a page in one language, except those inside lists.
fn blocks<'a, const COUNT: usize>(page: &'a str, language: &str) -> [&'a str; COUNT] {
    let start = format!("\n```{language}\n");
    let blocks: Vec<_> =
        page.split(start.as_str()).skip(1).map(|rest| rest.split_once("```").unwrap().0).collect();
    blocks.try_into().expect("the test must use every block of the page")
}

/// The definitions go first, because the finalizers of their objects need the operator.
const REMOVE: &str = "
kubectl delete --ignore-not-found -k crds
helm uninstall synod --namespace synod-system --ignore-not-found
kubectl delete namespace synod-system --ignore-not-found
kubectl create namespace synod-system
kubectl label namespace synod-system pod-security.kubernetes.io/enforce=restricted
";

/// A cluster without Synod and its groups. On drop, it gets the installation of the other tests again.
struct EmptyCluster<'a>(&'a Namespace, Terminal);

impl<'a> EmptyCluster<'a> {
    fn new(namespace: &'a Namespace) -> Self {
        let cluster = Self(namespace, Terminal::with_helm(namespace, "helm"));
        cluster.1.run(REMOVE);
        cluster
    }
}

impl Drop for EmptyCluster<'_> {
    fn drop(&mut self) {
        if panicking() {
            self.0.print_state();
        }
        let commands =
            format!("{REMOVE}helm install synod charts/synod --namespace synod-system --wait >/dev/null");
        assert!(self.1.succeeds(&commands) || panicking(), "cannot restore the installation");
    }
}
