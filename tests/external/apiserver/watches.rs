//! Interrupted watches. The operator must notice all changes of the meantime, and write nothing else.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use futures::FutureExt as _;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;
use synod_harness::{check, eventually_blocking};
use tokio::time::{Instant, sleep};

use crate::control_plane::ControlPlane;
use crate::proxy::{Decision, Proxy, RecordedRequest};
use crate::restore::members;
use crate::simulation::Simulation;
use crate::test_cluster::TestCluster;

/// Number of resource kinds that the operator watches.
const KINDS: usize = 14;

/// Several primitives, so that lists have several pages.
const PRIMITIVES: [&str; 4] = ["a", "b", "c", "d"];

/// Changes objects so that the operator must react. `replicas` and `policy` must differ from the previous values.
fn make_changes(cluster: &TestCluster, replicas: u32, policy: &str) {
    cluster.plane.kubectl(&["delete", "service/sample-p0", "networkpolicy/sample-p0"]);
    cluster.patch_group(json!({"spec": {"replicas": replicas}}));
    let patch = Patch::Merge(json!({"spec": {"deletionPolicy": policy}}));
    for name in PRIMITIVES {
        let (api, parameters) = (cluster.primitives(), PatchParams::default());
        cluster.simulation.runtime.block_on(api.patch(name, &parameters, &patch)).unwrap();
    }
}

/// Whether the operator has reacted to all changes.
fn has_reacted(cluster: &TestCluster, replicas: usize, policy: &str) -> bool {
    let recreated = ["service/sample-p0", "networkpolicy/sample-p0"];
    let list = cluster.primitives();
    let primitives = cluster.simulation.runtime.block_on(list.list(&ListParams::default())).unwrap().items;
    let has_finalizer = |finalizers: &Option<Vec<String>>| finalizers.iter().flatten().next().is_some();
    recreated.iter().all(|what| cluster.plane.find(what).is_some())
        && primitives.iter().all(|it| has_finalizer(&it.metadata.finalizers) == (policy == "Delete"))
        && cluster.primitives_have_reason("Reconciled")
        && cluster.is_group_ready_with(replicas)
}

fn fail_watches(request: &RecordedRequest) -> Decision {
    if request.watches() {
        Decision::Fail(axum::http::StatusCode::SERVICE_UNAVAILABLE)
    } else {
        Decision::Forward
    }
}

fn watches_resume_with_the_changes_of_the_meantime(cluster: &TestCluster) {
    let cut = Instant::now();
    cluster.proxy.decide(fail_watches);
    cluster.proxy.cut_watches();
    make_changes(cluster, 5, "Delete");
    cluster.proxy.decide(|_| Decision::Forward);
    eventually_blocking("the operator has reacted to all changes", || has_reacted(cluster, 5, "Delete"));
    eventually_blocking("each watch resumes", || {
        let resumed = cluster.proxy.requests_since(cut, |request| request.watches() && request.succeeded());
        let paths: BTreeSet<_> = resumed.into_iter().map(|request| request.path).collect();
        check(paths, |paths| paths.len() == KINDS)
    });
    let listed = cluster.proxy.requests_since(cut, RecordedRequest::lists);
    assert!(
        listed.is_empty(),
        "watches must resume without a new list: {:#?}",
        listed.iter().map(RecordedRequest::summary).collect::<Vec<_>>()
    );
    cluster.assert_no_writes();
}

/// The resource versions of all watches have expired. The lists have many pages, with delays between them.
fn operator_lists_again_after_expired_watches(cluster: &TestCluster) {
    let cut = Instant::now();
    cluster.proxy.decide(fail_watches);
    cluster.proxy.cut_watches();
    make_changes(cluster, 3, "Retain");
    let expired = Mutex::new(BTreeSet::new());
    cluster.proxy.rule(move |request| {
        if request.watches() {
            let is_first = expired.lock().unwrap().insert(request.path);
            return futures::future::ready(if is_first { Decision::ExpireWatch } else { Decision::Forward })
                .boxed();
        }
        let is_next = request.query.contains("continue=");
        async move {
            if is_next {
                sleep(Duration::from_millis(100)).await;
            }
            Decision::ForwardWithQuery(request.query.replace("limit=500", "limit=1"))
        }
        .boxed()
    });
    let is_last_page = |request: &RecordedRequest| {
        request.query.contains("continue=") && request.path.ends_with("/primitives")
    };
    eventually_blocking("all kinds are listed", || {
        cluster.proxy.requests_since(cut, is_last_page).len() == PRIMITIVES.len() - 1
            && cluster.proxy.requests_since(cut, RecordedRequest::lists).len() == KINDS
    });
    eventually_blocking("all kinds are watched", || {
        let watched = cluster.proxy.requests_since(cut, |request| request.watches() && request.succeeded());
        // The first watch of each kind has expired.
        let counts =
            watched.iter().map(|it| (&it.path, watched.iter().filter(|other| other.path == it.path).count()));
        BTreeSet::from_iter(counts.filter(|(_, count)| *count >= 2).map(|(path, _)| path)).len() == KINDS
    });
    cluster.proxy.decide(|_| Decision::Forward);
    eventually_blocking("the operator has reacted to all changes", || has_reacted(cluster, 3, "Retain"));
    cluster.assert_no_writes();
}

