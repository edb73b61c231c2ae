//! The keyspace: ordered byte keys with their history.

mod background;
mod lease;
mod ownership;
mod transaction;
mod watch;

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use synod_proto::etcd::mvccpb::event::EventType;
use synod_proto::etcd::{etcdserverpb as etcd, mvccpb};
use synod_proto::keyspace::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;

pub use self::background::{Callback, TemporaryKey};
pub use self::lease::{Lease, LeaseStatus};
pub use self::ownership::Ownership;
pub use self::transaction::{Condition, Put, Step, Transacted, Transaction};
use super::pages;
use crate::clock::millis;
use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;

handle! {
    /// A replicated map of byte keys in order, with their history. Clients of etcd v3 can use the same data.
    ///
    /// Each write has a revision: 2, 3, 4… The keyspace can be read as of every revision, and watched from every revision,
    /// until it is [compacted](Keyspace::compact). All keys are on one partition.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use synod_client::keyspace::Keys;
    ///
    /// let config = group.keyspace("config");
    /// let revision = config.put("db/host", "a.example.com").await?;
    /// config.put("db/host", "b.example.com").if_revision(revision).await?;
    /// let entries = config.range(Keys::prefix("db/"));
    /// # Ok(())
    /// # }
    /// ```
    Keyspace, Keyspace
}

/// Options of a keyspace.
///
/// For a bucket that trims itself, set both options. Here, each key keeps its 5 newest versions, and other versions are removed
/// about a minute after they were replaced:
///
/// ```
/// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
/// use std::time::Duration;
///
/// use synod_client::keyspace::Options;
///
/// let options = Options { history: 5, max_age: Some(Duration::from_secs(60)) };
/// group.keyspace("settings").configure(options).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// How many versions of each key remain after a [compaction](Keyspace::compact), for [`Keyspace::history`]: 1 to 64.
    ///
    /// A compaction applies this number, not a write: until then, a key keeps all its versions. Set [`Options::max_age`] to
    /// compact automatically. Versions from the compacted revision on remain in addition. A key whose deletion is compacted
    /// keeps no earlier versions.
    pub history: u32,
    /// Time from the replacement of a revision until it is compacted: 1 second to 10 years. Current values do not expire.
    pub max_age: Option<Duration>,
}

impl Default for Options {
    fn default() -> Self {
        Self { history: 1, max_age: None }
    }
}

/// A version of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that wrote the value.
    pub revision: i64,
    /// The revision that created the key.
    pub created_revision: i64,
    /// How often the key was written since it was created.
    pub version: i64,
    /// The ID of the lease with which the key is deleted.
    pub lease: Option<i64>,
}

impl From<mvccpb::KeyValue> for Entry {
    fn from(found: mvccpb::KeyValue) -> Self {
        Self {
            key: found.key,
            value: found.value,
            revision: found.mod_revision,
            created_revision: found.create_revision,
            version: found.version,
            lease: Some(found.lease).filter(|lease| *lease != 0),
        }
    }
}

/// Selects keys. A deletion rejects an empty key, prefix or bound with [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid),
/// because that is usually a variable that is not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    key: Bytes,
    range_end: Bytes,
    has_empty_argument: bool,
}

impl Keys {
    /// One key. Requests reject an empty key with [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid).
    pub fn one(key: impl Into<Bytes>) -> Self {
        let key = key.into();
        Self { has_empty_argument: key.is_empty(), key, range_end: Bytes::new() }
    }

    /// All keys.
    pub const fn all() -> Self {
        Self {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            has_empty_argument: false,
        }
    }

    /// The keys from `start` to `end`, without `end`.
    pub fn range(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        let (key, range_end) = (start.into(), end.into());
        Self { has_empty_argument: key.is_empty() || range_end.is_empty(), key, range_end }
    }

