//! The indexed map: string keys with byte strings, in the order in which they were added.

use std::ops::Range;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use synod_proto::indexed_map::v1 as wire;
use synod_proto::indexed_map::v1::event::Event as WireChange;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::Version;

pub use super::options::Options;
use super::{expected, pages};
use crate::error::Result;
use crate::events::{Events, Filter};
use crate::handle::declare::ttl;
use crate::handle::{Handle, handle};

handle! {
    /// A replicated map whose entries also have an index: 1, 2, 3, and so on, in the order in which they were added.
    ///
    /// An entry keeps its index until it is removed, and no index is used twice. So a reader can remember how far it has
    /// come.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let jobs = group.indexed_map("jobs");
    /// let first = jobs.append("build", "make").await?;
    /// jobs.append("test", "make test").await?;
    /// let next = jobs.next_after(first).await?.unwrap();
    /// assert_eq!(next.key, "test");
    /// # Ok(())
    /// # }
    /// ```
    IndexedMap, IndexedMap
}

/// An entry of an [`IndexedMap`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The index.
    pub index: u64,
    /// The key.
    pub key: String,
    /// The value.
    pub value: Bytes,
    /// The version, assigned by the last write.
    pub version: Version,
}

/// Selects an entry by its key or by its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryId {
    /// The key.
    Key(String),
    /// The index.
    Index(u64),
}

impl From<&str> for EntryId {
    fn from(key: &str) -> Self {
        Self::Key(key.to_owned())
    }
}

impl From<String> for EntryId {
    fn from(key: String) -> Self {
        Self::Key(key)
    }
}

impl From<u64> for EntryId {
    fn from(index: u64) -> Self {
        Self::Index(index)
    }
}

impl EntryId {
    fn into_wire(self) -> (String, u64) {
        match self {
            Self::Key(key) => (key, 0),
            Self::Index(index) => (String::new(), index),
        }
    }
}

/// A change of an [`IndexedMap`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// An entry was added.
    Appended {
        /// The entry.
        entry: Entry,
    },
    /// An entry was overwritten.
    Updated {
        /// The entry.
        entry: Entry,
        /// The entry before.
        previous: Entry,
    },
    /// An entry was removed, or its TTL expired.
    Removed {
        /// The last state of the entry.
        entry: Entry,
        /// Whether the TTL expired.
        expired: bool,
    },
    /// All entries were removed.
    Cleared,
}

impl From<wire::Entry> for Entry {
    fn from(wire::Entry { index, key, value, version }: wire::Entry) -> Self {
        Self { index, key, value, version: Version(version) }
    }
}

impl IndexedMap {
    /// Adds an entry and returns its index. Fails with
    /// [`ErrorCode::AlreadyExists`](synod_types::ErrorCode::AlreadyExists) if the key exists. Awaiting the result sends the
    /// write.
    pub fn append(&self, key: impl Into<String>, value: impl Into<Bytes>) -> Append {
        let request = wire::AppendRequest { key: key.into(), value: value.into(), ..Default::default() };
        Append { handle: self.handle.clone(), request }
    }

    /// Replaces the value of an entry and returns its new version. Fails with
    /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if it does not exist. Awaiting the result sends the write.
    pub fn update(&self, entry: impl Into<EntryId>, value: impl Into<Bytes>) -> Update {
        let (key, index) = entry.into().into_wire();
        let request = wire::UpdateRequest { key, index, value: value.into(), ..Default::default() };
        Update { handle: self.handle.clone(), request, expected: None }
    }

    /// Removes an entry and returns it, or `None` if it did not exist. Awaiting the result sends the write.
    pub fn remove(&self, entry: impl Into<EntryId>) -> Remove {
        let (key, index) = entry.into().into_wire();
        let request = wire::RemoveRequest { key, index, ..Default::default() };
        Remove { handle: self.handle.clone(), request, expected: None }
    }

    /// Returns an entry, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, entry: impl Into<EntryId>) -> Result<Option<Entry>> {
        let (key, index) = entry.into().into_wire();
        let get = Read::IndexedMapGet(wire::GetRequest { primitive: None, key, index });
        let found: Option<wire::GetResponse> = self.handle.read(self.handle.name_partition(), get).await?;
        Ok(found.and_then(|found| found.entry).map(Entry::from))
    }

    /// Returns the entry with the lowest index.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn first(&self) -> Result<Option<Entry>> {
        self.neighbor(0, false).await
    }

    /// Returns the entry with the highest index.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn last(&self) -> Result<Option<Entry>> {
        self.neighbor(0, true).await
    }

    /// Returns the next entry after an index, which can be that of a removed entry.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn next_after(&self, index: u64) -> Result<Option<Entry>> {
        self.neighbor(index, false).await
    }

    /// Returns the last entry before an index, which can be that of a removed entry.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn last_before(&self, index: u64) -> Result<Option<Entry>> {
        if index == 0 { Ok(None) } else { self.neighbor(index, true).await }
    }

    async fn neighbor(&self, after: u64, backward: bool) -> Result<Option<Entry>> {
        let page =
            list(&self.handle, wire::ListRequest { after, backward, limit: 1, ..Default::default() }).await?;
        Ok(page.entries.into_iter().next().map(Entry::from))
    }

    /// Streams the entries after an index, in ascending order of their indexes. The stream ends after an error.
    ///
    /// Up to 1,000 entries reflect a single point in time. Later ones can be newer.
    pub fn entries(&self, after: u64) -> BoxStream<'static, Result<Entry>> {
        self.entries_in(after.saturating_add(1)..u64::MAX, None)
    }

    /// As [`IndexedMap::entries`], for the indexes in a range, and at most `limit` entries.
    pub fn entries_in(&self, range: Range<u64>, limit: Option<usize>) -> BoxStream<'static, Result<Entry>> {
        let (handle, end, limit) = (self.handle.clone(), Some(range.end), limit.unwrap_or(usize::MAX));
        pages::limited::<Entry, u64>(range.start.saturating_sub(1), limit, move |after, limit| {
            let handle = handle.clone();
            Box::pin(async move {
                let request = wire::ListRequest { after, end, limit, ..Default::default() };
                let wire::ListResponse { entries, more, .. } = list(&handle, request).await?;
                let next = entries.last().map(|entry| entry.index).filter(|_| more);
                Ok((entries.into_iter().map(Entry::from).collect(), next))
            })
        })
    }

    /// Returns the number of entries.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn len(&self) -> Result<u64> {
        Ok(list(&self.handle, wire::ListRequest { limit: 1, ..Default::default() }).await?.total)
    }

    /// Removes all entries and returns their number. Their indexes are not used again.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn clear(&self) -> Result<u64> {
        let clear = Write::IndexedMapClear(wire::ClearRequest::default());
        let response: Option<wire::ClearResponse> =
            self.handle.write_if_exists(self.handle.name_partition(), clear).await?;
        Ok(response.unwrap_or_default().removed)
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::IndexedMap(options.into_wire())).await
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change)
    }
}