#[test]
fn operator_reacts_to_changes_during_interrupted_watches_and_writes_nothing_else() {
    let cluster = TestCluster::start();
    cluster.create_group();
    for name in PRIMITIVES {
        cluster.create_primitive(name);
    }
    eventually_blocking("the group is ready", || cluster.is_group_ready_with(3));
    eventually_blocking("the primitives exist", || cluster.primitives_have_reason("Reconciled"));
    cluster.assert_no_writes();
    watches_resume_with_the_changes_of_the_meantime(&cluster);
    operator_lists_again_after_expired_watches(&cluster);
}

#[test]
fn bug_operator_replaces_watches_that_have_died_silently() {
    let cluster = TestCluster::start();
    eventually_blocking("all kinds are watched", || {
        let watched = cluster.proxy.traffic().into_iter().filter(|it| it.watches() && it.succeeded());
        BTreeSet::from_iter(watched.map(|it| it.path)).len() == KINDS
    });
    cluster.proxy.silence_watches();
    let silenced = Instant::now();
    cluster.create_group_with(json!({"replicas": 1}));
    cluster.wait_for("Ready", "Reconciled", "");
    println!("figure: ready {:.1?} after the connections died", silenced.elapsed());
}

#[test]
fn bug_operator_with_a_stale_cache_says_so_and_destroys_nothing() {
    const STALE: &str = r#"synod_operator_watch_stale{watched_namespace="",resource="networkpolicies"}"#;
    let cluster = TestCluster::start();
    cluster.create_group_with(json!({"replicas": 5, "storage": {"whenScaled": "Delete"}}));
    cluster.wait_until_healthy(5);
    let uids = || ["pods", "persistentvolumeclaims"].map(|kind| cluster.each(kind, "/metadata/uid"));
    let before = (uids(), members(&cluster));
    cluster.proxy.decide(|it| {
        if it.path.ends_with("/networkpolicies") { fail_watches(it) } else { Decision::Forward }
    });
    cluster.proxy.cut_watches();
    assert_eq!(cluster.wait_for_text("Degraded", "cannot watch networkpolicies").reason, "StaleCache");
    assert_eq!(cluster.operator.metrics()[STALE] as u8, 1);

    cluster.patch_group(json!({"spec": {"replicas": 3, "pod": {"logLevel": "Warn"}}}));
    cluster.wait_for("Degraded", "StaleCache", "failed to start watching");
    // The last write that follows from the new pod template.
    cluster.plane.wait("poddisruptionbudget/sample-p0", |budget| {
        budget["metadata"]["annotations"]["synod.dev/set-generation"] == "2"
    });
    cluster.assert_no_writes();
    assert_eq!((uids(), members(&cluster)), before);
    cluster.proxy.decide(|_| Decision::Forward);
    cluster.wait_until_healthy(3);
    assert_eq!(cluster.operator.metrics()[STALE] as u8, 0);
}

#[test]
fn bug_forbidden_namespace_holds_up_only_its_own_groups() {
    let plane = ControlPlane::from_pool();
    let simulation = Simulation::start(&plane.kubeconfig("admin"));
    let proxy = simulation.runtime.block_on(Proxy::start(&plane, "first"));
    proxy.decide(|request| match request.path.contains("/namespaces/other/") {
        true => Decision::Fail(axum::http::StatusCode::FORBIDDEN),
        false => Decision::Forward,
    });
    let arguments =
        ["--namespace=synod-system", "--controller-tls=none", "--watched-namespace=default,other"];
    let _operator = plane.start_operator_at(&proxy.kubeconfig, "first", &arguments);
    plane.kubectl(&["create", "namespace", "other"]);
    for namespace in ["default", "other"] {
        plane.apply(&format!(
            "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: a, namespace: {namespace}}}\n\
             spec: {{partitions: 1, replicas: 1, security: {{tls: {{type: PlainText}}}}}}"
        ));
    }
    let wait = |namespace| {
        plane.kubectl(&[
            "--namespace",
            namespace,
            "wait",
            "--for=condition=Ready",
            "partitiongroup/a",
            "--timeout=120s",
        ])
    };
    wait("default");
    proxy.decide(|_| Decision::Forward);
    wait("other");
}
