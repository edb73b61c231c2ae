//! Snapshots from other nodes: the offer is checked, the file is received and checked, and the replica adopts it.
//!
//! A snapshot replaces everything that a replica has. So a replica accepts one only from the leader that it follows,
//! and only if the content matches the offer. A replica that waits for its first snapshot has no leader yet: it accepts
//! one from any node that knows its member ID.
//!
//! The sender receives the result and offers the snapshot again if necessary. Disk errors also appear in the status of
//! this replica.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_proto::peer::v1::{Message, OfferFilesRequest, SnapshotChunk};
use synod_protocol::{Message as ReplicaMessage, SnapshotMetadata};
use synod_replica::{Input, wire};
use synod_storage::Piece;
use synod_storage::snapshot::{SnapshotError, SnapshotId, SnapshotReceiver};
use synod_types::{Error, ErrorCode, LogIndex, MemberId};
use tokio::time::timeout;
use tonic::Streaming;

use crate::clock::SystemRandom;
use crate::disk::pieces::PieceReader;
use crate::disk::replica_dir::{CatchUp, OwnValues, ReplicaDirError, accept_snapshot};
use crate::disk::snapshots::{blocking, offered, snapshot_of};
use crate::host::Host;
use crate::host::driver::Mail;
use crate::host::handle::{ReplicaHandle, ReplicaStatus};
use crate::net::tls::PeerIdentity;
use crate::telemetry::metrics::SnapshotOperation;

/// Maximum time until the next chunk arrives, so that a silent sender does not block others.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives a snapshot for a replica, checks it, makes it durable, and passes it to the replica.
pub(crate) async fn receive(
    host: &Arc<Host>,
    peer: &PeerIdentity,
    first: SnapshotChunk,
    mut chunks: Streaming<SnapshotChunk>,
) -> Result<(), Error> {
    let Some(message) = first.message else {
        let text = "the first chunk of a snapshot must contain the message that offers it";
        return Err(Error::new(ErrorCode::Invalid, text));
    };
    let handle = host.recipient(peer, &message)?;
    check_sender_version(first.serves_pieces)?;
    check_offer(&handle, &message)?;
    let (metadata, id) = (offered(&message)?, snapshot_of(&message)?);
    let offered_up_to = metadata.index;
    let _guard = handle.receiving.try_lock().map_err(|_| busy())?;
    // A sender that is refused would offer its snapshot again at once.
    let _turn = timeout(CHUNK_TIMEOUT, host.receiving.acquire()).await.map_err(|_| busy())?;
    let begin = Instant::now();
    let metrics = host.metrics.replica(handle.group(), handle.partition());
    let result = async {
        let receiver = download(&handle, id, first.total_bytes, first.data, &mut chunks).await?;
        let message = wire::message_from_wire(message)?;
        let (host, handle) = (host.clone(), handle.clone());
        blocking(move || install(&host, &handle, receiver, &metadata, message)).await?
    };
    let result: Result<(), Error> = result.await;
    handle.note_received(offered_up_to, &result);
    metrics.snapshot(SnapshotOperation::Receive, begin.elapsed(), result.is_ok());
    result
}

/// Checks that a replica would accept a snapshot now, so that the sender does not transfer it in vain.
pub(crate) fn check_ready(host: &Host, peer: &PeerIdentity, offer: OfferFilesRequest) -> Result<(), Error> {
    let message = offer.message.unwrap_or_default();
    let handle = host.recipient(peer, &message)?;
    check_sender_version(offer.serves_pieces)?;
    check_offer(&handle, &message)?;
    handle.receiving.try_lock().map(drop).map_err(|_| busy())
}

/// A snapshot comes without its files, so the sender must serve their values.
fn check_sender_version(serves_pieces: bool) -> Result<(), Error> {
    if serves_pieces {
        return Ok(());
    }
    let message = "snapshot rejected: the sending node is too old: install Synod 0.1.3 or later on it";
    Err(Error::new(ErrorCode::NotSupported, message))
}

fn busy() -> Error {
    Error::new(ErrorCode::Unavailable, "another snapshot is being received: try again later")
}