async fn list(handle: &Handle, request: wire::ListRequest) -> Result<wire::ListResponse> {
    let list = Read::IndexedMapList(request);
    Ok(handle.read(handle.name_partition(), list).await?.unwrap_or_default())
}

impl Events<Change> {
    /// Only changes of this key, and [`Change::Cleared`].
    pub fn key(self, key: impl Into<String>) -> Self {
        self.filter(Filter::Key(key.into()))
    }
}

fn change(event: WireEvent) -> Option<Change> {
    let WireEvent::IndexedMap(wire::Event { event: Some(change) }) = event else { return None };
    let of = |entry: Option<wire::Entry>| entry.unwrap_or_default().into();
    Some(match change {
        WireChange::Appended(wire::event::Appended { entry }) => Change::Appended { entry: of(entry) },
        WireChange::Updated(wire::event::Updated { entry, previous }) => {
            Change::Updated { entry: of(entry), previous: of(previous) }
        }
        WireChange::Removed(wire::event::Removed { entry, expired }) => {
            Change::Removed { entry: of(entry), expired }
        }
        WireChange::Cleared(wire::event::Cleared {}) => Change::Cleared,
    })
}

ttl!("entry": Append, Update);

/// A pending [`IndexedMap::append`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Append {
    handle: Handle,
    request: wire::AppendRequest,
}

impl Append {
    /// Sends the write, and returns the new entry instead of only its index.
    ///
    /// # Errors
    /// As [`IndexedMap::append`].
    pub async fn entry(self) -> Result<Entry> {
        let (key, value) = (self.request.key.clone(), self.request.value.clone());
        let append = Write::IndexedMapAppend(self.request);
        let wire::AppendResponse { index, version } =
            self.handle.write(self.handle.name_partition(), append).await?;
        Ok(Entry { index, key, value, version: Version(version) })
    }
}

impl IntoFuture for Append {
    type Output = Result<u64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move { Ok(self.entry().await?.index) }.boxed()
    }
}

/// A pending [`IndexedMap::update`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Update {
    handle: Handle,
    request: wire::UpdateRequest,
    expected: Option<Version>,
}

impl Update {
    /// Writes only if the entry has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict).
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }

    /// Sends the write, and returns the new entry instead of only its version.
    ///
    /// # Errors
    /// As [`IndexedMap::update`].
    pub async fn entry(self) -> Result<Entry> {
        let (value, expected_version) = (self.request.value.clone(), expected(self.expected)?);
        let update = Write::IndexedMapUpdate(wire::UpdateRequest { expected_version, ..self.request });
        let wire::UpdateResponse { version, previous } =
            self.handle.write(self.handle.name_partition(), update).await?;
        let wire::Entry { index, key, .. } = previous.unwrap_or_default();
        Ok(Entry { index, key, value, version: Version(version) })
    }
}

impl IntoFuture for Update {
    type Output = Result<Version>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move { Ok(self.entry().await?.version) }.boxed()
    }
}

/// A pending [`IndexedMap::remove`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is removed until it is awaited"]
pub struct Remove {
    handle: Handle,
    request: wire::RemoveRequest,
    expected: Option<Version>,
}

impl Remove {
    /// Removes the entry only if it has this version. Otherwise fails with
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict), or with
    /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if it does not exist.
    pub const fn if_version(mut self, version: Version) -> Self {
        self.expected = Some(version);
        self
    }
}

impl IntoFuture for Remove {
    type Output = Result<Option<Entry>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let expected_version = expected(self.expected)?;
            let remove = Write::IndexedMapRemove(wire::RemoveRequest { expected_version, ..self.request });
            let partition = self.handle.name_partition();
            let response: Option<wire::RemoveResponse> = match self.expected {
                Some(_) => Some(self.handle.write(partition, remove).await?),
                None => self.handle.write_if_exists(partition, remove).await?,
            };
            Ok(response.and_then(|response| response.removed).map(Entry::from))
        }
        .boxed()
    }
}
