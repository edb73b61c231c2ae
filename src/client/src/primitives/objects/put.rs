//! Uploads an object: reads its content, and sends it in chunks.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, Stream};
use futures::{FutureExt as _, TryStreamExt as _};
use sha2::{Digest as _, Sha256};
use synod_proto::objects::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{ErrorCode, Version};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::watch;

use super::{IN_FLIGHT, Info, incomplete, info};
use crate::clock;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::partition::pipeline::SessionScope;

/// Default size of a chunk.
const CHUNK_BYTES: usize = 256 << 10;

/// A pending [`Objects::put`](super::Objects::put). Awaiting it returns the description of the stored object.
///
/// If it fails or is dropped, the chunks that were already sent are removed, unless it has an [upload ID](Put::upload_id).
#[must_use = "nothing is stored until it is awaited"]
pub struct Put<R> {
    handle: Handle,
    name: String,
    content: R,
    upload_id: Option<String>,
    chunk_bytes: usize,
    metadata: String,
    expected_version: Option<u64>,
    ttl_ms: Option<u64>,
}

/// The content that was read so far.
struct Content<R> {
    reader: R,
    digest: Sha256,
    chunks: u64,
    size: u64,
}

/// What is read from the content.
enum Part {
    Chunk { number: u64, data: Bytes },
    End { chunks: u64, size: u64, sha256: Bytes },
}

/// An upload in progress.
#[derive(Clone)]
struct Upload {
    handle: Handle,
    id: String,
    /// Number of chunks that the server has stored.
    stored: watch::Sender<u64>,
}

impl<R: AsyncRead + Send + Unpin + 'static> Put<R> {
    pub(super) const fn new(handle: Handle, name: String, content: R) -> Self {
        Self {
            handle,
            name,
            content,
            upload_id: None,
            chunk_bytes: CHUNK_BYTES,
            metadata: String::new(),
            expected_version: None,
            ttl_ms: None,
        }
    }

    /// Makes the upload resumable: if it was interrupted, put the same content with the same ID again. Only the rest is then
    /// sent. Use a new ID for each object, 1 to 128 bytes. The server removes an upload after 1 hour without progress.
    pub fn upload_id(mut self, id: impl Into<String>) -> Self {
        self.upload_id = Some(id.into());
        self
    }

    /// Sets the size of chunks, 1 byte to 1 MiB [default: 256 KiB]. Must not exceed the limit of the group for values.
    pub const fn chunk_bytes(mut self, bytes: usize) -> Self {
        self.chunk_bytes = bytes;
        self
    }

    /// Stores a text of up to 4,096 bytes with the object, for example JSON.
    pub fn metadata(mut self, metadata: impl Into<String>) -> Self {
        self.metadata = metadata.into();
        self
    }

    /// Fails with [`ErrorCode::Conflict`] unless the object has this version when the upload ends. 0: it must not exist.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected_version = Some(version.get());
        self
    }

    /// Deletes the object this long after its upload, 1 millisecond to 10 years [default: as in the options].
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl_ms = Some(clock::millis(ttl));
        self
    }

    async fn run(self) -> Result<Info> {
        let Self { handle, name, content, upload_id, chunk_bytes, metadata, expected_version, ttl_ms } = self;
        let mut content = Content { reader: content, digest: Sha256::new(), chunks: 0, size: 0 };
        let is_resumable = upload_id.is_some();
        let id = upload_id.unwrap_or_else(clock::unique_id);
        let mut abort = AbortOnDrop((!is_resumable).then(|| (handle.unguarded(), id.clone())));
        if is_resumable {
            content.skip(uploaded(&handle, id.clone()).await?).await?;
        }
        let upload =
            Upload { handle: handle.clone(), id: id.clone(), stored: watch::Sender::new(content.chunks) };
        let sent = content.parts(chunk_bytes.max(1)).map_ok(move |part| upload.clone().send(part));
        let end = sent.try_buffered(IN_FLIGHT).try_fold(None, |_, end| ready(Ok(end))).await?;
        let Some((chunks, size, sha256)) = end else { return Err(incomplete()) };
        let commit = wire::CommitRequest {
            primitive: None,
            name,
            upload_id: id,
            chunks,
            size,
            sha256,
            metadata,
            expected_version,
            ttl_ms,
        };
        let response: wire::CommitResponse =
            handle.write(handle.name_partition(), Write::ObjectsCommit(commit)).await?;
        abort.0 = None;
        info(response.object.ok_or_else(incomplete)?)
    }
}

