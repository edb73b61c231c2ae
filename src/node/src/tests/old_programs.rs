//! Clients and nodes that are too old get an error that names the version to install.

use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::peer::v1::{Message, OfferFilesRequest, SnapshotChunk};
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello};
use synod_proto::session_stream;
use tokio_stream::StreamExt as _;

use super::*;
use crate::host::group_hash;

#[track_caller]
fn assert_names_the_version(error: &tonic::Status) {
    assert_eq!(code(error), ErrorCode::NotSupported, "{error}");
    assert!(error.message().contains("0.1.3 or later"), "{error}");
}

#[tokio::test]
async fn session_stream_of_the_first_client_is_rejected() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let frames = || {
        let hello = Some(Hello { group: GROUP.into(), partition: 0, client: "test".into() });
        tokio_stream::once(ClientFrame { hello, ..Default::default() }).chain(tokio_stream::pending())
    };
    let mut sessions = SessionClient::new(cluster.channel(0).await);
    assert_names_the_version(&sessions.stream(frames()).await.unwrap_err());
    sessions.stream(session_stream(frames())).await.unwrap();
}

#[tokio::test]
async fn snapshot_of_a_node_that_serves_no_pieces_is_rejected() {
    let cluster = Cluster::of_partitions(1, 1).await;
    let mut peer = PeerClient::new(synod_harness::endpoint(cluster.ports[&0].peer).connect_lazy());
    let to = cluster.replica(0).await.member_id;
    let message = Some(Message { group: group_hash(GROUP), to, ..Message::default() });
    let offer = OfferFilesRequest { message: message.clone(), ..Default::default() };
    assert_names_the_version(&peer.offer_files(offer).await.unwrap_err());
    let chunks = tokio_stream::once(SnapshotChunk { message, ..Default::default() });
    assert_names_the_version(&peer.install_snapshot(chunks).await.unwrap_err());
}

#[tokio::test]
async fn admin_call_on_the_client_port_returns_the_reason() {
    let cluster = Cluster::new(1).await;
    let error = AdminClient::new(cluster.channel(0).await).status(StatusRequest {}).await.unwrap_err();
    assert_names_the_version(&error);
    assert!(error.message().contains("use the admin port"), "{error}");
}
