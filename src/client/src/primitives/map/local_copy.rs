//! A copy of a map in the memory of the program: a listing, and then the changes after it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt as _, StreamExt as _};
use synod_types::ErrorCode;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::{Change, Entry, change};
use crate::clock;
use crate::connection::backoff::Backoff;
use crate::error::{Error, Result};
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::handle::Handle;
use crate::health::Health;
use crate::primitives::Versioned;
use crate::primitives::listing::PartitionListing;
use crate::primitives::span::Span;

const DEFAULT_BYTES: usize = 64 << 20;

/// What each entry counts in addition to its key and value.
const ENTRY_BYTES: usize = 100;

/// How often the first load starts, if a listing is interrupted, or the map changes faster than it can be read.
const FIRST_LOADS: u32 = 3;

/// A pending [`Map::local_copy`](super::Map::local_copy). Awaiting it loads the map.
#[derive(Clone, Debug)]
#[must_use = "nothing is loaded until it is awaited"]
pub struct LoadCopy {
    handle: Handle,
    prefix: String,
    max_bytes: usize,
}

/// The entries of a map in the memory of this program, which a task keeps current until the copy is dropped.
///
/// If the copy has missed changes, or the group was restored, it loads the map again. Until that is complete, reads return the
/// earlier entries. A write, even one of this program, arrives shortly after it has returned.
pub struct LocalCopy {
    state: watch::Receiver<State>,
    task: AbortHandle,
}

struct State {
    /// Or the error that has ended the copy.
    table: Result<Table>,
    /// Good while the changes of all partitions arrive.
    freshness: Health,
}

#[derive(Default)]
struct Table {
    entries: BTreeMap<String, Versioned>,
    bytes: usize,
}

/// The changes of all partitions.
type Changes = SelectAll<BoxStream<'static, Result<FeedItem>>>;

impl LocalCopy {
    /// Returns the value and version of a key, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`ErrorCode::ResourceExhausted`] after the map has exceeded [`LoadCopy::max_bytes`], and [`ErrorCode::Cancelled`] after
    /// the client was closed. Both are final.
    pub fn get(&self, key: &str) -> Result<Option<Versioned>> {
        Ok(self.state.borrow().table.as_ref().map_err(Error::clone)?.entries.get(key).cloned())
    }

    /// Returns all entries in ascending order of their keys.
    ///
    /// # Errors
    /// As [`LocalCopy::get`].
    pub fn entries(&self) -> Result<Vec<Entry>> {
        let entry = |(key, it): (&String, &Versioned)| Entry {
            key: key.clone(),
            value: it.value.clone(),
            version: it.version,
        };
        Ok(self.state.borrow().table.as_ref().map_err(Error::clone)?.entries.iter().map(entry).collect())
    }

    /// Whether the copy has caught up with the map, and receives its changes. Otherwise, its entries can be of any age.
    /// It takes a few seconds to notice a connection that has become silent.
    pub fn is_current(&self) -> bool {
        let state = self.state.borrow();
        state.table.is_ok() && state.freshness.is_good() && !self.task.is_finished()
    }
}

impl std::fmt::Debug for LocalCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalCopy").field("is_current", &self.is_current()).finish_non_exhaustive()
    }
}

impl Drop for LocalCopy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Table {
    /// Ignores a change of an earlier version, because a listing can be ahead of the changes.
    fn apply(&mut self, change: Change) {
        let (key, version, value) = match change {
            Change::Inserted { key, value } | Change::Updated { key, value, .. } => {
                (key, value.version, Some(value))
            }
            Change::Removed { key, value, .. } => (key, value.version, None),
        };
        if self.entries.get(&key).is_none_or(|stored| stored.version.get() <= version.get()) {
            self.set(key, value);
        }
    }

    fn set(&mut self, key: String, value: Option<Versioned>) {
        let key_bytes = key.len() + ENTRY_BYTES;
        let size = |it: &Versioned| key_bytes + it.value.len();
        self.bytes += value.as_ref().map_or(0, size);
        let previous = match value {
            // A received value would keep its whole message in memory.
            Some(it) => {
                self.entries.insert(key, Versioned { value: Bytes::copy_from_slice(&it.value), ..it })
            }
            None => self.entries.remove(&key),
        };
        self.bytes -= previous.as_ref().map_or(0, size);
    }
}

impl LoadCopy {
    pub(super) const fn new(handle: Handle) -> Self {
        Self { handle, prefix: String::new(), max_bytes: DEFAULT_BYTES }
    }

    /// Copies only the keys that start with `prefix`.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Limits the size of all keys and values, with 100 bytes more for each entry [default: 64 MiB]. Above it, the load or all
    /// later reads fail with [`ErrorCode::ResourceExhausted`].
    pub const fn max_bytes(mut self, max_bytes: usize) -> Self {
        self.max_bytes = max_bytes;
        self
    }

    fn check(&self, table: &Table) -> Result<(), End> {
        if table.bytes <= self.max_bytes {
            return Ok(());
        }
        let name = self.handle.name();
        let max = self.max_bytes;
        let message = format!(
            "the local copy of map {name:?} exceeds its limit of {max} bytes: raise max_bytes, or copy only a prefix"
        );
        Err(End::Final(Error::new(ErrorCode::ResourceExhausted, message)))
    }

