//! Every limit in `spec.limits`, at both ends of its range, with a real client on a running group.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_api::v1alpha1::LimitsSpec;
use synod_client::admin::{Admin, ReplicaName};
use synod_client::resolver::FixedResolver;
use synod_client::{Client, ErrorCode, PartitionId, Result};
use synod_effort::by_effort;
use synod_harness::{DEADLINE, Group, eventually};
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::value::v1::value_client::ValueClient;
use synod_proto::value::v1::{GetRequest, GetResponse};
use synod_tests::running::{Register, protocol, protocol_kind};
use synod_types::{Limits, REQUEST_BYTES_MAX};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

const REPLICA: ReplicaName<'static> = ReplicaName { group: "default/sample", partition: PartitionId(0) };

/// Space for the other fields of a request.
const OVERHEAD_BYTES: u64 = 1_024;

/// A group with one replica, in this process.
struct Server {
    group: Group,
    admin: Admin,
    _register: Option<Register>,
}

impl Server {
    async fn start() -> Self {
        let group = Group::default().with_config(|config| {
            config.protocol = protocol_kind();
            config.wal_segment_bytes = 8 << 20;
        });
        let group = group.started(1).await;
        group.bootstrap(0).await;
        let address = group.ports[&0].admin.to_string();
        let (admin, admins) = (Admin::new(&address).unwrap(), vec![("node-0".to_owned(), address)]);
        let register = (protocol() == "Log").then(|| Register::start(REPLICA.group.to_owned(), 1, admins));
        group.leader().await;
        Self { group, admin, _register: register }
    }

    async fn set_limits(&self, limits: &Limits) {
        eventually("the leader sets the limits", async || {
            self.admin.set_limits(REPLICA, limits.into()).await
        })
        .await;
    }

    async fn client(&self) -> Client {
        let address = self.group.ports[&0].client.to_string();
        let resolver = FixedResolver::new("default", "sample", 1, [address]).unwrap();
        Client::builder()
            .resolver(resolver)
            .namespace("default")
            .group("sample")
            .request_timeout(DEADLINE)
            .build()
            .await
            .unwrap()
    }
}

#[derive(Deserialize)]
struct Range {
    minimum: u64,
    maximum: u64,
}

