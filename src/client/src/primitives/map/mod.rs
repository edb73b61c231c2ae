//! The map: string keys with versioned byte strings.

mod local_copy;
mod transaction;
mod write;

pub use local_copy::{LoadCopy, LocalCopy};
pub use transaction::{Transaction, TransactionResult};
pub use write::{Insert, Put, Remove, Update};

pub use super::cache::{Eviction, Options, Policy, Stats};

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use synod_proto::map::v1 as wire;
use synod_proto::map::v1::event::Event as WireChange;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as List;
use synod_types::{PartitionId, Position, Version};

use super::listing::{self, Listed};
use super::span::{Span, wire_limit};
use super::watch::{self, Watched};
use super::{Versioned, Written, cache};
use crate::error::Result;
use crate::events::{Events, Filter};
use crate::handle::{decode, handle};

handle! {
    /// A replicated map from string keys to byte strings, spread over all partitions of the group by key.
    ///
    /// Keys have 1 to 4096 bytes and values up to 1 MiB by default. Each entry has a [`Version`] that increases with
    /// every write, so `if_version` can prevent lost updates.
    ///
    /// Operations on a single key are atomic. A [transaction](Map::transaction) is atomic for several keys. Operations on
    /// the whole map ([`Map::len`], [`Map::clear`], [`Map::entries`]) run separately on each partition, so they do not
    /// reflect a single point in time.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use std::time::Duration;
    ///
    /// let users = group.map("users");
    /// users.put("alice", "admin").await?;
    /// users.put("bob", "guest").ttl(Duration::from_secs(3600)).await?;
    ///
    /// let Some(alice) = users.get("alice").await? else { return Ok(()) };
    /// // Fails with `Conflict` if another client has written since.
    /// users.put("alice", "owner").if_version(alice.version).await?;
    /// # Ok(())
    /// # }
    /// ```
    Map, Map
}

/// An entry of a [`Map`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Bytes,
    /// The version, assigned by the last write.
    pub version: Version,
}

/// A change of a [`Map`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// An entry was created.
    Inserted {
        /// The key.
        key: String,
        /// The new value.
        value: Versioned,
    },
    /// An entry was overwritten.
    Updated {
        /// The key.
        key: String,
        /// The new value.
        value: Versioned,
        /// The previous value.
        previous: Versioned,
    },
    /// An entry was removed or evicted, or its TTL expired.
    Removed {
        /// The key.
        key: String,
        /// The last value.
        value: Versioned,
        /// Whether the TTL expired.
        expired: bool,
        /// Whether the entry was evicted, because the map exceeded a limit of its [`Options`].
        evicted: bool,
    },
}

impl Change {
    /// The key that changed.
    pub fn key(&self) -> &str {
        match self {
            Self::Inserted { key, .. } | Self::Updated { key, .. } | Self::Removed { key, .. } => key,
        }
    }
}

