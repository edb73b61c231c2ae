//! Metrics and health over HTTP.

use std::collections::BTreeSet;
use synod_proto::queue::v1::PushRequest;
use synod_proto::queue::v1::queue_client::QueueClient;

use synod_harness::http::{self, Response};
use synod_proto::admin::v1::{AddLearnerRequest, DiscardRequest, Role};

use super::*;

/// Documented metric families. On the page, counters and histograms have suffixes.
const NAMES: [&str; 80] = [
    "synod_application_rejections",
    "synod_application_request_bytes",
    "synod_application_requests",
    "synod_application_stored_bytes",
    "synod_application_waiting_seconds",
    "synod_backlog_messages",
    "synod_dead_letters",
    "synod_delayed_messages",
    "synod_delivery_outcomes",
    "synod_finished_jobs",
    "synod_node_audit_lines_dropped",
    "synod_node_authentication_failures",
    "synod_node_build",
    "synod_node_certificate_expiry_timestamp_seconds",
    "synod_node_connections",
    "synod_node_connections_displaced",
    "synod_node_etcd_port_missing",
    "synod_node_handshake_failures",
    "synod_node_log_lines_dropped",
    "synod_node_peer_connection_failures",
    "synod_node_peer_connections",
    "synod_node_peer_messages_dropped",
    "synod_node_rejected_incomplete_requests",
    "synod_node_resident_memory_bytes",
    "synod_node_revocations",
    "synod_node_tls_files_invalid",
    "synod_oldest_ready_message_age_seconds",
    "synod_queue_paused",
    "synod_replica_application_limit_bytes",
    "synod_replica_applied_index",
    "synod_replica_applied_log_index",
    "synod_replica_backlog_messages",
    "synod_replica_clients",
    "synod_replica_commit_seconds",
    "synod_replica_damaged_pieces",
    "synod_replica_dead_letters",
    "synod_replica_disk_available_bytes",
    "synod_replica_disk_bytes",
    "synod_replica_election_quorum",
    "synod_replica_errors",
    "synod_replica_event_bytes",
    "synod_replica_events",
    "synod_replica_failed",
    "synod_replica_has_leader",
    "synod_replica_keys",
    "synod_replica_leader",
    "synod_replica_log_bytes",
    "synod_replica_log_sync_seconds",
    "synod_replica_lost_pieces",
    "synod_replica_member_ready",
    "synod_replica_message_bytes",
    "synod_replica_message_limit_bytes",
    "synod_replica_object_bytes",
    "synod_replica_object_limit_bytes",
    "synod_replica_omitted_backlogs",
    "synod_replica_overloaded",
    "synod_replica_queue_length",
    "synod_replica_request_bytes",
    "synod_replica_requests",
    "synod_replica_sessions",
    "synod_replica_shared_state_bytes",
    "synod_replica_shared_state_limit_bytes",
    "synod_replica_snapshot_seconds",
    "synod_replica_snapshots_failed",
    "synod_replica_state_bytes",
    "synod_replica_state_limit_bytes",
    "synod_replica_states_differ",
    "synod_replica_step_seconds",
    "synod_replica_store_writes",
    "synod_replica_swapping",
    "synod_replica_term",
    "synod_replica_unfit",
    "synod_replica_volume_limit_bytes",
    "synod_replica_volume_reserve_bytes",
    "synod_replica_volume_used_bytes",
    "synod_replica_watches",
    "synod_retrying_messages",
    "synod_running_messages",
    "synod_suspect_messages",
    "synod_unacknowledged_messages",
];

/// Requests a page from a node's metrics port, like a scraper.
pub(super) async fn get(node: &Node, path: &str) -> Response {
    http::get(node.metrics_address().unwrap(), path).await.unwrap()
}

/// The current value of the series with this prefix.
pub(super) async fn metric(node: &Node, start: &str) -> i64 {
    value(&get(node, "/metrics").await.body, start) as i64
}

/// Waits until the page of the metrics meets a condition.
pub(super) async fn page_where(node: &Node, condition: impl Fn(&str) -> bool) -> String {
    eventually("the metrics match", async || check(get(node, "/metrics").await.body, |page| condition(page)))
        .await
}

/// Whether the replica has measured its volume.
fn has_disk(page: &str) -> bool {
    page.contains("synod_replica_disk_bytes{")
}

