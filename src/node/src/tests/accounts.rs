//! The accounts of applications.

use synod_proto::map::v1 as map;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::queue::v1::{AcknowledgeRequest, PushRequest, ReceiveRequest};

use super::*;

/// Pushes jobs to a queue, and acknowledges each of them twice.
pub(super) async fn finish_jobs(channel: Channel, name: &str, count: u64) {
    let mut queues = QueueClient::new(channel);
    let values = vec!["job".into(); count as usize];
    queues.push(PushRequest { primitive: named(name), values, ..Default::default() }).await.unwrap();
    let receive = ReceiveRequest {
        primitive: named(name),
        request_id: "r".into(),
        count,
        visibility_ms: 3_600_000,
        ..Default::default()
    };
    let messages = queues.receive(receive).await.unwrap().into_inner().messages;
    let receipts = messages.iter().map(|it| it.receipt).collect();
    let request = AcknowledgeRequest { primitive: named(name), receipts };
    for _ in 0..2 {
        queues.acknowledge(request.clone()).await.unwrap();
    }
}

#[tokio::test]
async fn bug_metrics_have_the_requests_and_bytes_of_each_application_and_the_jobs_of_each_queue() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut maps = MapClient::new(cluster.channel(0).await);
    let primitive = Some(PrimitiveReference { application: "blog".into(), ..named("pages").unwrap() });
    let value = vec![0; 100_000].into();
    let put =
        map::PutRequest { primitive: primitive.clone(), key: "home".into(), value, ..Default::default() };
    maps.put(put).await.unwrap();
    for _ in 0..50 {
        maps.get(map::GetRequest { primitive: primitive.clone(), key: "home".into(), ..Default::default() })
            .await
            .unwrap();
    }
    finish_jobs(cluster.channel(0).await, "mail", 7).await;

    http::page_where(&cluster.nodes[&0], |page| {
        let value = |name: &str, labels: &str| {
            let start = format!("synod_{name}{{group=\"{GROUP}\",partition=\"0\",application={labels}}} ");
            page.lines().find_map(|line| line.strip_prefix(&start)?.parse::<f64>().ok()).unwrap_or(-1.0)
        };
        (51.0..55.0).contains(&value("application_requests_total", r#""blog""#))
            && value("application_waiting_seconds_total", r#""blog""#) > 0.0
            && (100_000.0..101_000.0).contains(&value("application_stored_bytes", r#""blog""#))
            && value("finished_jobs_total", r#""default",name="mail""#) == 7.0
    })
    .await;
}

/// Other systems have only one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn forwarded_calls_count_for_the_address_of_their_caller() {
    use synod_proto::admin::v1::TopRequest;
    use synod_proto::admin::v1::load_client::LoadClient;
    let cluster = Cluster::of_partitions(3, 1).await;
    eventually("the leader knows the callers", async || {
        let leader = cluster.leader().await;
        for host in [2, 3] {
            let follower = endpoint(cluster.nodes[&((leader + 1) % 3)].client_address());
            let channel = follower.local_address(Some([127, 0, 0, host].into())).connect_lazy();
            increment(&mut CounterClient::new(channel), "hits").await.unwrap();
        }
        let top = LoadClient::new(cluster.channel(leader).await).top(TopRequest::default()).await.unwrap();
        let mut clients =
            Vec::from_iter(top.into_inner().clients.into_iter().map(|it| it.program + &it.address));
        clients.sort();
        check(clients, |clients| *clients == ["127.0.0.2", "127.0.0.3"])
    })
    .await;
}

#[tokio::test]
async fn bug_client_without_a_certificate_cannot_pass_for_a_node() {
    use synod_proto::admin::v1::TopRequest;
    use synod_proto::admin::v1::load_client::LoadClient;
    use synod_proto::session::v1::session_client::SessionClient;
    use synod_proto::session::v1::{ClientFrame, Hello};
    let cluster = Cluster::default().with_tls(WHOLE_GROUP);
    let cluster = cluster.with_config(|config| config.client_access = crate::ClientAccess::Open);
    let cluster = cluster.started(1).await.bootstrapped(1).await;
    let anonymous = cluster.ca().connect(cluster.nodes[&0].client_address(), None).await.unwrap();
    let frame = ClientFrame {
        hello: Some(Hello { group: GROUP.into(), partition: 0, client: "another node".into() }),
        requests: vec![budgets::read_value(1)],
        caller_addresses: crate::telemetry::accounts::Callers::encode(Some([10, 9, 9, 9].into()))
            .to_vec()
            .into(),
        ..Default::default()
    };
    let frames = futures::StreamExt::chain(futures::stream::iter([frame]), futures::stream::pending());
    let mut replies =
        SessionClient::new(anonymous).stream(synod_proto::session_stream(frames)).await.unwrap().into_inner();
    replies.message().await.unwrap().unwrap();
    eventually("the client has its own address", async || {
        let top = LoadClient::new(cluster.channel(0).await).top(TopRequest::default()).await.unwrap();
        let clients = Vec::from_iter(top.into_inner().clients.into_iter().map(|it| it.address));
        assert!(!clients.contains(&"10.9.9.9".to_owned()), "{clients:?}");
        check(clients, |clients| !clients.is_empty())
    })
    .await;
}
