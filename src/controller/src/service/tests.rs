//! Tests of the controller service with real sockets and a directory without nodes.

mod grants;
mod permissions;

use std::sync::Arc;

use futures::StreamExt as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_proto::controller::v1::controller_client::ControllerClient;
use synod_proto::controller::v1::{
    CreateGroupRequest, CreatePrimitiveRequest, DeleteGroupRequest, GetGroupRequest, GetPrimitiveRequest,
    Group, ListGroupsRequest, ListPrimitivesRequest, Origin, WatchGroupsRequest, WatchGroupsResponse,
};
use synod_proto::types::v1 as wire;
use synod_types::{Error, ErrorCode};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Server};
use tonic::{Status, Streaming};

use super::{Access, Catalog, ControllerService, Groups};
use crate::service::Directory;

struct List(Catalog);

impl Directory for List {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.0.subscribe()
    }

    async fn create_group(&self, group: PartitionGroup) -> Result<(), Error> {
        let namespace = group.metadata.namespace.unwrap_or_else(|| "default".into());
        self.0.publish(named(&namespace, &group.metadata.name.unwrap()));
        Ok(())
    }

    async fn delete_group(&self, namespace: &str, name: &str) -> Result<(), Error> {
        self.0.remove(namespace, name);
        Ok(())
    }
}

fn named(namespace: &str, name: &str) -> Group {
    Group { namespace: namespace.into(), name: name.into(), slots: 3, ..Group::default() }
}