    /// The keys that start with a prefix.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let key = prefix.into();
        let last = key.iter().rposition(|byte| *byte != u8::MAX);
        let Some((last, before)) = last.and_then(|last| key.get(..=last)?.split_last()) else {
            return if key.is_empty() {
                Self { has_empty_argument: true, ..Self::all() }
            } else {
                Self { key, ..Self::all() }
            };
        };
        let range_end = [before, &[last + 1]].concat();
        Self::range(key, range_end)
    }
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision of the change.
    pub revision: i64,
    /// The key.
    pub key: Bytes,
    /// The new version, or `None` if the key was deleted.
    pub entry: Option<Entry>,
    /// The previous version, if there was one. It can be missing if the revision has replaced more than 32 MiB, or if it is the
    /// compacted revision of a nearly full partition.
    pub previous: Option<Entry>,
}

impl Change {
    /// A deletion has version 0.
    fn of_version(found: mvccpb::KeyValue) -> Self {
        let (revision, key, is_deleted) = (found.mod_revision, found.key.clone(), found.version == 0);
        Self { revision, key, entry: (!is_deleted).then(|| found.into()), previous: None }
    }

    fn new(event: mvccpb::Event) -> Self {
        let is_put = event.r#type() == EventType::Put;
        let found = event.kv.unwrap_or_default();
        let (revision, key) = (found.mod_revision, found.key.clone());
        let previous = event.prev_kv.map(Entry::from);
        Self { revision, key, entry: is_put.then(|| found.into()), previous }
    }
}

impl Keyspace {
    /// Sets a key, and returns the new revision. Awaiting the result sends the write.
    pub fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Put {
        Put::new(self.clone(), key.into(), value.into())
    }