/// The value of the first line with this prefix.
fn value(page: &str, start: &str) -> f64 {
    let line = page.lines().find(|line| line.starts_with(start));
    let line = line.unwrap_or_else(|| panic!("no line starts with {start}:\n{page}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test]
async fn metrics_page_is_valid_and_contains_documented_metrics() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let mut client = cluster.counter(leader).await;
    for _ in 0..10 {
        increment(&mut client, "hits").await.unwrap();
    }
    let missing = PrimitiveReference { existing: true, ..named("missing").unwrap() };
    client.get(GetRequest { primitive: Some(missing) }).await.unwrap_err();
    let request = synod_proto::admin::v1::SnapshotRequest { group: GROUP.into(), partition: 0 };
    cluster.admin(leader).await.snapshot(request).await.unwrap();
    let push = PushRequest { primitive: named("a\"}\\"), values: vec!["job".into()], ..Default::default() };
    QueueClient::new(cluster.channel(leader).await).push(push).await.unwrap();
    let of_queue = r#"application="default",kind="queue",name="a\"}\\",consumer=""} 1"#;
    accounts::finish_jobs(cluster.channel(leader).await, "done", 1).await;
    let has_accounts = |page: &str| {
        page.contains("synod_finished_jobs_total{") && page.contains("synod_application_stored_bytes{")
    };
    page_where(&cluster.nodes[&leader], |page| {
        page.contains(of_queue) && has_disk(page) && has_accounts(page)
    })
    .await;
    let answer = get(&cluster.nodes[&leader], "/metrics").await;
    assert_eq!(answer.status, 200);
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    assert_eq!(answer.headers["content-type"], kind);
    assert!(answer.body.ends_with("# EOF\n"));

    let page = answer.body;
    let mut names = BTreeSet::new();
    for line in page.lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            names.insert(family.split(' ').next().unwrap());
        } else if !line.starts_with('#') {
            let (series, value) = line.rsplit_once(' ').unwrap();
            value.parse::<f64>().unwrap();
            assert!(names.iter().any(|name| series.starts_with(name)), "{series} belongs to no family");
        }
    }
    assert_eq!(names.into_iter().collect::<Vec<_>>(), NAMES);

    // A link to the file of the chart, which `cargo package` copies into the crate.
    let dashboard = include_str!("dashboard.json");
    let words = dashboard.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    // This group has no backup.
    let sample = crate::telemetry::metrics::sample_metrics();
    for asked in words.filter(|word| word.starts_with("synod_") && !word.starts_with("synod_operator_")) {
        let is_shown = |line: &str| line.strip_prefix(asked).is_some_and(|rest| rest.starts_with(['{', ' ']));
        let page = if asked.starts_with("synod_backup_") { &sample } else { &page };
        assert!(page.lines().any(is_shown), "the dashboard uses {asked}, which does not exist");
    }

    let of = |name: &str| value(&page, &format!("{name}{{group=\"default/sample\",partition=\"0\""));
    assert_eq!(of("synod_replica_leader"), 1.0);
    assert_eq!(of("synod_replica_failed"), 0.0);
    assert!(of("synod_replica_requests_total") >= 10.0);
    assert!(of("synod_replica_request_bytes_total") > of("synod_replica_requests_total"));
    assert!(of("synod_replica_applied_index") >= 11.0);
    assert!(of("synod_replica_commit_seconds_count") >= 10.0);
    assert!(of("synod_replica_log_sync_seconds_count") >= 10.0);
    assert!(of("synod_replica_log_bytes") > 0.0);
    assert!(of("synod_replica_errors_total") >= 1.0);
    assert_eq!(of("synod_replica_snapshot_seconds_count"), 1.0);
    assert_eq!(value(&page, "synod_node_peer_connections "), 2.0);
    assert!(value(&page, "synod_node_resident_memory_bytes ") > 1e6);
}

#[tokio::test]
async fn leader_reports_its_members_until_it_loses_the_quorum() {
    let mut cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let ready = |page: &str, value: char| {
        let members = page.lines().filter(|line| line.starts_with("synod_replica_member_ready{"));
        members.filter(|line| line.ends_with(value)).count()
    };
    let page = page_where(&cluster.nodes[&leader], |page| ready(page, '1') == 3 && has_disk(page)).await;
    assert_eq!(value(&page, "synod_replica_election_quorum{"), 2.0);
    let available = value(&page, "synod_replica_disk_available_bytes{");
    assert!(0.0 < available && available <= value(&page, "synod_replica_disk_bytes{"));

    drop(cluster.nodes.remove(&((leader + 1) % 3)));
    page_where(&cluster.nodes[&leader], |page| (ready(page, '1'), ready(page, '0')) == (2, 1)).await;
    drop(cluster.nodes.remove(&((leader + 2) % 3)));
    page_where(&cluster.nodes[&leader], |page| {
        let is_of_leader =
            page.contains("synod_replica_member_ready") || page.contains("synod_replica_backlog");
        value(page, "synod_replica_has_leader{") == 0.0 && !is_of_leader
    })
    .await;
}