async fn serve() -> (Arc<List>, ControllerClient<Channel>) {
    let list = Arc::new(List(Catalog::new(0)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = Server::builder().add_service(ControllerService::server(list.clone(), Access::open()));
    tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
    let client = ControllerClient::connect(format!("http://{address}")).await.unwrap();
    (list, client)
}

fn rejection<T: std::fmt::Debug>(result: Result<T, Status>) -> (ErrorCode, String) {
    let error = Error::from(wire::Error::from_status(&result.unwrap_err()));
    (error.code(), error.message().to_owned())
}

async fn next(watch: &mut Streaming<WatchGroupsResponse>) -> (String, u64, bool) {
    let next = timeout(synod_harness::DEADLINE, watch.next()).await.expect("no change received");
    let WatchGroupsResponse { group, deleted } = next.unwrap().unwrap();
    let Group { namespace, name, revision, .. } = group.unwrap();
    (format!("{namespace}/{name}"), revision, deleted)
}

#[tokio::test]
async fn get_group_finds_a_group_by_namespace_and_name() {
    let (list, mut client) = serve().await;
    let get =
        |namespace: &str, name: &str| GetGroupRequest { namespace: namespace.into(), name: name.into() };
    assert_eq!(
        rejection(client.get_group(get("", "")).await),
        (ErrorCode::NotFound, "no group found in namespace \"default\" or in any other namespace".into())
    );
    list.0.publish(named("shop", "orders"));
    assert_eq!(
        rejection(client.get_group(get("", "orders")).await),
        (ErrorCode::NotFound, "no group found in namespace \"default\"; namespaces with groups: shop".into())
    );
    assert_eq!(client.get_group(get("shop", "")).await.unwrap().into_inner().name, "orders");
    assert_eq!(
        rejection(client.get_group(get("shop", "order")).await),
        (
            ErrorCode::NotFound,
            "group \"order\" not found in namespace \"shop\"; existing groups: orders".into()
        )
    );
    list.0.publish(named("shop", "stock"));
    assert_eq!(
        rejection(client.get_group(get("shop", "")).await),
        (
            ErrorCode::Invalid,
            "namespace \"shop\" has several groups, specify one of them: orders, stock".into()
        )
    );
    list.0.publish(named("default", "sample"));
    assert_eq!(client.get_group(get("", "")).await.unwrap().into_inner().name, "sample");
    for (namespace, expected) in [("", 3), ("shop", 2), ("none", 0)] {
        let request = ListGroupsRequest { namespace: namespace.into() };
        let groups = client.list_groups(request).await.unwrap().into_inner().groups;
        assert_eq!(groups.len(), expected, "{namespace}");
    }
}

#[tokio::test]
async fn watch_returns_current_groups_and_then_changes() {
    let (list, mut client) = serve().await;
    list.0.publish(named("default", "a"));
    let mut all = client.watch_groups(WatchGroupsRequest::default()).await.unwrap().into_inner();
    let only_b = WatchGroupsRequest { namespace: "default".into(), name: "b".into() };
    let mut one = client.watch_groups(only_b).await.unwrap().into_inner();
    assert_eq!(next(&mut all).await, ("default/a".into(), 1, false));
    list.0.publish(named("default", "b"));
    assert_eq!(next(&mut all).await, ("default/b".into(), 2, false));
    assert_eq!(next(&mut one).await, ("default/b".into(), 2, false));
    list.0.publish(Group { ready: true, ..named("default", "a") });
    assert_eq!(next(&mut all).await, ("default/a".into(), 3, false));
    list.0.remove("default", "b");
    assert_eq!(next(&mut all).await, ("default/b".into(), 2, true));
    assert_eq!(next(&mut one).await, ("default/b".into(), 2, true), "without changes of group a");
}

/// A watcher that does not read gets only the latest state when it continues.
#[tokio::test]
async fn slow_watcher_skips_intermediate_states() {
    let (list, mut client) = serve().await;
    list.0.publish(named("default", "a"));
    let mut watch = client.watch_groups(WatchGroupsRequest::default()).await.unwrap().into_inner();
    assert_eq!(next(&mut watch).await.1, 1);
    // More than the flow-control windows of the connection can hold.
    let message = "x".repeat(100_000);
    for term in 0..1_000_u32 {
        let group = Group { message: message.clone(), replicas: term, ..named("default", "a") };
        list.0.publish(group);
        tokio::task::yield_now().await;
    }
    let mut seen = 1;
    let mut revision = 1;
    while revision < 1_001 {
        let (_, newer, _) = next(&mut watch).await;
        assert!(newer > revision);
        (seen, revision) = (seen + 1, newer);
    }
    assert!(seen < 500, "{seen} states were sent");
}

#[tokio::test]
async fn groups_are_created_from_manifests_and_deleted() {
    let (list, mut client) = serve().await;
    let create = |manifest: &str| CreateGroupRequest { manifest: manifest.into() };
    let sample = include_str!("../../../../config/samples/partitiongroup.yaml");
    let created = client.create_group(create(sample)).await.unwrap().into_inner();
    assert_eq!((created.namespace.as_str(), created.name.as_str()), ("default", "sample"));

    let wrong = sample.replace("partitions: 3", "partitions: 0").replace("replicas: 3", "repl: 3");
    let (code, message) = rejection(client.create_group(create(&wrong)).await);
    assert_eq!(code, ErrorCode::Invalid);
    assert!(message.contains("spec.partitions") && message.contains("spec.repl"), "{message}");
    let both = format!("{sample}\n---\n{}", sample.replace("name: sample", "name: other"));
    let (_, message) = rejection(client.create_group(create(&both)).await);
    assert_eq!(message, "the manifest contains 2 objects, but must contain exactly 1");
    let (_, message) = rejection(client.create_group(create("")).await);
    assert_eq!(message, "the manifest contains 0 objects, but must contain exactly 1");
    let primitive = "\
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata: {name: a}
spec: {group: sample, kind: Map}
";
    let (_, message) = rejection(client.create_group(create(primitive)).await);
    assert_eq!(message, "the manifest is a Primitive, not a PartitionGroup");
    let request = CreatePrimitiveRequest { manifest: sample.into() };
    let (_, message) = rejection(client.create_primitive(request).await);
    assert_eq!(message, "the manifest is a PartitionGroup, not a Primitive");

    let delete = |name: &str| DeleteGroupRequest { namespace: String::new(), name: name.into() };
    let (code, message) = rejection(client.delete_group(delete("")).await);
    assert_eq!((code, message.contains("specify the name")), (ErrorCode::Invalid, true));
    assert_eq!(rejection(client.delete_group(delete("other")).await).0, ErrorCode::NotFound);
    client.delete_group(delete("sample")).await.unwrap();
    assert!(list.0.subscribe().borrow().is_empty());
}

#[tokio::test]
async fn primitive_requests_with_unknown_type_or_group_are_rejected() {
    let (list, mut client) = serve().await;
    let get =
        GetPrimitiveRequest { kind: "table".into(), name: "a".into(), ..GetPrimitiveRequest::default() };
    let (code, message) = rejection(client.get_primitive(get).await);
    assert_eq!(code, ErrorCode::Invalid);
    assert!(message.contains("counter, value, map, set, lock, election"), "{message}");
    list.0.publish(named("default", "sample"));
    let request = ListPrimitivesRequest { group: "other".into(), ..ListPrimitivesRequest::default() };
    assert_eq!(rejection(client.list_primitives(request).await).0, ErrorCode::NotFound);
}

#[tokio::test]
async fn bug_restored_copy_does_not_change_which_group_a_client_finds() {
    let (list, mut client) = serve().await;
    let restored = |name: &str, source: &str| Group {
        origin: Some(Origin { group: source.into() }),
        ..named("shop", name)
    };
    let request = GetGroupRequest { namespace: "shop".into(), ..Default::default() };
    let mut found = async || client.get_group(request.clone()).await.map(|it| it.into_inner().name).ok();
    for original in
        [named("shop", "orders"), restored("orders", "shop/orders"), restored("orders", "shop/lost")]
    {
        list.0.publish(original);
        for source in ["", "shop/orders"] {
            list.0.publish(restored("copy", source));
            assert_eq!(found().await.as_deref(), Some("orders"));
        }
    }
    list.0.publish(restored("stock", "other/orders"));
    assert_eq!(found().await, None, "this one is no copy of a group here");
    list.0.remove("shop", "stock");
    list.0.remove("shop", "orders");
    assert_eq!(found().await.as_deref(), Some("copy"));
}
