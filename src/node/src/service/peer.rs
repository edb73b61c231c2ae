//! The service for other nodes: messages, snapshots for members that lag too far behind, and values that a member lacks.

use std::sync::Arc;

use futures::StreamExt as _;
use prost::Message as _;
use synod_proto::peer::v1::peer_server::Peer;
use synod_proto::peer::v1::{
    Frame, FrameResponse, InstallSnapshotResponse, OfferFilesRequest, OfferFilesResponse, ReadPiecesRequest,
    ReadPiecesResponse, SnapshotChunk,
};
use synod_replica::machine::ADDRESS_BYTES_MAX;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use crate::disk::{pieces, snapshot_receiver};
use crate::host::Host;
use crate::net::peers::Address;
use crate::net::tls::PeerIdentity;
use crate::service::access::revocations::Revocations;
use crate::service::status;

/// The peer service of a node.
pub(crate) struct PeerService {
    pub(crate) host: Arc<Host>,
    pub(crate) revocations: Arc<Revocations>,
    /// Becomes true at shutdown. Streams then end, so that the peers notice immediately.
    pub(crate) stopping: watch::Receiver<bool>,
}

#[synod_proto::service]
impl Peer for PeerService {
    type StreamStream = futures::stream::BoxStream<'static, Result<FrameResponse, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let peer = PeerIdentity::of(&request);
        let mut frames = request.into_inner();
        let host = self.host.clone();
        let revocations = self.revocations.clone();
        // The response stream stays empty. It ends with the request stream or at shutdown, so that both sides notice.
        let mut stopping = self.stopping.clone();
        let until_end = async move {
            let mut reply_to: Option<Address> = None;
            loop {
                let frame = tokio::select! {
                    frame = frames.next() => frame,
                    _ = stopping.wait_for(|stopping| *stopping) => None,
                };
                let Some(Ok(frame)) = frame else { return None };
                host.metrics.peer_traffic.received_bytes.inc_by(frame.encoded_len() as u64);
                if let Some(hello) = frame.hello {
                    tracing::debug!(node = hello.node, address = hello.peer_address, "node connected");
                    // An older list is rejected, and its node gets this one when this node connects to it.
                    let _ = hello.revocations.map(|list| revocations.replace(&list));
                    reply_to = Some(hello.peer_address)
                        .filter(|address| address.len() <= ADDRESS_BYTES_MAX)
                        .map(Address::from);
                }
                for message in frame.messages {
                    host.deliver(&peer, message, reply_to.as_ref());
                }
            }
        };
        Ok(Response::new(futures::stream::once(until_end).filter_map(futures::future::ready).boxed()))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<InstallSnapshotResponse>, Status> {
        let peer = PeerIdentity::of(&request);
        let mut chunks = request.into_inner();
        let first = chunks.next().await.transpose()?.unwrap_or_default();
        snapshot_receiver::receive(&self.host, &peer, first, chunks).await.map_err(status)?;
        Ok(Response::new(InstallSnapshotResponse {}))
    }

    async fn read_pieces(
        &self,
        request: Request<ReadPiecesRequest>,
    ) -> Result<Response<ReadPiecesResponse>, Status> {
        let peer = PeerIdentity::of(&request);
        pieces::serve(&self.host, &peer, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn offer_files(
        &self,
        request: Request<OfferFilesRequest>,
    ) -> Result<Response<OfferFilesResponse>, Status> {
        let peer = PeerIdentity::of(&request);
        snapshot_receiver::check_ready(&self.host, &peer, request.into_inner()).map_err(status)?;
        Ok(Response::new(OfferFilesResponse {}))
    }
}
