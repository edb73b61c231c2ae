//! The standard gRPC services: health and reflection.

use futures::StreamExt as _;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServiceResponse};
use tonic_reflection::pb::v1alpha;

use super::*;

async fn health(client: &mut HealthClient<Channel>, service: &str) -> ServingStatus {
    let request = HealthCheckRequest { service: service.into() };
    client.check(request).await.unwrap().into_inner().status()
}

#[tokio::test]
async fn health_is_serving_only_if_every_replica_has_a_leader() {
    let mut cluster = Cluster::new(3).await;
    let mut client = HealthClient::new(cluster.channel(0).await);
    let mut seen = client
        .watch(HealthCheckRequest { service: "synod.counter.v1.Counter".into() })
        .await
        .unwrap()
        .into_inner();
    // On a busy host, a group can lose its leader for a moment, so there can be other statuses in between.
    let mut becomes = async |wanted, why| {
        let seen = async { while seen.next().await.unwrap().unwrap().status() != wanted {} };
        tokio::time::timeout(DEADLINE, seen).await.expect(why);
    };
    becomes(ServingStatus::NotServing, "the node hosts no replica").await;
    cluster.bootstrap(0).await;
    becomes(ServingStatus::Serving, "the partition has a leader").await;
    for service in ["", "synod.session.v1.Session", "synod.map.v1.Map", "synod.election.v1.Election"] {
        // The node updates its services one after another.
        let serves = async || health(&mut client, service).await == ServingStatus::Serving;
        eventually(&format!("the service \"{service}\" serves"), serves).await;
    }
    for number in [1, 2] {
        drop(cluster.nodes.remove(&number));
    }
    becomes(ServingStatus::NotServing, "without a majority, there is no leader").await;
}

#[tokio::test]
async fn health_is_not_serving_as_soon_as_shutdown_starts() {
    let mut cluster = Cluster::of_partitions(1, 1).await;
    let mut client = HealthClient::new(cluster.channel(0).await);
    eventually("the node serves", async || health(&mut client, "").await == ServingStatus::Serving).await;
    let request = HealthCheckRequest { service: String::new() };
    let mut seen = client.watch(request).await.unwrap().into_inner();
    assert_eq!(seen.next().await.unwrap().unwrap().status(), ServingStatus::Serving);
    let node = cluster.nodes.remove(&0).unwrap();
    let stopping = tokio::spawn(node.stop());
    assert_eq!(seen.next().await.unwrap().unwrap().status(), ServingStatus::NotServing);
    drop((seen, client));
    stopping.await.unwrap();
}

#[tokio::test]
async fn reflection_lists_the_services_of_its_port() {
    let cluster = Cluster::new(1).await;
    let list = MessageRequest::ListServices(String::new());
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(list) };
    let mut client = ServerReflectionClient::new(cluster.channel(0).await);
    let mut answers =
        client.server_reflection_info(futures::stream::iter([request])).await.unwrap().into_inner();
    let answer = answers.next().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(services)) = answer else { panic!("{answer:?}") };
    let names: Vec<_> = services.service.into_iter().map(|ServiceResponse { name }| name).collect();
    let kinds = ["counter.v1.Counter", "value.v1.Value", "map.v1.Map", "set.v1.Set", "lock.v1.Lock"];
    let others = ["election.v1.Election", "session.v1.Session", "group.v1.Group"];
    for name in kinds.into_iter().chain(others) {
        assert!(names.contains(&format!("synod.{name}")), "{name} in {names:?}");
    }
    assert!(names.contains(&"grpc.health.v1.Health".to_owned()));
    for absent in ["admin", "controller", "peer"] {
        assert!(!names.iter().any(|name| name.contains(absent)), "{absent} in {names:?}");
    }

    let symbol = "synod.map.v1.Map".to_owned();
    let request = v1alpha::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(v1alpha::server_reflection_request::MessageRequest::FileContainingSymbol(
            symbol,
        )),
    };
    let mut client = v1alpha::server_reflection_client::ServerReflectionClient::new(cluster.channel(0).await);
    let mut answers =
        client.server_reflection_info(futures::stream::iter([request])).await.unwrap().into_inner();
    let answer = answers.next().await.unwrap().unwrap().message_response.unwrap();
    assert!(
        matches!(answer, v1alpha::server_reflection_response::MessageResponse::FileDescriptorResponse(_)),
        "{answer:?}"
    );
}