    fn apply(&self, table: &mut Table, item: FeedItem) -> Result<(), End> {
        let FeedItem::Event(event) = item else { return Ok(()) };
        if let Some(change) = event.event.and_then(change) {
            table.apply(change);
        }
        if table.bytes <= self.max_bytes {
            return Ok(());
        }
        // The removals of a clear can follow later writes, so only a listing shows that the map is too large.
        let name = self.handle.name();
        let max = self.max_bytes;
        let message = format!("changes took the local copy of map {name:?} above its limit of {max} bytes");
        Err(End::Interrupted(Error::new(ErrorCode::Compacted, message)))
    }

    /// Lists the map, and applies the changes since the start of the listing.
    async fn load(&self) -> Result<(Table, Health, Changes), End> {
        let (mut table, freshness, mut changes) = (Table::default(), Health::default(), Changes::new());
        let filter = if self.prefix.is_empty() { Filter::All } else { Filter::Prefix(self.prefix.clone()) };
        for partition in self.handle.group.partition_ids() {
            let span = Span::from(..).prefix(self.prefix.as_str());
            let mut listing = PartitionListing::<Entry>::begin(&self.handle, partition, span, true).await?;
            while let Some(Entry { key, value, version }) = listing.next().await? {
                table.set(key, Some(Versioned { value, version }));
                self.check(&table)?;
            }
            let (partition, start) =
                (self.handle.group.partition(partition)?, Start::After(listing.position()));
            let feed = ChangeFeed::new(partition, &self.handle, filter.clone(), start);
            let next = async |mut feed: ChangeFeed| Some((feed.next().await, feed));
            changes.push(stream::unfold(feed.catching_up(freshness.clone()), next).boxed());
        }
        let mut is_fresh = freshness.changes();
        loop {
            let item = tokio::select! {
                biased;
                () = is_fresh.wait_for(|it| *it).map(drop) => break,
                item = tokio::time::timeout(self.handle.timeout, changes.select_next_some()) => item,
            };
            match item {
                Ok(Ok(FeedItem::Stalled)) | Err(_) => {
                    let message = "not all partitions started the watch in time: retry";
                    return Err(Error::new(ErrorCode::Timeout, message).into());
                }
                Ok(item) => self.apply(&mut table, item?)?,
            }
        }
        Ok((table, freshness, changes))
    }

    async fn follow(&self, state: &watch::Sender<State>, changes: &mut Changes) -> Result<Infallible, End> {
        loop {
            let item = changes.select_next_some().await?;
            let mut applied = Ok(());
            state.send_modify(|state| {
                if let Ok(table) = &mut state.table {
                    applied = self.apply(table, item);
                }
            });
            applied?;
        }
    }

    /// Keeps a copy current, until it must end.
    async fn keep(&self, state: &watch::Sender<State>, mut changes: Changes) {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2), clock::random());
        loop {
            let Err(mut end) = self.follow(state, &mut changes).await;
            let _outdated = state.borrow().freshness.fault();
            changes.clear();
            backoff.reset();
            let (table, freshness, later) = loop {
                match end {
                    End::Final(error) => {
                        tracing::warn!(map = self.handle.name(), %error, "local copy has ended");
                        return state.send_modify(|state| state.table = Err(error));
                    }
                    End::Interrupted(error) => {
                        tracing::warn!(map = self.handle.name(), %error, "local copy is outdated, will load it again");
                    }
                }
                tokio::time::sleep(backoff.next()).await;
                match self.load().await {
                    Ok(loaded) => break loaded,
                    Err(failure) => end = failure,
                }
            };
            changes = later;
            // The earlier entries are freed without the lock.
            let _earlier = state.send_replace(State { table: Ok(table), freshness });
            tracing::info!(map = self.handle.name(), "local copy is loaded again");
        }
    }
}

/// Why a load or a watch has ended.
enum End {
    Interrupted(Error),
    /// The listing is too large, or the client is closed.
    Final(Error),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        if error.code() == ErrorCode::Cancelled { Self::Final(error) } else { Self::Interrupted(error) }
    }
}

impl IntoFuture for LoadCopy {
    type Output = Result<LocalCopy>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let mut loads = 1;
            let (table, freshness, changes) = loop {
                match self.load().await {
                    Ok(loaded) => break loaded,
                    Err(End::Interrupted(error))
                        if matches!(error.code(), ErrorCode::Compacted | ErrorCode::Unavailable)
                            && loads < FIRST_LOADS =>
                    {
                        loads += 1;
                    }
                    Err(End::Interrupted(error) | End::Final(error)) => return Err(error),
                }
            };
            let (shared, state) = watch::channel(State { table: Ok(table), freshness });
            let task = tokio::spawn(async move { self.keep(&shared, changes).await });
            Ok(LocalCopy { state, task: task.abort_handle() })
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use synod_types::Version;

    use super::*;

    #[test]
    fn changes_of_earlier_versions_are_ignored() {
        let at = |version: u64| Versioned { value: Bytes::new(), version: Version(version) };
        let removed = |version: u64| Change::Removed {
            key: "k".into(),
            value: at(version),
            expired: false,
            evicted: false,
        };
        let mut table = Table::default();
        table.set("k".into(), Some(at(9)));
        table.apply(Change::Inserted { key: "k".into(), value: at(7) });
        table.apply(removed(7));
        assert_eq!(table.entries.get("k"), Some(&at(9)));
        table.apply(removed(9));
        assert_eq!((table.entries.len(), table.bytes), (0, 0));
    }
}