/// The range of every limit in the CRD.
fn ranges() -> BTreeMap<String, Range> {
    let crd = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crds/partitiongroups.yaml");
    let crd: Value = serde_yaml::from_str(&std::fs::read_to_string(crd).unwrap()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    serde_json::from_value(schema["spec"]["properties"]["limits"]["properties"].clone()).unwrap()
}

/// Limits with this value. Others are adjusted if they would not be valid together.
fn limits(name: &str, value: u64) -> Limits {
    let spec: LimitsSpec = serde_json::from_value(json!({ name: value })).unwrap();
    let mut limits = spec.resolve();
    if name == "valueBytes" && value > limits.request_bytes {
        limits.request_bytes = REQUEST_BYTES_MAX;
    }
    let value_bytes_max = limits.request_bytes - limits.key_bytes - OVERHEAD_BYTES;
    Limits { value_bytes: limits.value_bytes.min(value_bytes_max), ..limits }
}

/// Uses everything that a limit could break: many writes at once, large requests and results, a watch and a lock.
async fn use_client(client: &Client, limits: &Limits) -> Result<()> {
    let group = client.default_group().await?;
    let map = group.map("m");
    try_join_all((0..by_effort(200, 2_000)).map(|number| map.put(number.to_string(), "v").into_future()))
        .await?;

    let largest = vec![7; usize::try_from(limits.value_bytes).unwrap()];
    let keys: Vec<_> = (0..by_effort(3, 8))
        .map(|number| format!("{number}{}", "k".repeat(usize::try_from(limits.key_bytes).unwrap() - 1)))
        .collect();
    let mut events = map.events().key(keys[0].clone()).await?;
    // The smallest history holds only one such change, so the others must wait until the watch has received it.
    map.put(&keys[0], vec![6; largest.len()]).await?;
    let event = events.next().await.expect("the watch continues");
    event?;
    try_join_all(keys.iter().map(|key| map.put(key, largest.clone()).into_future())).await?;
    let removed = try_join_all(keys.iter().map(|key| map.remove(key).into_future())).await?;
    assert!(removed.iter().flatten().all(|removed| removed.value == largest) && removed.len() == keys.len());

    group.lock("l").acquire().await?.release().await?;
    map.clear().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_works_with_every_limit_at_both_ends_of_its_range() {
    let server = Server::start().await;
    let ranges = ranges();
    assert!(ranges.len() >= 10, "the CRD has a range for every limit");
    for (name, Range { minimum, maximum }) in ranges {
        for value in [minimum, maximum] {
            let limits = limits(&name, value);
            server.set_limits(&limits).await;
            let client = server.client().await;
            let outcome = use_client(&client, &limits).await;
            outcome.unwrap_or_else(|error| panic!("{name} = {value}: {error}"));
            // A limit of one session has no space for the next client.
            client.close().await;
        }
    }
}

/// Begins a unary read, and returns when the response begins.
async fn begin_get(channel: Channel, request: GetRequest) -> Streaming<GetResponse> {
    let mut client = Grpc::new(channel);
    client.ready().await.unwrap();
    let (path, codec) = ("/synod.value.v1.Value/Get".parse().unwrap(), ProstCodec::default());
    client.server_streaming(Request::new(request), path, codec).await.unwrap().into_inner()
}

/// Clients that do not read their responses cannot use up the memory of a replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_responses_of_unary_calls_are_limited() {
    let server = Server::start().await;
    server.set_limits(&Limits::default()).await;
    let client = server.client().await;
    let group = client.default_group().await.unwrap();
    let bytes = 1 << 20;
    group.value("big").set(vec![7; bytes]).await.unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", server.group.ports[&0].client)).unwrap();
    let channel = endpoint.connect().await.unwrap();
    let reference = PrimitiveReference { name: "big".to_owned(), ..Default::default() };
    let request = || GetRequest { primitive: Some(reference.clone()) };
    let mut calls: FuturesUnordered<_> = (0..200).map(|_| begin_get(channel.clone(), request())).collect();
    let mut unread = Vec::new();
    while unread.len() < 64 {
        unread.extend(calls.next().await);
    }
    let mut other = ValueClient::new(endpoint.connect().await.unwrap()).max_decoding_message_size(2 * bytes);
    let mut late = Request::new(request());
    late.set_timeout(Duration::from_millis(300));
    other.get(late).await.expect_err("64 MiB are unread");
    assert_eq!(group.counter("hits").increment(1).await.unwrap(), 1);

    drop((unread, calls));
    assert_eq!(other.get(request()).await.unwrap().into_inner().value.len(), bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_partition_serves_reads_and_can_be_emptied() {
    let server = Server::start().await;
    server.set_limits(&limits("stateBytes", 16 << 20)).await;
    let client = server.client().await;
    let group = client.default_group().await.unwrap();
    let (map, guard) = (group.map("m"), group.lock("l").acquire().await.unwrap());
    let value = vec![0; 1 << 20];
    let mut stored = 0;
    let error = loop {
        match map.put(stored.to_string(), value.clone()).await {
            Ok(_) => stored += 1,
            Err(error) => break error,
        }
    };
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::ResourceExhausted, false), "{error}");
    assert!(error.to_string().contains("16777216") && error.to_string().contains("spec.limits.stateBytes"));
    assert!((13..16).contains(&stored), "{stored} MiB");

    assert_eq!(map.get("0").await.unwrap().unwrap().value, value);
    guard.release().await.unwrap();
    // The results of these requests are as large as the data.
    let removed =
        try_join_all((0..stored).map(|key| map.remove(key.to_string()).into_future())).await.unwrap();
    assert!(removed.iter().all(Option::is_some));
    map.put("new", value.clone()).await.unwrap();

    server.set_limits(&limits("stateBytes", 64 << 20)).await;
    for key in 0..20 {
        map.put(key.to_string(), value.clone()).await.unwrap();
    }
}
