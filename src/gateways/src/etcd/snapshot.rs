//! The call `Snapshot`: the keyspace at one revision, as a file that etcd can restore.
//!
//! ```text
//!   replica on this node ──► pages by key ──► scratch file, sorted by revision ──► bbolt pages ──► client
//! ```
//!
//! All file operations are on another thread. The replica is read before anything is sent, so a slow client cannot make the
//! revision too old.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_etcd_file::Builder;
use synod_node::{Primitives, read_whole_revisions};
use synod_proto::etcd::etcdserverpb::SnapshotResponse;
use synod_proto::etcd::mvccpb::{Event, KeyValue};
use synod_proto::keyspace::v1::record::Item;
use synod_proto::keyspace::v1::{ChangesRequest, ExportRequest, ExportResponse, Record};
use synod_proto::primitive::v1::query::Operation;
use synod_types::Index;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::VERSION;
use super::caller::Caller;
use super::errors::status;

/// Size of a response.
const BLOB_BYTES: usize = 256 << 10;

/// Maximum time that a client can leave a response unread, and that it waits for another client's snapshot.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The disk must have this much space in addition to the reserve of the replicas: the scratch file grows in large steps.
const SPARE_BYTES: u64 = 32 << 20;

/// Lets a node write one snapshot at a time.
pub(super) struct Snapshots(Arc<Semaphore>);

impl Default for Snapshots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl Snapshots {
    /// Reads the keyspace, and streams the file.
    pub(super) async fn save(
        &self,
        caller: Caller,
        node: Primitives,
    ) -> Result<BoxStream<'static, Result<SnapshotResponse, Status>>, Status> {
        // A client without the permission must not wait, or make others wait.
        first_page(&caller).await?;
        let turn = timeout(WAIT_MAX, self.0.clone().acquire_owned()).await.ok().and_then(Result::ok);
        let turn = turn
            .ok_or_else(|| Status::unavailable("this node is sending another snapshot: try again later"))?;
        let ((pages, unwritten), (blobs, unsent)) = (mpsc::channel(1), mpsc::channel(1));
        let writing = spawn_blocking(move || {
            let _turn = turn;
            write(&node, unwritten, &blobs)
        });
        let header = caller.header(read(&caller, pages).await?);
        let response = move |blob| Ok(SnapshotResponse { header, version: VERSION.to_owned(), ..blob });
        let failure = async { writing.await.unwrap_or_else(|error| Err(io::Error::other(error))).err() };
        let failure = stream::once(failure).filter_map(async |error| Some(Err(not_written(&error?))));
        Ok(ReceiverStream::new(until_stalled(unsent)).map(response).chain(failure).boxed())
    }
}

/// The first page is linearizable. Returns it with its index.
async fn first_page(caller: &Caller) -> Result<(ExportResponse, Index), Status> {
    caller.renewed().read(Operation::KeyspaceExport(ExportRequest::default())).await.map_err(status)
}

/// Passes all pages of one revision to the writer, unless that fails. Returns the revision.
async fn read(caller: &Caller, pages: Sender<ExportResponse>) -> Result<i64, Status> {
    let (mut page, index) = first_page(caller).await?;
    let ExportResponse { revision, users_index, first_write_index, .. } = page;
    page.records.extend(deletions(caller, revision, index).await?);
    loop {
        // Users and roles come first. So they are from one moment, unless a later page has seen a change.
        let has_users =
            page.records.iter().any(|record| matches!(record.item, Some(Item::User(_) | Item::Role(_))));
        if page.first_write_index != first_write_index || (has_users && page.users_index != users_index) {
            return Err(changed("was deleted or got other users"));
        }
        let start = page.next.clone();
        if pages.send(page).await.is_err() || start.is_empty() {
            return Ok(revision);
        }
        let next = Operation::KeyspaceExport(ExportRequest { revision, start, ..Default::default() });
        page = caller.renewed().read_here(next, index).await.map_err(status)?;
    }
}