/// Checks that the replica accepts snapshots from this sender.
fn check_offer(handle: &ReplicaHandle, message: &Message) -> Result<(), Error> {
    let reject = |code, why: &str| Err(Error::new(code, format!("snapshot rejected: {why}")));
    match handle.status() {
        ReplicaStatus::Running(running) if running.member.get() == message.to => {
            match running.summary().borrow().leadership.leader {
                Some(leader) if leader.get() == message.from => Ok(()),
                Some(_) => reject(ErrorCode::Conflict, "another member is the leader"),
                None => reject(ErrorCode::Unavailable, "the replica does not know a leader yet"),
            }
        }
        ReplicaStatus::Waiting(MemberId(member)) if member == message.to => Ok(()),
        ReplicaStatus::Failed(_, error) => reject(ErrorCode::Unavailable, error.message()),
        _ => reject(ErrorCode::NotFound, "the receiving member is not on this node"),
    }
}

async fn download(
    handle: &ReplicaHandle,
    id: SnapshotId,
    total_bytes: u64,
    first: Bytes,
    chunks: &mut Streaming<SnapshotChunk>,
) -> Result<SnapshotReceiver, Error> {
    let failed = |error: SnapshotError| Error::from(ReplicaDirError::from(error));
    let store = handle.dir().snapshots().map_err(Error::from)?;
    let mut receiver = store.receiver(id, total_bytes).map_err(failed)?;
    let mut data = first;
    loop {
        let add = move || {
            receiver.append(receiver.received_bytes(), &data)?;
            Ok(receiver)
        };
        receiver = blocking(add).await?.map_err(failed)?;
        let late =
            || Error::new(ErrorCode::Timeout, "timeout while waiting for the next chunk of the snapshot");
        match timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(|_| late())? {
            Ok(Some(chunk)) => data = chunk.data,
            Ok(None) => return Ok(receiver),
            Err(status) => return Err(Error::new(ErrorCode::Unavailable, status.message().to_owned())),
        }
    }
}

/// Makes a snapshot durable with the values that it refers to, and passes it to the replica.
fn install(
    host: &Arc<Host>,
    handle: &Arc<ReplicaHandle>,
    receiver: SnapshotReceiver,
    metadata: &SnapshotMetadata,
    message: ReplicaMessage,
) -> Result<(), Error> {
    // The files of a replica that has stopped can have the last intact copy of a value, and the snapshot would replace them.
    let stopped = || Error::new(ErrorCode::Unavailable, "snapshot rejected: the replica has stopped");
    let own = match handle.status() {
        ReplicaStatus::Running(running) => {
            let own = async move { running.inspect(|replica| OwnValues::of(replica.machine())).await };
            host.wait_for(own).and_then(Result::ok).ok_or_else(stopped)?
        }
        ReplicaStatus::Waiting(_) => None,
        ReplicaStatus::Uninitialized | ReplicaStatus::Failed(..) => return Err(stopped()),
    };
    let (mut reader, mut read_bytes) = (None, 0);
    let read = &mut |sender: &str, pieces: &[Piece]| {
        let reader =
            reader.get_or_insert_with(|| PieceReader::new(host, handle, (message.to, message.from), sender));
        let values = reader.read(pieces, true, LogIndex(0))?.values;
        read_bytes += values.iter().map(Bytes::len).sum::<usize>();
        Ok(values)
    };
    let catch_up = CatchUp { sender: message.from, own, free_bytes: host.free_bytes(), read };
    let (store, history, bytes) =
        accept_snapshot(handle.dir(), receiver, metadata, (handle.group(), handle.partition()), catch_up)?;
    tracing::info!(replica = %handle.name(), log_index = %metadata.index, bytes, read_bytes, "snapshot received");
    let _lifecycle = host.lock_lifecycle(handle)?;
    if let ReplicaStatus::Running(running) = handle.status() {
        let store = Box::new(store);
        running.send(Mail::Input(Input::SnapshotReceived { message, store, history, bytes }));
        return Ok(());
    }
    // The replica loads the state again.
    drop(store);
    let identity = handle.waiting()?;
    handle.dir().join(&identity, metadata, &mut SystemRandom).map_err(Error::from)?;
    host.start(handle, &identity)
}
