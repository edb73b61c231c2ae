//! Saving snapshots on background threads, and sending them to other nodes.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use synod_proto::peer::v1::{Message, OfferFilesRequest, SnapshotChunk};
use synod_protocol::SnapshotMetadata;
use synod_replica::{DamagedFile, Input, SnapshotJob, wire};
use synod_storage::snapshot::{SnapshotId, SnapshotReader};
use synod_storage::state::ChunkId;
use synod_types::{Error, ErrorCode, MemberId};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use crate::disk::replica_dir::{ReplicaDir, ReplicaDirError};
use crate::host::driver::{DriverContext, Mail};
use crate::host::inbox::Inbox;
use crate::net::dialer::reason;
use crate::net::peers::{self, Address, Peers};
use crate::telemetry::metrics::SnapshotOperation;

const CHUNK_BYTES: u32 = 512 << 10;

/// How long a receiver can take to answer an offer.
const OFFER_TIMEOUT: Duration = Duration::from_secs(300);

/// Saves a snapshot on its own thread and reports the result to the replica.
pub(crate) fn save(context: Arc<DriverContext>, inbox: Arc<Inbox<Mail>>, job: SnapshotJob, turns: u32) {
    if let Ok(turn) = context.saving.clone().try_acquire_many_owned(turns) {
        return start_saving(context, inbox, job, turn);
    }
    context.runtime.clone().spawn(async move {
        // The directory of a replica that has stopped meanwhile can have another use.
        if let Ok(turn) = context.saving.clone().acquire_many_owned(turns).await
            && !inbox.is_closed()
        {
            start_saving(context, inbox, job, turn);
        }
    });
}

fn start_saving(
    context: Arc<DriverContext>,
    inbox: Arc<Inbox<Mail>>,
    job: SnapshotJob,
    turn: OwnedSemaphorePermit,
) {
    let metadata = job.metadata.clone();
    let (failed, report) = (metadata.clone(), inbox.clone());
    let name = format!("snapshot {}", context.name);
    let work = move || {
        let _turn = turn;
        lower_priority();
        let begin = Instant::now();
        let saved = context.dir.save_snapshot(job, thread::yield_now).map_err(|error| {
            tracing::error!(replica = context.name, %error, "cannot save snapshot");
            error.of_saving()
        });
        context.metrics.snapshot(SnapshotOperation::Save, begin.elapsed(), saved.is_ok());
        inbox.push(Mail::Input(Input::SnapshotSaved(metadata, saved)));
    };
    if let Err(error) = thread::Builder::new().name(name).spawn(work) {
        let error =
            Error::new(ErrorCode::ResourceExhausted, format!("cannot start a snapshot thread: {error}"));
        report.push(Mail::Input(Input::SnapshotSaved(failed, Err(error))));
    }
}

/// The `nice` value of snapshot threads.
#[cfg(target_os = "linux")]
const NICE: i32 = 10;

/// Lowers the priority of this thread: nothing waits for a snapshot or a check of files, but clients wait for writes.
#[cfg(target_os = "linux")]
pub(crate) fn lower_priority() {
    // If this fails, the snapshot is still saved.
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE);
}

/// On other systems, the priority applies to the whole process.
#[cfg(not(target_os = "linux"))]
pub(crate) const fn lower_priority() {}

/// Sends a snapshot to the member that a message offers it to, and reports the result to the replica.
pub(crate) fn send(
    context: Arc<DriverContext>,
    inbox: Arc<Inbox<Mail>>,
    to: MemberId,
    address: Address,
    message: Message,
) {
    let runtime = context.runtime.clone();
    runtime.spawn(async move {
        let begin = Instant::now();
        let id = snapshot_of(&message).ok();
        // The protocol knows only of the snapshots that it offers.
        let is_of_protocol =
            wire::message_from_wire(message.clone()).is_ok_and(|it| it.request_snapshot.get() == 0);
        // The protocol waits for the report, but a repair repeats its offers.
        if !is_of_protocol && context.dir.offer_delays.lock().is_waiting(to, begin) {
            return;
        }
        let sent = stream(&context.dir, &context.peers, &address, message).await;
        context.metrics.snapshot(SnapshotOperation::Send, begin.elapsed(), sent.is_ok());
        match &sent {
            Ok(()) => {
                tracing::info!(replica = context.name, member = %to, "snapshot sent");
                context.dir.offer_delays.lock().succeeded(to);
            }
            Err(error) => {
                tracing::warn!(replica = context.name, member = %to, %error, "cannot send snapshot");
                let is_replaced =
                    error.code() == ErrorCode::Corrupt && replace_if_damaged(&context, &inbox, id).await;
                let code = if is_replaced { ErrorCode::Unavailable } else { error.code() };
                let delay = context.dir.offer_delays.lock().failed(to, code, begin, Instant::now());
                tokio::time::sleep(delay).await;
            }
        }
        if is_of_protocol {
            inbox.push(Mail::Input(Input::SnapshotSent(to, sent.is_ok())));
        }
    });
}

