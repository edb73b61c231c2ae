//! Downloads an object, and verifies its content.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use sha2::{Digest as _, Sha256};
use synod_proto::objects::v1 as wire;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::ErrorCode;

use super::{IN_FLIGHT, Info, info};
use crate::error::{Error, Result};
use crate::handle::Handle;

/// An object whose content is a stream. Only a few chunks of it are in memory.
///
/// The stream ends with an error if the content does not have the size and the SHA-256 of the object. So the content is complete
/// only when the stream has ended without an error. If the object is replaced or deleted, its content stays readable for 5
/// minutes, unless an upload needs its space. After that, the stream returns [`ErrorCode::Conflict`].
pub struct Object {
    info: Info,
    content: BoxStream<'static, Result<Bytes>>,
}

impl Object {
    pub(super) fn new(handle: Handle, object: wire::Object) -> Result<Self> {
        let (content, chunks) = (object.content, object.chunks);
        let info = info(object)?;
        let chunks = stream::iter(0..chunks).map(move |number| read(handle.clone(), content, number));
        let content = verified(chunks.buffered(IN_FLIGHT).boxed(), &info).boxed();
        Ok(Self { info, content })
    }

    /// The description of the object.
    pub const fn info(&self) -> &Info {
        &self.info
    }

    /// Reads the whole content into memory.
    ///
    /// # Errors
    /// As the stream.
    pub async fn into_bytes(self) -> Result<Bytes> {
        let mut whole = Vec::new();
        let mut content = self.content;
        while let Some(part) = content.try_next().await? {
            whole.extend_from_slice(&part);
        }
        Ok(whole.into())
    }
}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Object").field("info", &self.info).finish_non_exhaustive()
    }
}

impl Stream for Object {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.content.poll_next_unpin(context)
    }
}

async fn read(handle: Handle, content: u64, number: u64) -> Result<Bytes> {
    let request = Read::ObjectsRead(wire::ReadRequest { primitive: None, content, number });
    let found: Option<wire::ReadResponse> = handle.read(handle.name_partition(), request).await?;
    found.map(|found| found.data).ok_or_else(|| {
        let message = "the object was replaced or deleted while it was read: read it again";
        Error::new(ErrorCode::Conflict, message)
    })
}

/// Passes the chunks on. Adds an error at the end if they are not the content of the object.
fn verified(
    chunks: BoxStream<'static, Result<Bytes>>,
    info: &Info,
) -> impl Stream<Item = Result<Bytes>> + Send + use<> {
    let expected = (info.size, info.sha256.0);
    stream::try_unfold((chunks, Sha256::new(), 0), move |(mut chunks, mut digest, size)| async move {
        if let Some(chunk) = chunks.try_next().await? {
            digest.update(&chunk);
            let size = size + chunk.len() as u64;
            return Ok(Some((chunk, (chunks, digest, size))));
        }
        let sha256: [u8; 32] = digest.finalize().into();
        if (size, sha256) == expected {
            return Ok(None);
        }
        Err(Error::new(ErrorCode::Corrupt, "the content of the object does not match its size or SHA-256"))
    })
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use synod_types::Version;

    use super::super::Sha256 as Digest;
    use super::*;

    #[tokio::test]
    async fn content_with_another_digest_ends_with_an_error() {
        let info = Info {
            metadata: String::new(),
            name: "a".into(),
            size: 2,
            sha256: Digest(Sha256::digest(b"ab").into()),
            version: Version(1),
            modified: SystemTime::UNIX_EPOCH,
        };
        for (sent, is_valid) in [("ab", true), ("ax", false), ("a", false), ("abc", false)] {
            let parts: Vec<Result<Bytes>> =
                sent.bytes().map(|byte| Ok(Bytes::copy_from_slice(&[byte]))).collect();
            let seen: Vec<_> = verified(stream::iter(parts).boxed(), &info).collect().await;
            assert_eq!(seen.iter().filter(|part| part.is_ok()).count(), sent.len());
            let error = seen.last().unwrap().as_ref().err().map(Error::code);
            assert_eq!(error, (!is_valid).then_some(ErrorCode::Corrupt), "{sent}");
        }
    }
}