impl Map {
    /// Returns the value and version of a key, or `None` if the key does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, key: impl Into<String>) -> Result<Option<Versioned>> {
        let key = key.into();
        let partition = self.handle.partition_of(&key);
        let request = wire::GetRequest { key: key.clone(), ignore_transactions: true, ..Default::default() };
        let found: Option<wire::GetResponse> = self.handle.read(partition, Read::MapGet(request)).await?;
        let Some(wire::GetResponse { value, version, change }) = found else { return Ok(None) };
        // This client might have read the changed entry before, also if it now reads from a replica.
        if change.is_some() {
            let partitions = self.handle.partitions(self.handle.deadline());
            let found = Box::pin(synod_transactions::get(&partitions, partition.get(), &key)).await?;
            return Ok(found.map(Versioned::from));
        }
        Ok((version != 0).then_some(Versioned { value, version: Version(version) }))
    }

    /// Creates the map with these options, or changes those of an existing one. With [`Options::eviction`], the map is a
    /// cache. Without, it keeps all entries.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use synod_client::map::{Eviction, Options};
    ///
    /// let pages = group.map("pages");
    /// let eviction = Eviction { max_entries: Some(10_000), ..Eviction::default() };
    /// pages.configure(Options { eviction: Some(eviction) }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range. See also
    /// [`Error`](crate::Error). After an error, some partitions might already have the new options.
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Map(wire::Options { eviction: options.into_wire() })).await
    }

    /// Returns statistics, if the map is a cache.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn stats(&self) -> Result<Stats> {
        cache::stats(&self.handle, Read::MapStats).await
    }

    /// Creates or overwrites an entry. Returns the new version and the previous value. Awaiting the result sends the
    /// write.
    pub fn put(&self, key: impl Into<String>, value: impl Into<Bytes>) -> Put {
        Put::new(self.handle.clone(), key.into(), value.into())
    }

    /// Creates an entry. Fails with [`ErrorCode::AlreadyExists`](synod_types::ErrorCode::AlreadyExists) if the key
    /// exists. Awaiting the result sends the write.
    pub fn insert(&self, key: impl Into<String>, value: impl Into<Bytes>) -> Insert {
        Insert::new(self.handle.clone(), key.into(), value.into())
    }

    /// Overwrites an entry. Fails with [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if the key does not
    /// exist. Awaiting the result sends the write.
    pub fn update(&self, key: impl Into<String>, value: impl Into<Bytes>) -> Update {
        Update::new(self.handle.clone(), key.into(), value.into())
    }

    /// Removes an entry after this time, or never. Its value and version stay, and there is no event. Returns whether the key
    /// exists.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn expire(&self, key: impl Into<String>, ttl: Option<Duration>) -> Result<bool> {
        let request =
            wire::ExpireRequest { primitive: None, key: key.into(), ttl_ms: ttl.map(crate::clock::millis) };
        let partition = self.handle.partition_of(&request.key);
        let response: Option<wire::ExpireResponse> =
            self.handle.write_if_exists(partition, Write::MapExpire(request)).await?;
        Ok(response.is_some())
    }

    /// Adds to the number in an entry and returns the sum. A missing entry counts as 0, and is created. The number is
    /// stored as decimal text, so the other operations can read and write it. The TTL of the entry continues.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let sold = group.map("sold");
    /// assert_eq!(sold.increment("apples", 3).await?, 3);
    /// assert_eq!(sold.increment("apples", -1).await?, 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the value is not such a number, or the sum overflows.
    /// See also [`Error`](crate::Error).
    pub async fn increment(&self, key: impl Into<String>, delta: i64) -> Result<i64> {
        self.add(key.into(), delta, false).await
    }

    /// Internal: as [`Map::increment`], but an overflow wraps around.
    #[doc(hidden)]
    pub async fn increment_wrapping(&self, key: String, delta: i64) -> Result<i64> {
        // Below feature level 6, the first attempt wraps around, and `wrap` would be rejected.
        match self.add(key.clone(), delta, false).await {
            Err(error) if error.is_overflow() => self.add(key, delta, true).await,
            result => result,
        }
    }

    async fn add(&self, key: String, delta: i64, wrap: bool) -> Result<i64> {
        let request = wire::IncrementRequest { primitive: None, key, delta, wrap };
        let partition = self.handle.partition_of(&request.key);
        let response: wire::IncrementResponse =
            self.handle.write(partition, Write::MapIncrement(request)).await?;
        Ok(response.value)
    }

    /// Removes an entry. Returns the removed value, or `None` if the key did not exist. Awaiting the result sends the
    /// write.
    pub fn remove(&self, key: impl Into<String>) -> Remove {
        Remove::new(self.handle.clone(), key.into())
    }

    /// Starts a transaction: several operations, of which either all are executed or none.
    pub fn transaction(&self) -> Transaction {
        Transaction::new(self.handle.clone())
    }

    /// The partition of a key. Transactions on keys of one partition are faster.
    pub fn partition_of(&self, key: &str) -> PartitionId {
        self.handle.partition_of(key)
    }

    /// Returns the number of entries.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn len(&self) -> Result<u64> {
        let len = || Read::MapLen(wire::LenRequest::default());
        self.handle.sum_of_reads(len, |response: wire::LenResponse| response.entries).await
    }

    /// Removes all entries and returns their number. Reads no longer return the entries, but if there are many, some of
    /// their events follow later. So a watch can report the removal of an entry that its listing did not contain.
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some partitions might already be cleared.
    pub async fn clear(&self) -> Result<u64> {
        let clear = || Write::MapClear(wire::ClearRequest::default());
        self.handle.sum_of_writes(clear, |response: wire::ClearResponse| response.removed).await
    }

    /// Streams all entries in ascending order of their keys. The stream ends after an error.
    pub fn entries(&self) -> BoxStream<'static, Result<Entry>> {
        self.entries_with_prefix("")
    }

    /// Streams all entries whose key starts with `prefix`, in ascending order of their keys. The stream ends after an
    /// error.
    pub fn entries_with_prefix(&self, prefix: impl Into<String>) -> BoxStream<'static, Result<Entry>> {
        listing::list(&self.handle, Span::from(..).prefix(prefix))
    }

    /// As [`Map::entries`], for the keys in a range or a [`Span`]. Keys are ordered by their bytes.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use futures::TryStreamExt as _;
    /// use synod_client::Span;
    ///
    /// let span = Span::from("a".."n").limit(10);
    /// let first_ten: Vec<_> = group.map("users").entries_in(span).try_collect().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn entries_in(&self, range: impl Into<Span>) -> BoxStream<'static, Result<Entry>> {
        listing::list(&self.handle, range.into())
    }

    /// Subscribes to all changes from now on. See [`Events`] to filter them.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change)
    }

    /// Loads the map into the memory of this program, and keeps that copy current. Reads of the copy send nothing.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let flags = group.map("flags").local_copy().await?;
    /// let is_on_sale = flags.get("sale")?.is_some_and(|flag| flag.value == "on");
    /// # Ok(())
    /// # }
    /// ```
    pub fn local_copy(&self) -> LoadCopy {
        LoadCopy::new(self.handle.clone())
    }

    /// Streams all entries, then every change, without a gap between them: see [`Watched`]. The stream ends after an error.
    pub fn watch(&self) -> BoxStream<'static, Result<Watched<Entry, Change>>> {
        self.watch_prefix("")
    }

    /// As [`Map::watch`], but only for keys that start with `prefix`.
    pub fn watch_prefix(&self, prefix: &str) -> BoxStream<'static, Result<Watched<Entry, Change>>> {
        watch::watch(&self.handle, prefix, change)
    }
}

