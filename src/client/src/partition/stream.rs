//! A session stream to one replica.

use std::time::Duration;

use synod_proto::GRANT_METADATA;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello, Reply, ServerFrame, reply};
use synod_types::{ErrorCode, PartitionId};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::metadata::MetadataValue;

use crate::connection::grants::Grants;
use crate::connection::pool::{CONNECT_TIMEOUT, Connections};
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

/// Frames that can wait for the connection. A low number lets requests accumulate in the pipeline, so that they are
/// sent in larger frames.
const FRAMES: usize = 2;

/// Time limit for opening the stream on an established connection.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The metadata of the response with the number of partitions of the group.
const PARTITIONS_METADATA: &str = "synod-partitions";

/// An open stream.
#[derive(Debug)]
pub(crate) struct ReplicaStream {
    pub(crate) address: String,
    pub(crate) outbound: mpsc::Sender<ClientFrame>,
    inbound: Box<Streaming<ServerFrame>>,
    grants: Grants,
}

/// The partition that a stream serves, and the name of the client.
#[derive(Clone, Debug)]
pub(crate) struct StreamIdentity {
    /// The group, as `namespace/name`.
    pub(crate) group: String,
    pub(crate) partition: PartitionId,
    /// The number of partitions with which the client places keys and names.
    pub(crate) partitions: usize,
    pub(crate) client: String,
}

impl ReplicaStream {
    /// Opens a stream to the replica at an address.
    ///
    /// # Errors
    /// If the replica is unreachable or rejects the stream, and [`Error::other_partitions`].
    pub(crate) async fn open(
        connections: &Connections,
        address: String,
        trust: &Trust,
        identity: StreamIdentity,
        grants: Grants,
    ) -> Result<Self> {
        let (outbound, frames) = mpsc::channel(FRAMES);
        let StreamIdentity { group, partition, partitions, client } = identity;
        let hello = Hello { group: group.clone(), partition: partition.get(), client };
        // The channel is empty, so it has capacity.
        let _ = outbound.try_send(ClientFrame { hello: Some(hello), ..Default::default() });
        // The size of a frame is limited by the requests of this client.
        let mut client =
            SessionClient::new(connections.to(&address, trust)?).max_decoding_message_size(usize::MAX);
        let mut request = synod_proto::session_stream(ReceiverStream::new(frames));
        if let Some(grant) = grants.signed() {
            request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(&grant));
        }
        let opened = timeout(CONNECT_TIMEOUT + OPEN_TIMEOUT, client.stream(request)).await;
        let at = |error: Error| error.context(format!("replica {address}"));
        match opened {
            Ok(Ok(response)) => {
                let found = response
                    .metadata()
                    .get(PARTITIONS_METADATA)
                    .and_then(|it| it.to_str().ok()?.parse().ok());
                if let Some(found) = found.filter(|found| *found != partitions) {
                    return Err(Error::other_partitions(&group, partitions, found));
                }
                let inbound = Box::new(response.into_inner());
                Ok(Self { address, outbound, inbound, grants })
            }
            Ok(Err(status)) => {
                let error = Error::from_status(&status);
                if error.code() == ErrorCode::Unauthenticated {
                    grants.rejected();
                } else {
                    connections.forget(&address);
                }
                Err(at(error))
            }
            Err(_) => {
                connections.forget(&address);
                Err(at(Error::new(ErrorCode::Unavailable, "no response in time")))
            }
        }
    }

    /// The next frame from the server. Cancel safe.
    ///
    /// # Errors
    /// Fails if the stream has ended for any reason.
    pub(crate) async fn receive(&mut self) -> Result<ServerFrame> {
        let why = match self.inbound.message().await {
            Ok(Some(frame)) => {
                if frame.replies.iter().any(is_denial) {
                    self.grants.denied();
                }
                return Ok(frame);
            }
            Ok(None) => Error::new(ErrorCode::Unavailable, "the stream ended"),
            Err(status) => Error::from_status(&status),
        };
        if why.code() == ErrorCode::Unauthenticated {
            self.grants.rejected();
        }
        Err(why.context(format!("replica {}", self.address)))
    }
}

fn is_denial(reply: &Reply) -> bool {
    matches!(&reply.body, Some(reply::Body::Error(error)) if error.code == ErrorCode::Forbidden.number())
}
