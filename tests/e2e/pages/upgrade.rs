//! `docs/upgrade.md`: from the last release to this version, back, and then to a next one with other definitions.

use std::collections::BTreeSet;

use serde_json::Value;

use super::production::Store;
use super::{EmptyCluster, IMAGE, VERSION, blocks};
use crate::history::History;
use crate::kubectl::{Namespace, condition, items};
use crate::shortage::{ClusterObjects, storage_class};
use crate::terminal::Terminal;
use crate::workload::{fill, filled_keys, under_load};
use crate::{SMALL, local};

const PAGE: &str = include_str!("../../../docs/upgrade.md");
const GROUP: &str = "partitiongroup/sample";
const KEYS: usize = 10;

/// The tag of the release's image, and the feature levels of the release and of this version. If the levels are equal, the
/// commands that hold and raise the level run without an effect.
const RELEASED: &str = "released";
const OLD_LEVEL: u32 = 5;
const NEW_LEVEL: u32 = 6;

/// Gives the cluster the image of the release. Returns the directory with its program, its chart and its production page.
fn load_release(namespace: &Namespace) -> String {
    let release = local::script("tests/e2e/pages/release", &[]);
    local::script("tests/e2e/cluster/image", &[&format!("{IMAGE}:{RELEASED}"), &format!("{release}/synod")]);
    // The webhook would rename the images that these tests compare.
    namespace.kubectl(&["label", "namespace", &namespace.name, "admission=none", "--overwrite"]);
    release
}

/// Installs the release with its own chart, and creates a group with data and these further lines in its spec.
fn install_release(namespace: &Namespace, terminal: &Terminal, spec: &str) {
    let release = load_release(namespace);
    terminal.run(&format!(
        "helm install synod '{release}/charts/synod' --namespace synod-system --set image.tag={RELEASED} --wait >/dev/null"
    ));
    namespace.apply(&(SMALL.replace("small", "sample") + spec));
    namespace.wait_ready("sample");
    assert_ne!(namespace.get(GROUP)["status"]["version"], VERSION, "this is not the release");
    fill(namespace, KEYS);
}

fn assert_runs(namespace: &Namespace, tag: &str, level: u32) {
    let image = format!("{IMAGE}:{tag}");
    let runs =
        |pod: &&Value| pod["spec"]["containers"][0]["image"] == image && condition(pod, "Ready").0 == "True";
    namespace.wait("pods", |pods| items(&pods["items"]).iter().filter(runs).count() == 3);
    namespace.wait_ready("sample");
    assert_eq!(namespace.get(GROUP)["status"]["featureLevel"], level);
    assert_eq!(filled_keys(namespace), KEYS);
}