impl Events<Change> {
    /// Only changes of this key.
    pub fn key(self, key: impl Into<String>) -> Self {
        self.filter(Filter::Key(key.into()))
    }

    /// Only changes of keys that start with `prefix`.
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        self.filter(Filter::Prefix(prefix.into()))
    }
}

fn change(event: WireEvent) -> Option<Change> {
    let WireEvent::Map(wire::Event { key, event: Some(change) }) = event else { return None };
    Some(match change {
        WireChange::Inserted(wire::event::Inserted { value }) => {
            Change::Inserted { key, value: value.unwrap_or_default().into() }
        }
        WireChange::Updated(wire::event::Updated { value, previous }) => Change::Updated {
            key,
            value: value.unwrap_or_default().into(),
            previous: previous.unwrap_or_default().into(),
        },
        WireChange::Removed(wire::event::Removed { value, expired, evicted }) => {
            Change::Removed { key, value: value.unwrap_or_default().into(), expired, evicted }
        }
    })
}

impl From<wire::Versioned> for Versioned {
    fn from(versioned: wire::Versioned) -> Self {
        Self { value: versioned.value, version: Version(versioned.version) }
    }
}

fn written(version: u64, previous: Option<wire::Versioned>) -> Written {
    Written { version: Version(version), previous: previous.map(Versioned::from) }
}

impl Listed for Entry {
    fn key(&self) -> &str {
        &self.key
    }

    fn list(Span { prefix, start, end, limit }: Span) -> List {
        List::MapList(wire::ListRequest {
            prefix,
            start,
            end,
            limit: wire_limit(limit),
            ..Default::default()
        })
    }

    fn read(chunk: Bytes) -> Result<(Vec<Self>, Position)> {
        let wire::ListResponse { entries, position } = decode(chunk)?;
        let entry =
            |entry: wire::Entry| Self { key: entry.key, value: entry.value, version: Version(entry.version) };
        Ok((entries.into_iter().map(entry).collect(), Position(position)))
    }
}
