//! Clients of release `cd5f0c6`: which session streams can use its primitive IDs, and its admin calls.

use prost::Message as _;
use synod_proto::counter::v1::GetResponse;
use synod_proto::primitive::v1::{Query, query};
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{
    ClientFrame, Hello, Request, reply, request, {self as session},
};
use synod_proto::session_stream;
use synod_types::{PrimitiveId, PrimitiveKind};
use tokio_stream::StreamExt as _;

use super::*;

/// Reads the counter `hits` by its legacy ID, on a stream that is opened like one of that release or of this one.
async fn count_by_legacy_id(channel: Channel, is_current: bool) -> Result<i64, ErrorCode> {
    let primitive = PrimitiveId::legacy("default", PrimitiveKind::Counter, "hits").get();
    let operation = Some(query::Operation::CounterGet(GetRequest::default()));
    let query = Query { primitive, must_exist: false, operation }.encode_to_vec().into();
    let body = Some(request::Body::Query(session::Query { query, ..Default::default() }));
    let hello = Some(Hello { group: GROUP.into(), partition: 0, client: "test".into() });
    let frame = ClientFrame { hello, requests: vec![Request { tag: 1, body }], ..Default::default() };
    let frames = tokio_stream::once(frame).chain(tokio_stream::pending());
    let request = if is_current { session_stream(frames) } else { tonic::Request::new(frames) };
    let replies = SessionClient::new(channel).stream(request).await.map_err(|status| code(&status))?;
    match replies.into_inner().message().await.unwrap().unwrap().replies.pop().unwrap().body {
        Some(reply::Body::Result(result)) => Ok(GetResponse::decode(result).unwrap().value),
        Some(reply::Body::Error(error)) => Err(ErrorCode::from_number(error.code)),
        other => panic!("unexpected reply: {other:?}"),
    }
}

#[tokio::test]
async fn open_node_translates_only_streams_without_the_mark_of_this_release() {
    let cluster = Cluster::of_partitions(1, 1).await;
    increment(&mut cluster.counter(0).await, "hits").await.unwrap();
    assert_eq!(count_by_legacy_id(cluster.channel(0).await, false).await, Ok(1));
    assert_eq!(count_by_legacy_id(cluster.channel(0).await, true).await, Err(ErrorCode::UnknownPrimitive));
}

#[tokio::test]
async fn node_with_access_control_rejects_legacy_ids() {
    let cluster = Cluster::default().with_tls(WHOLE_GROUP).started(1).await.bootstrapped(1).await;
    increment(&mut cluster.counter(0).await, "hits").await.unwrap();
    let anonymous = cluster.ca().connect(cluster.ports[&0].client, None).await.unwrap();
    assert_eq!(count_by_legacy_id(anonymous, false).await, Err(ErrorCode::Unauthenticated));
    let certified = cluster.channel(0).await;
    assert_eq!(count_by_legacy_id(certified, false).await, Err(ErrorCode::UnknownPrimitive));
}

#[tokio::test]
async fn admin_call_on_the_client_port_returns_the_reason() {
    let cluster = Cluster::new(1).await;
    let error = AdminClient::new(cluster.channel(0).await).status(StatusRequest {}).await.unwrap_err();
    assert_eq!(code(&error), ErrorCode::NotSupported);
    assert!(error.message().contains("use the admin port"), "{error}");
}