impl<R: AsyncRead + Send + Unpin + 'static> IntoFuture for Put<R> {
    type Output = Result<Info>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

/// How much of an upload exists.
pub(super) async fn uploaded(handle: &Handle, upload_id: String) -> Result<wire::UploadedResponse> {
    let request = Read::ObjectsUploaded(wire::UploadedRequest { primitive: None, upload_id });
    Ok(handle.read(handle.name_partition(), request).await?.unwrap_or_default())
}

impl<R: AsyncRead + Send + Unpin + 'static> Content<R> {
    /// Reads up to `bytes`, fewer only at the end.
    async fn read(&mut self, bytes: u64) -> Result<Vec<u8>> {
        let mut data = Vec::new();
        let read = (&mut self.reader).take(bytes).read_to_end(&mut data).await;
        read.map_err(|error| Error::new(ErrorCode::Internal, format!("cannot read the content: {error}")))?;
        self.digest.update(&data);
        self.size += data.len() as u64;
        Ok(data)
    }

    /// Reads what was already uploaded.
    async fn skip(&mut self, uploaded: wire::UploadedResponse) -> Result<()> {
        while self.size < uploaded.size {
            let left = uploaded.size - self.size;
            if self.read(left.min(CHUNK_BYTES as u64)).await?.is_empty() {
                let message = "the upload has more data than the content: use a new upload ID";
                return Err(Error::new(ErrorCode::Conflict, message));
            }
        }
        self.chunks = uploaded.chunks;
        Ok(())
    }

    /// Reads the rest in chunks.
    fn parts(self, chunk_bytes: usize) -> impl Stream<Item = Result<Part>> + Send {
        stream::try_unfold(Some(self), move |content| async move {
            let Some(mut content) = content else { return Ok(None) };
            let data = content.read(chunk_bytes as u64).await?;
            if data.is_empty() {
                let Self { digest, chunks, size, .. } = content;
                let sha256 = Bytes::copy_from_slice(&digest.finalize());
                return Ok(Some((Part::End { chunks, size, sha256 }, None)));
            }
            let number = content.chunks;
            content.chunks += 1;
            Ok(Some((Part::Chunk { number, data: data.into() }, Some(content))))
        })
    }
}

impl Upload {
    /// Sends a chunk. At the end, returns the number of chunks, the size and the digest.
    async fn send(self, part: Part) -> Result<Option<(u64, u64, Bytes)>> {
        match part {
            Part::Chunk { number, data } => self.append(number, data).await.map(|()| None),
            Part::End { chunks, size, sha256 } => Ok(Some((chunks, size, sha256))),
        }
    }

    async fn append(&self, number: u64, data: Bytes) -> Result<()> {
        loop {
            let is_next = *self.stored.borrow() >= number;
            let request = wire::AppendRequest {
                primitive: None,
                upload_id: self.id.clone(),
                number,
                data: data.clone(),
            };
            let append = Write::ObjectsAppend(request);
            let appended: Result<wire::AppendResponse> =
                self.handle.write(self.handle.name_partition(), append).await;
            match appended {
                // This chunk has overtaken an earlier one.
                Err(error) if error.code() == ErrorCode::NotFound && !is_next => {
                    let _ = self.stored.subscribe().wait_for(|stored| *stored >= number).await;
                }
                Err(error) => return Err(error),
                Ok(response) => {
                    self.stored.send_modify(|stored| *stored = response.chunks.max(*stored));
                    return Ok(());
                }
            }
        }
    }
}

/// Removes an upload when dropped, unless it was committed.
struct AbortOnDrop(Option<(Handle, String)>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some((handle, upload_id)) = self.0.take() {
            let abort = Write::ObjectsAbort(wire::AbortRequest { primitive: None, upload_id });
            handle.write_detached(handle.name_partition(), abort, SessionScope::Any);
        }
    }
}