/// Requests a new snapshot if the one that could not be sent is damaged. Returns whether it is.
async fn replace_if_damaged(context: &DriverContext, inbox: &Inbox<Mail>, id: Option<SnapshotId>) -> bool {
    let dir = context.dir.clone();
    let Ok(Some(error)) = blocking(move || dir.check_snapshots(id?.index, &mut |_| {})).await else {
        return false;
    };
    tracing::warn!(replica = context.name, %error, "damaged snapshot, saving a new one");
    inbox.push(Mail::Input(Input::Damaged(DamagedFile::Snapshot)));
    true
}

/// Sends a snapshot, and keeps its files until the receiver has read the values that it lacks. If the log has moved on
/// meanwhile, the protocol offers a newer snapshot, which needs only the newer values.
async fn stream(dir: &ReplicaDir, peers: &Peers, address: &str, message: Message) -> Result<(), Error> {
    let reader = Arc::new(dir.snapshot_to_send(snapshot_of(&message)?)?);
    let total_bytes = reader.file().bytes;
    let unreachable = |error| Error::new(ErrorCode::Unavailable, reason(&error));
    let mut client = peers::client(peers.dialer.connect(address).await.map_err(unreachable)?);
    let failed = |status| Error::from(synod_proto::types::v1::Error::from_status(&status));
    if !reader.file_ids().is_empty() {
        let files = ChunkId::encode_all(reader.file_ids().iter().copied()).into();
        let offer = client.offer_files(OfferFilesRequest {
            message: Some(message.clone()),
            files,
            serves_pieces: true,
        });
        let silent =
            |_| Error::new(ErrorCode::Unavailable, "the receiver has not answered the offer of files");
        tokio::time::timeout(OFFER_TIMEOUT, offer).await.map_err(silent)?.map_err(failed)?;
    }
    let (chunks, outbound) = mpsc::channel(2);
    let first = SnapshotChunk {
        message: Some(message),
        total_bytes,
        serves_pieces: true,
        ..SnapshotChunk::default()
    };
    let _files = reader.clone();
    let reading = async move {
        let mut chunk = first;
        let mut offset = 0;
        // The channel closes if the receiver rejects the snapshot. Its response contains the reason.
        while chunks.send(chunk).await.is_ok() && offset < total_bytes {
            let reader = reader.clone();
            chunk = blocking(move || read_chunk(&reader, offset)).await??;
            offset += chunk.data.len() as u64;
        }
        Ok::<_, Error>(())
    };
    let (read, answered) = tokio::join!(reading, client.install_snapshot(ReceiverStream::new(outbound)));
    read?;
    answered.map(drop).map_err(failed)
}

/// Reads the next part of the snapshot.
fn read_chunk(reader: &SnapshotReader, offset: u64) -> Result<SnapshotChunk, Error> {
    let data = reader.read_chunk(offset, CHUNK_BYTES).map_err(ReplicaDirError::from)?;
    if data.is_empty() {
        return Err(Error::new(ErrorCode::Corrupt, "the snapshot file was truncated"));
    }
    Ok(SnapshotChunk { data, ..SnapshotChunk::default() })
}

/// Decodes a list of files from a peer.
pub(crate) fn file_ids(encoded: &[u8]) -> Result<Vec<ChunkId>, Error> {
    ChunkId::decode_all(encoded).ok_or_else(|| Error::new(ErrorCode::Invalid, "invalid list of files"))
}

/// Runs blocking disk operations.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| Error::new(ErrorCode::Internal, "internal error while transferring the snapshot"))
}

/// The ID of the snapshot that a message offers.
pub(crate) fn snapshot_of(message: &Message) -> Result<SnapshotId, Error> {
    let metadata = offered(message)?;
    Ok(SnapshotId { index: metadata.index, term: metadata.term })
}

pub(crate) fn offered(message: &Message) -> Result<SnapshotMetadata, Error> {
    let message = wire::message_from_wire(message.clone())?;
    message.snapshot.ok_or_else(|| Error::new(ErrorCode::Invalid, "the message offers no snapshot"))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use synod_harness::{GROUP, GroupOf, eventually};
    use synod_proto::admin::v1::{AddLearnerRequest, Phase};

    use crate::Node;

    #[tokio::test]
    async fn receiver_that_cannot_store_a_snapshot_gets_fewer_and_fewer_offers() {
        let mut cluster = GroupOf::<Node>::of_partitions(1, 1).await;
        cluster.start(1).await;
        let member = Some(cluster.prepare(1, 0).await);
        let obstacle = cluster.dir.path().join(format!("1/replicas/{GROUP}/0/snapshots"));
        let _ = std::fs::remove_dir_all(&obstacle);
        std::fs::write(&obstacle, "").unwrap();
        let (begin, request) =
            (Instant::now(), AddLearnerRequest { group: GROUP.into(), partition: 0, member });
        cluster.admin(0).await.add_learner(request).await.unwrap();
        eventually("5 offers have failed", async || {
            let page = cluster.nodes[&0].host.metrics.page();
            let mut counters =
                page.lines().filter(|line| line.starts_with("synod_replica_snapshots_failed_total{"));
            counters.any(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap() >= 5)
        })
        .await;
        assert!(begin.elapsed() >= Duration::from_millis(100 + 200 + 400 + 800));
        std::fs::remove_file(&obstacle).unwrap();
        std::fs::create_dir_all(&obstacle).unwrap();
        cluster.until(1, "has a snapshot", |replica| replica.phase() == Phase::Running).await;
    }
}
