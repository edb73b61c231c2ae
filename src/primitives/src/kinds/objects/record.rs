//! Stored records of objects. The tags are persisted: they and their meaning never change.

use bytes::Bytes;
use synod_proto::objects::v1::Object;

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::timers::StoredTimer;
use crate::records::keys::Record;

/// The state of all objects as a whole.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Header {
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    #[prost(uint64, tag = "2")]
    pub(super) objects: u64,
    #[prost(uint64, tag = "3")]
    pub(super) uploads: u64,
    /// The number of contents of replaced and deleted objects that are still readable.
    #[prost(uint64, tag = "4")]
    pub(super) replaced: u64,
}

/// An object.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Stored {
    /// Identifies the chunks.
    #[prost(uint64, tag = "1")]
    pub(super) content: u64,
    #[prost(uint64, tag = "2")]
    pub(super) chunks: u64,
    #[prost(uint64, tag = "3")]
    pub(super) size: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) sha256: Bytes,
    #[prost(uint64, tag = "5")]
    pub(super) version: u64,
    #[prost(uint64, tag = "6")]
    pub(super) modified_ms: u64,
    #[prost(string, tag = "7")]
    pub(super) upload_id: String,
    #[prost(string, tag = "8")]
    pub(super) metadata: String,
    /// When the TTL ends.
    #[prost(message, optional, tag = "9")]
    pub(super) timer: Option<StoredTimer>,
}

/// An upload.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Upload {
    /// The index of the command that appended the first chunk.
    #[prost(uint64, tag = "1")]
    pub(super) content: u64,
    #[prost(uint64, tag = "2")]
    pub(super) chunks: u64,
    #[prost(uint64, tag = "3")]
    pub(super) size: u64,
    /// The SHA-256 of the chunks, as far as it is computed.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) digest: Vec<u8>,
    /// When the last chunk was appended.
    #[prost(uint64, tag = "5")]
    pub(super) progress_ms: u64,
    /// When to check whether the upload is abandoned.
    #[prost(message, optional, tag = "6")]
    pub(super) timer: Option<StoredTimer>,
}

impl Header {
    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Header, b"", "header of objects")?.unwrap_or_default())
    }

    /// Stores the header, or removes it if nothing is stored.
    pub(super) fn write(self, context: &mut Context<'_>) -> Outcome<()> {
        if self.objects + self.uploads + self.replaced == 0 {
            context.delete(Record::Header, b"")?;
        } else {
            context.write(Record::Header, b"", &self)?;
        }
        Ok(())
    }
}

impl Stored {
    /// Reads an object. `contents` is the view of the contents.
    pub(super) fn read(contents: &View<'_>, name: &str) -> Outcome<Option<Self>> {
        contents.read(Record::Item, name.as_bytes(), "object")
    }

    pub(super) fn described(self, name: String) -> Object {
        let Self { content, chunks, size, sha256, version, modified_ms, metadata, .. } = self;
        Object { name, size, sha256, version, modified_ms, content, chunks, metadata }
    }
}

impl Upload {
    /// Reads an upload. `contents` is the view of the contents.
    pub(super) fn read(contents: &View<'_>, upload_id: &str) -> Outcome<Option<Self>> {
        contents.read(Record::Request, upload_id.as_bytes(), "upload")
    }
}

/// Decodes a stored name.
pub(super) fn name(stored: &[u8]) -> Outcome<String> {
    String::from_utf8(stored.to_vec()).map_err(|_| Failure::unreadable("name of an object"))
}