    /// Returns a key, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Entry>> {
        self.range(Keys::one(key)).try_next().await
    }

    /// Streams keys in ascending order, as of the current revision. The stream ends after an error.
    pub fn range(&self, keys: Keys) -> BoxStream<'static, Result<Entry>> {
        self.range_at(keys, 0)
    }

    /// Streams keys in ascending order, as of a past revision. The stream ends after an error:
    /// [`ErrorCode::Compacted`](synod_types::ErrorCode::Compacted) if the revision was compacted.
    pub fn range_at(
        &self,
        Keys { key, range_end, .. }: Keys,
        revision: i64,
    ) -> BoxStream<'static, Result<Entry>> {
        let handle = self.handle.clone();
        let first = etcd::RangeRequest { key, range_end, revision, ..Default::default() };
        pages::pages(first, move |range| {
            let handle = handle.clone();
            Box::pin(async move {
                let request = wire::RangeRequest { range: Some(range.clone()), ..Default::default() };
                let page = handle.read(handle.name_partition(), Read::KeyspaceRange(request)).await?;
                let wire::RangeResponse { kvs, revision, next_key, .. } = page.unwrap_or_default();
                let revision = if range.revision > 0 { range.revision } else { revision };
                let next = etcd::RangeRequest { key: next_key.clone(), revision, ..range };
                Ok((kvs.into_iter().map(Entry::from).collect(), (!next_key.is_empty()).then_some(next)))
            })
        })
    }

    /// Streams the stored versions of a key, the newest first. [`Change::previous`] is not set. The stream ends after an error.
    ///
    /// These are all versions since the last [compaction](Keyspace::compact), and some earlier ones if the keyspace has the
    /// option [`Options::history`].
    pub fn history(&self, key: impl Into<Bytes>) -> BoxStream<'static, Result<Change>> {
        let (handle, key) = (self.handle.clone(), key.into());
        pages::pages(0, move |before_revision| {
            let (handle, key) = (handle.clone(), key.clone());
            Box::pin(async move {
                let request = wire::HistoryRequest { primitive: None, key, before_revision };
                let page = handle.read(handle.name_partition(), Read::KeyspaceHistory(request)).await?;
                let wire::HistoryResponse { versions, more } = page.unwrap_or_default();
                let next = versions.last().map(|last| last.mod_revision).filter(|_| more);
                Ok((versions.into_iter().map(Change::of_version).collect(), next))
            })
        })
    }

    /// Returns the current options. A keyspace that was never configured has the defaults.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn options(&self) -> Result<Options> {
        let Some(OfType::Keyspace(options)) =
            self.stored_options().await?.and_then(|options| options.of_type)
        else {
            return Ok(Options::default());
        };
        let max_age = Some(Duration::from_millis(options.max_age_ms)).filter(|age| !age.is_zero());
        Ok(Options { history: options.history.max(1), max_age })
    }

    /// Creates the keyspace with these options, or replaces those of an existing one.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range. See also
    /// [`Error`](crate::Error).
    pub async fn configure(&self, Options { history, max_age }: Options) -> Result<()> {
        let max_age_ms = max_age.map_or(0, |age| millis(age).max(1));
        self.handle.configure(OfType::Keyspace(wire::Options { history, max_age_ms })).await
    }

    /// Deletes keys, and returns how many there were.
    ///
    /// # Errors
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted) for more than about 15,000 keys. See also
    /// [`Error`](crate::Error).
    pub async fn delete(&self, keys: Keys) -> Result<u64> {
        Ok(self.transaction().then(Step::delete(keys)).await?.deleted)
    }

    /// Sets a key if it has the expected value; `None` means that the key does not exist. Returns whether it was set.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn test_and_set(
        &self,
        key: impl Into<Bytes>,
        expected: Option<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<bool> {
        let key = key.into();
        let condition = match expected {
            Some(expected) => Condition::value(key.clone(), expected),
            None => Condition::missing(key.clone()),
        };
        Ok(self.transaction().when(condition).then(Step::put(key, value)).await?.succeeded)
    }

    /// Starts a transaction. Awaiting it executes it.
    pub fn transaction(&self) -> Transaction {
        Transaction::new(self.clone())
    }

    /// Forgets all revisions before the given one.
    ///
    /// # Errors
    /// [`ErrorCode::Compacted`](synod_types::ErrorCode::Compacted) if this has already happened. See also
    /// [`Error`](crate::Error).
    pub async fn compact(&self, revision: i64) -> Result<()> {
        let compact = Write::KeyspaceCompact(wire::CompactRequest { revision, ..Default::default() });
        self.handle.write::<wire::CompactResponse>(self.handle.name_partition(), compact).await.map(drop)
    }

    /// Creates a lease. When it ends, the keys that were written with it are deleted.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn lease(&self, ttl: Duration) -> Result<Lease> {
        let grant = wire::GrantLeaseRequest { ttl_ms: millis(ttl), ..Default::default() };
        let granted: wire::GrantLeaseResponse =
            self.handle.write(self.handle.name_partition(), Write::KeyspaceGrantLease(grant)).await?;
        Ok(Lease::new(self.handle.clone(), granted.id, ttl))
    }

    /// Subscribes to new revisions. [`Keyspace::watch`] also returns their changes.
    pub fn events(&self) -> Events<i64> {
        Events::new(&self.handle, |event| match event {
            WireEvent::Keyspace(wire::Event { revision }) => Some(revision),
            _ => None,
        })
    }

    /// Streams the changes of keys after a revision; `None` means the current one when the stream is first polled.
    ///
    /// No change is lost or repeated. The stream ends after an error:
    /// [`ErrorCode::Compacted`](synod_types::ErrorCode::Compacted) if some of the changes were
    /// compacted, or the keyspace was deleted, even while the watch was disconnected.
    ///
    /// A watch after a future revision waits for that revision. The revisions of a deleted keyspace start again, so do not
    /// pass one from before a deletion.
    pub fn watch(&self, keys: Keys, after_revision: Option<i64>) -> BoxStream<'static, Result<Change>> {
        watch::watch(self.clone(), keys, after_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_selects_the_keys_that_start_with_it() {
        for (prefix, end) in
            [(&b"ab"[..], &b"ac"[..]), (b"a\xff", b"b"), (b"\xff", b"\0"), (b"a\0", b"a\x01")]
        {
            assert_eq!(Keys::prefix(prefix), Keys::range(prefix, end), "{prefix:?}");
        }
        assert_eq!(Keys::prefix(""), Keys { has_empty_argument: true, ..Keys::all() });
    }
}