/// Runs the commands of an upgrade with a chart whose definition has another description.
fn upgrade_definition(namespace: &Namespace, terminal: &Terminal, commands: &str, mark: &str) {
    terminal.run(&format!(
        "sed -i 's/Observed state of the group/& {mark}/' charts/synod/charts/crds/files/partitiongroups.yaml"
    ));
    terminal.run(&format!("TAG={VERSION}\n{commands}"));
    let definition = namespace.get("customresourcedefinition/partitiongroups.synod.dev");
    assert!(definition["spec"].to_string().contains(mark), "the definition lacks \"{mark}\"");
    assert_eq!(definition["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");
}

fn run_twice(helm: &str) {
    local::cluster();
    let [with_helm_3, with_helm_4, wait, definitions, hold, raise, pin, unpin] = blocks(PAGE, "sh");
    let upgrade = if helm == "helm4" { with_helm_4 } else { with_helm_3 };
    let namespace = Namespace::exclusive(&format!("upgrade-{helm}"));
    let (terminal, _cluster) = (Terminal::with_helm(&namespace, helm), EmptyCluster::new(&namespace));
    install_release(&namespace, &terminal, "");

    under_load(&namespace, "upgrading from the release", || {
        // From here on, kubectl is another owner of the definitions.
        terminal.run(&format!("TAG={VERSION}\n{hold}{definitions}{upgrade}"));
        let _history = History::record(&namespace, "sample");
        terminal.run(wait);
        assert_runs(&namespace, VERSION, OLD_LEVEL);
    });
    terminal.run(&format!("IMAGE={IMAGE} TAG={RELEASED}\n{pin}{upgrade}{unpin}"));
    assert_runs(&namespace, RELEASED, OLD_LEVEL);

    upgrade_definition(&namespace, &terminal, &[hold, upgrade, wait].concat(), "in the second release");
    assert_runs(&namespace, VERSION, OLD_LEVEL);
    under_load(&namespace, "raising the feature level", || terminal.run(raise));
    assert_runs(&namespace, VERSION, NEW_LEVEL);

    // Users of Helm 3 change to Helm 4 at some time.
    let terminal = Terminal::with_helm(&namespace, "helm4");
    upgrade_definition(
        &namespace,
        &terminal,
        &[definitions, with_helm_4, wait].concat(),
        "in the third release",
    );
}

#[test]
#[ignore = "needs the local cluster"]
fn commands_upgrade_the_release_and_roll_back_with_helm_3() {
    run_twice("helm");
}

#[test]
#[ignore = "needs the local cluster"]
fn commands_upgrade_the_release_and_roll_back_with_helm_4() {
    run_twice("helm4");
}

#[test]
#[ignore = "needs the local cluster"]
fn production_group_of_the_release_is_upgraded_under_load_without_a_failed_call() {
    const GROUP: &str = "partitiongroup/coordination";
    local::cluster();
    let [upgrade, _, wait, ..] = blocks::<8>(PAGE, "sh");
    let namespace = Namespace::exclusive("upgrade-production");
    let store = Store::start();
    let _class = ClusterObjects::apply(&namespace, &[storage_class("ssd", "cluster/local-storage")]);
    let _cluster = EmptyCluster::new(&namespace);

    let (release, earlier) = (load_release(&namespace), Terminal::with_helm(&namespace, "helm"));
    earlier.run(&format!(
        "rm -r charts crds; cp -R '{release}/charts' .; for name in synod kubectl-synod; do ln -sf '{release}/synod' bin/$name; done"
    ));
    let page = std::fs::read_to_string(format!("{release}/docs/production.md")).unwrap();
    earlier.run(&store.prepare(&earlier, &namespace, &page, RELEASED));
    assert_ne!(namespace.get(GROUP)["status"]["version"], VERSION, "this is not the release");
    fill(&namespace, KEYS);

    let terminal = Terminal::with_helm(&namespace, "helm");
    under_load(&namespace, "upgrading the production group", || {
        terminal.run(&format!("TAG={VERSION}\n{upgrade}"));
        // Only now, because a new definition ends the watches of its resource.
        let history = History::record(&namespace, "coordination");
        terminal.run(&wait.replace("partitiongroup/sample", GROUP));
        let is_warned = |group: &Value| condition(group, "UpgradeWarning").2.contains("synod.dev/metrics");
        assert!(history.states().iter().any(is_warned), "the status never named the metrics");
    });
    namespace.wait(GROUP, |group| {
        let status = |type_| condition(group, type_).0;
        ["Ready", "BackedUp", "AccessControlled", "Degraded", "UpgradeWarning"].map(status)
            == ["True", "True", "True", "False", ""]
    });
    assert_eq!(filled_keys(&namespace), KEYS);
    let hosts = ["get", "pods", "--selector=synod.dev/group", "--output=jsonpath={.items[*].spec.nodeName}"];
    assert_eq!(BTreeSet::from_iter(namespace.kubectl(&hosts).split(' ')).len(), 3);
}

#[test]
#[ignore = "needs the local cluster"]
fn upgrade_waits_until_a_program_with_a_token_can_keep_its_keyspace_with_etcd_auth() {
    local::cluster();
    let [upgrade, _, wait, ..] = blocks::<8>(PAGE, "sh");
    let namespace = Namespace::exclusive("upgrade-auth");
    let terminal = Terminal::with_helm(&namespace, "helm");
    let _cluster = EmptyCluster::new(&namespace);
    install_release(&namespace, &terminal, "  etcd: {access: Open, plainText: true}\n");
    let address = namespace.kubectl(&["get", "pod/sample-p0-0", "--output=jsonpath={.status.podIP}"]);
    let etcdctl = format!(
        "'{}' --endpoints {address}:2379 --command-timeout 60s",
        local::tool("etcd").with_file_name("etcdctl").display()
    );
    terminal.run(&format!(
        "{etcdctl} put key value; {etcdctl} user add root:secret; {etcdctl} user grant-role root root; {etcdctl} auth enable"
    ));
    let image = format!("{IMAGE}:{RELEASED}");
    let read =
        |pod: &str| namespace.run_pod(pod, &image, &["keyspace", "get", "etcd", "key", "--timeout=60s"]);

    terminal.run(&format!("TAG={VERSION}\n{upgrade}"));
    namespace.wait(GROUP, |group| condition(group, "UpgradeWarning").2.contains("has etcd's Auth"));
    let (_, reason, message) = condition(&namespace.get(GROUP), "UpgradeWarning");
    assert_eq!(reason, "UpgradeHeld", "{message}");
    let set = namespace.get("statefulset/sample-p0");
    assert_eq!(set["spec"]["template"]["spec"]["containers"][0]["image"], image);
    assert_eq!(read("before").trim(), "value");

    terminal.run(&format!(
        "kubectl create role etcd --verb=get --resource=partitiongroups.synod.dev/etcd --resource-name=sample
         kubectl create rolebinding etcd --role=etcd --group=system:serviceaccounts:{}
         {}
         {wait}",
        namespace.name,
        message.split('`').nth(1).expect(&message)
    ));
    assert_eq!(read("after").trim(), "value");
    namespace.start_pod("writer", &image, &["keyspace", "put", "etcd", "key", "other", "--timeout=60s"]);
    let (has_written, log) = namespace.try_finish_pod("writer");
    assert!(!has_written && log.contains("verb update for partitiongroups.synod.dev/etcd"), "{log}");
}

#[test]
#[ignore = "needs the local cluster"]
fn upgrade_of_only_the_operator_restarts_no_pod_with_a_pinned_image() {
    local::cluster();
    let [upgrade, _, _, definitions, _, _, pin, _] = blocks(PAGE, "sh");
    let namespace = Namespace::exclusive("upgrade-pinned");
    let (terminal, _cluster) = (Terminal::with_helm(&namespace, "helm"), EmptyCluster::new(&namespace));
    install_release(&namespace, &terminal, "");
    terminal.run(&format!("IMAGE={IMAGE} TAG={RELEASED}\n{pin}"));
    assert_runs(&namespace, RELEASED, OLD_LEVEL);
    let pods = || {
        namespace.kubectl(&[
            "get",
            "pods",
            "--selector=synod.dev/group",
            "--output=jsonpath={.items[*].metadata.uid}",
        ])
    };
    let before = pods();

    terminal.run(&format!("TAG={VERSION}\n{definitions}{upgrade}"));
    // Only the new operator puts this change into effect.
    namespace.patch(GROUP, &serde_json::json!({"spec": {"disruptionBudgets": false}}));
    namespace.wait("poddisruptionbudgets", |budgets| items(&budgets["items"]).is_empty());
    assert_runs(&namespace, RELEASED, OLD_LEVEL);
    assert_eq!(pods(), before);
}