#[tokio::test]
async fn readiness_requires_a_leader_for_every_replica() {
    let mut cluster = Cluster::new(3).await;
    assert_eq!(get(&cluster.nodes[&0], "/readyz").await.body, "the node hosts no replica\n");
    cluster.prepare(0, 0).await;
    let waits = get(&cluster.nodes[&0], "/readyz").await;
    assert_eq!(
        (waits.status, waits.body.as_str()),
        (503, "replica default/sample/0 is waiting to be bootstrapped or to join\n")
    );
    cluster.bootstrap(0).await;
    cluster.leader().await;
    until_readiness_is(&cluster.nodes[&0], "ok\n").await;
    for number in [1, 2] {
        drop(cluster.nodes.remove(&number));
    }
    until_readiness_is(&cluster.nodes[&0], "replica default/sample/0 has no leader\n").await;
    // Not ready, but live.
    assert_eq!(get(&cluster.nodes[&0], "/livez").await.body, "ok\n");
    assert_eq!(get(&cluster.nodes[&0], "/nothing").await.status, 404);
}

/// Waits until a node reports this readiness.
async fn until_readiness_is(node: &Node, expected: &str) {
    let ready = async || check(get(node, "/readyz").await, |answer| answer.body == expected);
    assert_eq!(eventually(expected, ready).await.status == 200, expected == "ok\n");
}

#[tokio::test]
async fn learner_is_not_ready_until_it_is_promoted() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    let node = (leader + 1) % 3;
    let (group, partition) = (GROUP.to_owned(), 0);
    let member_id = cluster.replica(node).await.member_id;
    let mut admin = cluster.admin(leader).await;
    remove_member(&mut admin, member_id).await;
    let discard = DiscardRequest { group: group.clone(), partition, member_id };
    cluster.admin(node).await.discard(discard).await.unwrap();
    let member = cluster.prepare(node, 0).await;
    let member_id = member.id;
    let learner = AddLearnerRequest { group, partition, member: Some(member) };
    admin.add_learner(learner).await.unwrap();
    let is_learner = |replica: &Replica| replica.role == Role::Learner as i32 && replica.leader != 0;
    cluster.until(node, "learner with a leader", is_learner).await;
    until_readiness_is(&cluster.nodes[&node], "replica default/sample/0 is not a voter yet\n").await;

    promote_learner(&mut admin, member_id).await;
    until_readiness_is(&cluster.nodes[&node], "ok\n").await;
}

#[test]
fn node_is_live_but_not_ready_while_it_loads_its_data() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async {
        // Data is loaded by a blocking task. The only thread for these is busy until `resume` is dropped.
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        let busy = tokio::task::spawn_blocking(move || resumed.recv());
        let cluster = Cluster::default();
        let reserved = synod_harness::ports::hold(cluster.address);
        let metrics = reserved.local_addr().unwrap();
        let config = Config { metrics_listen: Some(metrics), ..cluster.config(0) };
        let starting = tokio::spawn(Node::start(config));
        let live =
            eventually("the node answers while it loads data", async || http::get(metrics, "/livez").await)
                .await;
        let ready = http::get(metrics, "/readyz").await.unwrap();
        assert!(!starting.is_finished());
        drop(resume);
        assert!(busy.await.unwrap().is_err());
        starting.await.unwrap().unwrap().stop().await;
        assert_eq!((live.status, live.body.as_str()), (200, "ok\n"));
        assert_eq!((ready.status, ready.body.as_str()), (503, "the node is loading its data\n"));
    });
}

/// The test blocks the only thread of the runtime, as a slow entry does.
#[tokio::test]
async fn bug_node_is_live_while_its_thread_is_busy() {
    let cluster = Cluster::new(1).await;
    let answer = http::get_blocking(cluster.nodes[&0].metrics_address().unwrap(), "/livez").unwrap();
    assert_eq!(answer.status, 200, "{answer:?}");
}
