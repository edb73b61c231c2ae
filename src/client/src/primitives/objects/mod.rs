//! Objects: large byte strings under names, which are uploaded and downloaded in chunks.

mod get;
mod put;

use std::fmt;
use std::time::{Duration, SystemTime};

use futures::stream::BoxStream;
use synod_proto::objects::v1 as wire;
use synod_proto::objects::v1::event::Event as WireChange;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{ErrorCode, Version};
use tokio::io::AsyncRead;

pub use self::get::Object;
pub use self::put::Put;
pub use super::options::Options;
use super::pages;
use super::span::Span;
use crate::error::{Error, Result};
use crate::events::{Events, Filter};
use crate::handle::handle;

/// Maximum number of chunks that are sent or read at the same time.
const IN_FLIGHT: usize = 8;

handle! {
    /// A replicated store of large byte strings, for example files.
    ///
    /// Objects can be larger than the memory of clients and replicas. An object becomes visible when it is complete, and
    /// replaces the previous one at once.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use futures::TryStreamExt as _;
    ///
    /// let models = group.objects("models");
    /// models.put("latest", &b"any tokio::io::AsyncRead"[..]).await?;
    /// if let Some(mut object) = models.get("latest").await? {
    ///     while let Some(part) = object.try_next().await? {
    ///         println!("{} of {} bytes", part.len(), object.info().size);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    Objects, Objects
}

/// The SHA-256 of an object. Its text form is hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sha256(pub [u8; 32]);

impl fmt::Display for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The description of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// The name.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// The digest of the content.
    pub sha256: Sha256,
    /// The version, assigned when the object was stored.
    pub version: Version,
    /// When the object was stored, by the clock of the group.
    pub modified: SystemTime,
    /// The text from [`Put::metadata`].
    pub metadata: String,
}

/// A change of [`Objects`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// An object was added or replaced.
    Stored {
        /// The new object.
        info: Info,
    },
    /// An object was deleted, or has expired.
    Deleted {
        /// The name.
        name: String,
    },
    /// All objects were deleted.
    Cleared,
}

fn info(object: wire::Object) -> Result<Info> {
    let wire::Object { name, size, sha256, version, modified_ms, content: _, chunks: _, metadata } = object;
    let sha256 = <[u8; 32]>::try_from(&*sha256).map_err(|_| incomplete())?;
    let modified = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(modified_ms));
    let modified = modified.unwrap_or(SystemTime::UNIX_EPOCH);
    Ok(Info { name, size, sha256: Sha256(sha256), version: Version(version), modified, metadata })
}

fn incomplete() -> Error {
    Error::new(ErrorCode::Internal, "the server sent an incomplete description of an object")
}

impl Objects {
    /// Stores the content of a reader under a name, and replaces the previous object. Awaiting the result reads and sends the
    /// content. Only a few chunks of it are in memory.
    pub fn put<R: AsyncRead + Send + Unpin + 'static>(&self, name: impl Into<String>, content: R) -> Put<R> {
        Put::new(self.handle.clone(), name.into(), content)
    }

    /// Returns an object as a stream of its content, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, name: impl Into<String>) -> Result<Option<Object>> {
        let found = self.description(name.into()).await?;
        found.map(|object| Object::new(self.handle.clone(), object)).transpose()
    }

    /// Returns the description of an object, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn info(&self, name: impl Into<String>) -> Result<Option<Info>> {
        self.description(name.into()).await?.map(info).transpose()
    }

    /// Returns how many bytes of an [upload](Put::upload_id) are stored. 0 if it does not exist, or was completed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn uploaded(&self, upload_id: impl Into<String>) -> Result<u64> {
        Ok(put::uploaded(&self.handle, upload_id.into()).await?.size)
    }

    async fn description(&self, name: String) -> Result<Option<wire::Object>> {
        let request = Read::ObjectsInfo(wire::InfoRequest { primitive: None, name });
        let found: Option<wire::InfoResponse> =
            self.handle.read(self.handle.name_partition(), request).await?;
        Ok(found.and_then(|found| found.object))
    }

    /// Streams the descriptions of all objects whose names start with `prefix`, in the order of their names. The stream ends
    /// after an error.
    pub fn list(&self, prefix: impl Into<String>) -> BoxStream<'static, Result<Info>> {
        self.list_in(Span::from(..).prefix(prefix))
    }

    /// As [`Objects::list`], for the names in a range such as `"a".."n"`, or in a [`Span`].
    pub fn list_in(&self, range: impl Into<Span>) -> BoxStream<'static, Result<Info>> {
        let handle = self.handle.clone();
        pages::in_span::<Info>(
            range.into(),
            |object| object.name.as_str(),
            move |start, end, limit| {
                let handle = handle.clone();
                Box::pin(async move {
                    let list =
                        Read::ObjectsList(wire::ListRequest { start, end, limit, ..Default::default() });
                    let page: Option<wire::ListResponse> = handle.read(handle.name_partition(), list).await?;
                    let wire::ListResponse { objects, more } = page.unwrap_or_default();
                    Ok((objects.into_iter().map(info).collect::<Result<_>>()?, more))
                })
            },
        )
    }

    /// Deletes an object. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn delete(&self, name: impl Into<String>) -> Result<bool> {
        let delete = Write::ObjectsDelete(wire::DeleteRequest { primitive: None, name: name.into() });
        let response: Option<wire::DeleteResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), delete).await?;
        Ok(response.unwrap_or_default().deleted)
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Objects(options.into_wire())).await
    }

    /// As [`Objects::delete`], only if the object has this version.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) if it has another version, or does not exist.
    /// See also [`Error`](crate::Error).
    pub async fn delete_if_version(&self, name: impl Into<String>, version: Version) -> Result<bool> {
        Self { handle: self.handle.expecting(Some(version.get())) }.delete(name).await
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change)
    }
}

impl Events<Change> {
    /// Only changes of this object, and [`Change::Cleared`].
    pub fn name(self, name: impl Into<String>) -> Self {
        self.filter(Filter::Key(name.into()))
    }

    /// Only changes of objects whose names start with this, and [`Change::Cleared`].
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        self.filter(Filter::Prefix(prefix.into()))
    }
}

fn change(event: WireEvent) -> Option<Change> {
    let WireEvent::Objects(wire::Event { event: Some(change) }) = event else { return None };
    match change {
        WireChange::Stored(wire::event::Stored { object }) => {
            Some(Change::Stored { info: info(object?).ok()? })
        }
        WireChange::Deleted(wire::event::Deleted { name }) => Some(Change::Deleted { name }),
        WireChange::Cleared(wire::event::Cleared {}) => Some(Change::Cleared),
    }
}
