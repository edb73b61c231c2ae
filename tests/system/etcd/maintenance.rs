//! The service `Maintenance`.

use synod_harness::{check, eventually};
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::*;
use synod_tests::running::Dev;
use synod_types::ErrorCode;
use tonic::Code;

use super::http::get;
use super::server::{Clients, Synod};

/// The hash of a revision on a node, after the node has applied the revision `applied`.
async fn hash(port: u16, applied: i64, revision: i64) -> (u32, i64) {
    let mut maintenance = MaintenanceClient::new(Clients::connect(port).await.channel);
    let latest = HashKvRequest { revision: 0 };
    let caught_up = async || maintenance.hash_kv(latest).await.unwrap().into_inner().hash_revision >= applied;
    eventually("the node catches up", caught_up).await;
    let found = maintenance.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
    (found.hash, found.hash_revision)
}

#[tokio::test]
async fn hash_is_equal_on_all_members_and_changes_with_a_write_but_not_with_defragmentation() {
    let synod = Synod::start(3).await;
    let (mut clients, ports) = (synod.clients().await, synod.ports());
    let mut hashes = Vec::new();
    for value in ["1", "2"] {
        let put = PutRequest { key: "a".into(), value: value.into(), ..Default::default() };
        let written = clients.kv.put(put).await.unwrap().into_inner().header.unwrap().revision;
        let (expected, _) = hash(ports[0], written, 0).await;
        for port in &ports {
            assert_eq!(hash(*port, written, 0).await, (expected, written), "port {port}");
        }
        hashes.push((expected, written));
    }
    let (old, new) = (hashes[0], hashes[1]);
    assert_ne!(old.0, new.0);

    let mut maintenance = MaintenanceClient::new(clients.channel);
    let defragmented = maintenance.defragment(DefragmentRequest {}).await.unwrap().into_inner();
    assert_eq!(defragmented.header.unwrap().revision, new.1);
    for port in ports {
        assert_eq!(hash(port, new.1, 0).await, new, "port {port}");
        assert_eq!(hash(port, new.1, old.1).await, old, "port {port}");
    }
    let future = maintenance.hash_kv(HashKvRequest { revision: new.1 + 1 }).await.unwrap_err();
    let expected = (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision");
    assert_eq!((future.code(), future.message()), expected);
}

#[tokio::test]
async fn full_partition_raises_an_alarm() {
    let synod = Synod::with_spec("replicas: 1, limits: {stateBytes: 16777216}", &[]).await;
    let mut clients = synod.clients().await;
    let mut maintenance = MaintenanceClient::new(clients.channel.clone());
    let put = PutRequest { key: "a".into(), value: vec![b'x'; 1_000_000].into(), ..Default::default() };
    clients.kv.put(put.clone()).await.unwrap();
    assert!(maintenance.alarm(AlarmRequest::default()).await.unwrap().into_inner().alarms.is_empty());
    for _ in 1..16 {
        clients.kv.put(put.clone()).await.unwrap();
    }
    let full = clients.kv.put(put).await.unwrap_err();
    let expected = (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
    assert_eq!((full.code(), full.message()), expected);
    let listed = maintenance.alarm(AlarmRequest::default()).await.unwrap().into_inner();
    let member_id = listed.header.unwrap().member_id;
    assert_eq!(listed.alarms, [AlarmMember { member_id, alarm: AlarmType::Nospace.into() }]);
    let errors = maintenance.status(StatusRequest {}).await.unwrap().into_inner().errors;
    assert_eq!(errors, [format!("memberID:{member_id} alarm:NOSPACE")]);
    let port = synod.ports()[0];
    assert_eq!(
        get(port, "/health").await,
        (503, r#"{"health":"false","reason":"ALARM NOSPACE"}"#.to_owned())
    );
    for path in ["/health?exclude=NOSPACE", "/health?serializable=true", "/readyz"] {
        assert_eq!(get(port, path).await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn bug_full_set_raises_an_alarm() {
    let dir = tempfile::tempdir().unwrap();
    let spec = "partitions: 2, replicas: 1, sets: 1, etcd: {}, limits: {stateBytes: 16Mi}";
    let dev = Dev::with_group(dir.path(), "store", spec, &[]).await;
    let (client, port) = (dev.client().await, dev.state().groups[0].nodes[0].ports.etcd);
    let ballast = client.group("store").await.unwrap().map("ballast");
    for key in 0..80 {
        if let Err(error) = ballast.put(key.to_string(), vec![7_u8; 256 << 10]).await {
            assert_eq!(error.code(), ErrorCode::ResourceExhausted);
        }
    }
    let health = async || check(get(port, "/health").await, |it| it.1.contains("ALARM NOSPACE"));
    eventually("the node is unhealthy", health).await;
    let mut maintenance = MaintenanceClient::new(Clients::connect(port).await.channel);
    assert_eq!(maintenance.alarm(AlarmRequest::default()).await.unwrap().into_inner().alarms.len(), 1);
    assert_eq!(maintenance.status(StatusRequest {}).await.unwrap().into_inner().errors.len(), 1);
}

#[tokio::test]
async fn only_the_leader_moves_the_leadership_and_only_to_a_member() {
    let synod = Synod::start(3).await;
    synod.dev.make_leader("node-0").await;
    let mut leader = MaintenanceClient::new(synod.clients().await.channel);
    let mut follower = MaintenanceClient::new(Clients::connect(synod.ports()[1]).await.channel);
    let target_id = follower.status(StatusRequest {}).await.unwrap().into_inner().header.unwrap().member_id;
    for (node, target_id, text) in [
        (&mut follower, target_id, "etcdserver: not leader"),
        (&mut leader, 0, "etcdserver: bad leader transferee"),
    ] {
        let rejected = node.move_leader(MoveLeaderRequest { target_id }).await.unwrap_err();
        assert_eq!((rejected.code(), rejected.message()), (Code::FailedPrecondition, text));
    }
    leader.move_leader(MoveLeaderRequest { target_id }).await.unwrap();
    assert_eq!(leader.status(StatusRequest {}).await.unwrap().into_inner().leader, target_id);
}