/// The keys that a revision has deleted.
async fn deletions(caller: &Caller, revision: i64, index: Index) -> Result<Vec<Record>, Status> {
    let request = ChangesRequest { after_revision: revision - 1, ..Default::default() };
    let read =
        |page| async move { caller.renewed().read_here(Operation::KeyspaceChanges(page), index).await };
    // A decoded key keeps the whole buffer of its page.
    let deleted = |event: Event| {
        let version = event.kv.filter(|version| version.version == 0)?;
        Some(KeyValue { key: Bytes::copy_from_slice(&version.key), value: Bytes::new(), ..version })
    };
    let (changes, found) = read_whole_revisions(request, read, deleted).await.map_err(status)?;
    if found.compacted_revision > revision {
        return Err(changed("was compacted"));
    }
    let deleted =
        changes.into_iter().filter(|(at, _)| *at == revision).flat_map(|(_, events)| events).flatten();
    Ok(deleted.map(|version| Record { item: Some(Item::Version(version)) }).collect())
}

fn changed(how: &str) -> Status {
    Status::unavailable(format!("the keyspace {how} while the snapshot was read: try again"))
}

fn not_written(error: &io::Error) -> Status {
    if error.kind() == io::ErrorKind::StorageFull {
        let message =
            "the volume of this node has no space for a copy of the current keys: increase its size";
        return Status::resource_exhausted(message);
    }
    Status::internal(format!("cannot write the snapshot: {error}"))
}

/// Turns the pages into the database, followed by its checksum. Blocks.
fn write(
    node: &Primitives,
    mut pages: Receiver<ExportResponse>,
    blobs: &Sender<SnapshotResponse>,
) -> io::Result<()> {
    let scratch_dir = || node.scratch_dir(SPARE_BYTES).ok_or(io::ErrorKind::StorageFull);
    let mut page = pages.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)?;
    let ExportResponse { revision, users_enabled, auth_revision, .. } = page;
    let mut builder = Builder::new(revision, tempfile::tempfile_in(scratch_dir()?)?);
    loop {
        page.records.into_iter().filter_map(|record| record.item).try_for_each(|item| builder.add(item))?;
        if page.next.is_empty() {
            break;
        }
        page = pages.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)?;
        scratch_dir()?;
    }
    let built = builder.finish(users_enabled, auth_revision)?;
    let mut output = Blobs { blobs, remaining_bytes: built.database_bytes() };
    let checksum = built.write_database(BufWriter::with_capacity(BLOB_BYTES, &mut output))?;
    output.write_all(&checksum)
}

/// Passes bytes from the writing thread to the stream.
struct Blobs<'a> {
    blobs: &'a Sender<SnapshotResponse>,
    remaining_bytes: u64,
}

impl Write for Blobs<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let blob = Bytes::copy_from_slice(bytes.get(..BLOB_BYTES).unwrap_or(bytes));
        let length = blob.len();
        self.remaining_bytes = self.remaining_bytes.saturating_sub(length as u64);
        let response = SnapshotResponse { blob, remaining_bytes: self.remaining_bytes, ..Default::default() };
        self.blobs
            .blocking_send(response)
            .map(|()| length)
            .map_err(|_| io::Error::other("the client does not read it"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Passes responses on, until the client has left one unread for too long. That ends the writer, and frees its turn.
fn until_stalled(mut unsent: Receiver<SnapshotResponse>) -> Receiver<SnapshotResponse> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(response) = unsent.recv().await
            && sender.send_timeout(response, WAIT_MAX).await.is_ok()
        {}
    });
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writer_ends_when_the_client_does_not_read() {
        let (blobs, unsent) = mpsc::channel(1);
        let (_unread, started) = (until_stalled(unsent), tokio::time::Instant::now());
        while blobs.send(SnapshotResponse::default()).await.is_ok() {}
        assert_eq!(started.elapsed(), WAIT_MAX);
    }
}
