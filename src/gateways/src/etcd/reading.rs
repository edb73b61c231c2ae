//! Reads of any size. A replica encodes the response from a snapshot, no faster than the client receives it.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message as _;
use synod_node::{Chunks, Unread};
use synod_proto::etcd::etcdserverpb::RangeResponse;
use synod_proto::keyspace::v1::ReadChunk;
use synod_proto::primitive::v1::scan::Operation;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;

use super::caller::{Caller, Gateway};
use super::errors::status;
use super::field::complete_bytes;

/// Maximum duration of a read. Its snapshot keeps all values in memory that are replaced meanwhile.
const DURATION_MAX: Duration = Duration::from_secs(3_600);

/// Maximum time that a read waits for its client.
const STALL_MAX: Duration = Duration::from_secs(300);

/// The chunks that wait between the replica and the gateway, until the read ends.
const QUEUED_BYTES: u64 = 512 << 10;

/// The chunks that wait for a client, until its call ends.
pub(super) const WAITING_BYTES: u64 = 64 << 10;

/// Size from which on a page is complete.
const PAGE_BYTES: usize = 512 << 10;

/// As [`WAITING_BYTES`], for a client that gets pages. One value can be larger than a page.
pub(super) const PAGED_BYTES: u64 = 3 << 19;

/// An encoded response without its header.
pub(super) struct Reading {
    /// The current revision at its start.
    pub(super) revision: i64,
    pub(super) length: u64,
    /// The bytes that were not taken yet, the first of them, and the others.
    left: u64,
    first: Option<Bytes>,
    others: mpsc::Receiver<Result<Bytes, Status>>,
}

/// The memory of a read.
struct Memory {
    waiting: Option<Unread>,
    queued: Option<Unread>,
}

impl Gateway {
    /// Starts a read, and reserves up to `waiting_bytes` for its call. Waits if too many responses are unread.
    pub(super) async fn read(
        &self,
        caller: &Caller,
        operation: &Operation,
        is_serializable: bool,
        waiting_bytes: u64,
    ) -> Result<(Reading, Option<Unread>), Status> {
        let start = async || measured(caller.scan(operation, is_serializable).await.map_err(status)?).await;
        let mut started = start().await?;
        let length = started.0.length;
        let memory = if let Some(memory) = self.memory(length, waiting_bytes) {
            memory
        } else {
            // A scan that waits would keep its chunks and its snapshot.
            drop(started);
            let memory = loop {
                caller.keyspace.until_space().await.map_err(status)?;
                if let Some(memory) = self.memory(length, waiting_bytes) {
                    break memory;
                }
            };
            started = start().await?;
            memory
        };
        let (ReadChunk { revision, length, data, .. }, chunks) = started;
        let (sender, others) = mpsc::channel(1);
        if (data.len() as u64) < length {
            tokio::spawn(timeout(DURATION_MAX, forward(chunks, sender, memory.queued)));
        }
        Ok((Reading { revision, length, left: length, first: Some(data), others }, memory.waiting))
    }

    fn memory(&self, length: u64, waiting_bytes: u64) -> Option<Memory> {
        let mut waiting = None;
        self.primitives.reserve_page(&mut waiting, length.min(waiting_bytes) as usize).ok()?;
        let queued = length.saturating_sub(waiting_bytes).min(QUEUED_BYTES) as usize;
        let queued = waiting.as_ref().filter(|_| queued > 0).map(|waiting| waiting.beside(queued));
        Some(Memory { waiting, queued })
    }
}

/// Waits for the first chunk that has the length.
async fn measured(mut chunks: Chunks) -> Result<(ReadChunk, Chunks), Status> {
    let measuring = async {
        loop {
            let chunk = next_chunk(&mut chunks).await?.ok_or_else(|| unreadable("it is incomplete"))?;
            if chunk.revision > 0 {
                return Ok(chunk);
            }
        }
    };
    let first = timeout(DURATION_MAX, measuring).await.unwrap_or_else(|_| Err(too_slow()))?;
    Ok((first, chunks))
}

async fn next_chunk(chunks: &mut Chunks) -> Result<Option<ReadChunk>, Status> {
    let Some(chunk) = chunks.next().await.map_err(status)? else { return Ok(None) };
    let mut chunk = ReadChunk::decode(chunk).map_err(unreadable)?;
    chunk.error.take().map_or(Ok(Some(chunk)), |error| Err(status(error.into())))
}

/// Passes the data on while the client takes it. The transport does not poll a response whose client has stalled, so only a task
/// can end the scan then.
async fn forward(mut chunks: Chunks, sender: mpsc::Sender<Result<Bytes, Status>>, _queued: Option<Unread>) {
    while let Ok(Ok(place)) = timeout(STALL_MAX, sender.reserve()).await
        && let Some(chunk) = next_chunk(&mut chunks).await.transpose()
    {
        place.send(chunk.map(|chunk| chunk.data));
    }
}

fn too_slow() -> Status {
    Status::deadline_exceeded(
        "the client has read nothing for 5 minutes, or the response has taken an hour: use a limit",
    )
}

impl Reading {
    /// The next bytes, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        while self.left > 0 {
            let data = match self.first.take() {
                Some(first) => first,
                None => self.others.recv().await.ok_or_else(too_slow)??,
            };
            self.left =
                self.left.checked_sub(data.len() as u64).ok_or_else(|| unreadable("it is too long"))?;
            if !data.is_empty() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    pub(super) fn into_parts(self) -> BoxStream<'static, Result<Bytes, Status>> {
        stream::try_unfold(self, async |mut reading| Ok(reading.next().await?.map(|part| (part, reading))))
            .boxed()
    }

    /// The response of a range in pages, each with whether it is the last one. Only that has the count.
    pub(super) fn into_pages(self) -> BoxStream<'static, Result<(RangeResponse, bool), Status>> {
        let pages = stream::try_unfold(Some((self, BytesMut::new())), async |state| {
            let Some((mut reading, mut received)) = state else { return Ok(None) };
            // The last bytes are `more` and `count`, which must stay together.
            while (reading.left <= PAGE_BYTES as u64
                || received.len() < PAGE_BYTES
                || complete_bytes(&received) == 0)
                && let Some(part) = reading.next().await?
            {
                received.extend_from_slice(&part);
            }
            let page = received.split_to(complete_bytes(&received)).freeze();
            let is_last = reading.left == 0;
            let page = RangeResponse::decode(page).map_err(unreadable)?;
            Ok(Some(((page, is_last), (!is_last).then_some((reading, received)))))
        });
        pages.boxed()
    }
}

fn unreadable(why: impl std::fmt::Display) -> Status {
    Status::internal(format!("cannot read the response of the replica: {why}"))
}
