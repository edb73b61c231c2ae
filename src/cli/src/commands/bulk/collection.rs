//! The columns of each type, and how its entries are written in batches.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use jiff::Timestamp;
use synod_client::internal::add_duplicate_windows;
use synod_client::keyspace::Step;
use synod_client::stream::NewMessage;
use synod_client::{Hash, IndexedMap, Keyspace, List, Map, MultiMap, Queue, Result, Set, Stream};

use super::entry::Accepts::{self, Anything, Key, Name, Text};
use super::entry::{
    Columns, EXPIRES_AT, Entry, HEADERS, KEY_EXPIRES_AT, LIST_EXPIRES_AT, OPTIONS, PRIORITY, RECORD, text,
    until,
};
use super::message_record::MessageRecord;

/// Maximum size of the entries in one request, unless it has only one.
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// Number of requests in flight: for each partition of a map, and for the types that write one key in a request.
const LANES_OF_MAP: u64 = 8;
const LANES: u64 = 512;

/// A primitive with entries.
pub(in crate::commands) enum Collection {
    Map(Map),
    Set(Set),
    Hash(Hash),
    MultiMap(MultiMap),
    List(List),
    IndexedMap(IndexedMap),
    Keyspace(Keyspace),
    Queue(Queue),
    Stream(Stream),
}

/// Sets a duration of a request, if there is one.
fn with<T>(request: T, duration: Option<Duration>, set: fn(T, Duration) -> T) -> T {
    duration.into_iter().fold(request, set)
}

fn due_at(entry: &Entry) -> Option<Timestamp> {
    entry.record.as_ref()?.due_at()
}

/// What a request has only once for all its entries. Neighbors can share one if their times are in the same second.
fn terms(entry: &Entry) -> impl PartialEq + use<> {
    let seconds =
        [entry.expires_at, entry.parent_expires_at, due_at(entry)].map(|time| time.map(Timestamp::as_second));
    (seconds, entry.priority, entry.has_data(), entry.record.as_ref().is_some_and(MessageRecord::is_dead))
}

impl Collection {
    pub(super) fn columns(&self) -> Columns {
        let (required, optional): (&[(&str, Accepts)], &'static [&str]) = match self {
            Self::Map(_) | Self::IndexedMap(_) => {
                (&[("key", Name), ("value", Anything)], &[EXPIRES_AT, OPTIONS])
            }
            Self::Set(_) => (&[("element", Name)], &[EXPIRES_AT, OPTIONS]),
            Self::Hash(_) => (
                &[("key", Name), ("field", Text), ("value", Anything)],
                &[EXPIRES_AT, KEY_EXPIRES_AT, OPTIONS],
            ),
            Self::MultiMap(_) => (&[("key", Name), ("value", Text)], &[KEY_EXPIRES_AT, OPTIONS]),
            Self::List(_) => (&[("value", Anything)], &[LIST_EXPIRES_AT, OPTIONS]),
            Self::Keyspace(_) => (&[("key", Key), ("value", Anything)], &[OPTIONS]),
            Self::Queue(_) => (&[("value", Anything)], &[PRIORITY, RECORD, EXPIRES_AT, OPTIONS]),
            Self::Stream(_) => (&[("subject", Name), ("value", Anything)], &[HEADERS, OPTIONS]),
        };
        let required = required.iter().map(|&(name, accepts)| (name.to_owned(), accepts)).collect();
        Columns { required, optional, are_selected: false }
    }

    /// Whether a second write of an entry adds it again, or fails.
    pub(super) const fn appends(&self) -> bool {
        matches!(self, Self::List(_) | Self::Queue(_) | Self::Stream(_) | Self::IndexedMap(_))
    }

    /// The number of cells in which an entry equals the one that it replaces. 0 if entries replace none.
    pub(super) const fn key_cells(&self) -> usize {
        match self {
            Self::Map(_) | Self::Keyspace(_) => 1,
            Self::Hash(_) => 2,
            _ => 0,
        }
    }

    /// Returns the lane of an entry. Each lane is written in the order of the file, and lanes are written at the same time.
    pub(super) fn lane(&self, entry: &Entry) -> u64 {
        let hash = || BuildHasherDefault::<DefaultHasher>::default().hash_one(&entry.cells[0]);
        match self {
            Self::Map(map) => {
                u64::from(map.partition_of(&entry.key()).get()) * LANES_OF_MAP + hash() % LANES_OF_MAP
            }
            Self::Set(_) | Self::Hash(_) | Self::MultiMap(_) => hash() % LANES,
            Self::List(_) | Self::Queue(_) | Self::Stream(_) | Self::IndexedMap(_) | Self::Keyspace(_) => 0,
        }
    }

    /// Returns how many of the next entries of a lane fit into one request: 1 to `most`.
    pub(super) fn request_len(&self, lane: &[Entry], most: usize) -> usize {
        let Some(first) = lane.first() else { return 0 };
        let (mut seen, mut bytes) = (HashSet::new(), 0);
        let fitting = lane.iter().take(most).take_while(|entry| {
            let [key, second, _] = &entry.cells;
            let headers = entry.headers.iter().chain(entry.record.iter().flat_map(MessageRecord::headers));
            bytes += entry.bytes() + headers.map(|(name, value)| name.len() + value.len()).sum::<usize>();
            bytes <= REQUEST_BYTES_MAX
                && match self {
                    Self::Map(_) | Self::Keyspace(_) => seen.insert(key.clone()),
                    Self::Hash(_) | Self::MultiMap(_) => {
                        *key == first.cells[0] && terms(entry) == terms(first) && seen.insert(second.clone())
                    }
                    Self::Queue(_) => terms(entry) == terms(first),
                    Self::List(_) | Self::Stream(_) => true,
                    Self::Set(_) | Self::IndexedMap(_) => false,
                }
        });
        fitting.count().max(1)
    }

    /// Writes the entries of one request: all of them, or none. Returns how many of them were skipped as duplicates.
    pub(super) async fn write(&self, entries: &[Entry]) -> Result<usize> {
        let Some(first @ Entry { cells: [key, value, _], .. }) = entries.first() else { return Ok(0) };
        let now = Timestamp::now();
        let left = |time: Option<Timestamp>| time.map(|time| until(now, time));
        let ttl = left(entries.iter().filter_map(|entry| entry.expires_at).max());
        let key_ttl = left(first.parent_expires_at);
        let all = entries.iter().map(|entry| &entry.cells);
        let written = match self {
            Self::Map(map) if entries.len() == 1 => {
                with(map.put(text(key), value.clone()), ttl, |put, ttl| put.ttl(ttl)).await.map(drop)
            }
            Self::Map(map) => {
                let puts = entries.iter().fold(map.transaction(), |puts, entry| {
                    with(puts.put(entry.key(), entry.cells[1].clone()), left(entry.expires_at), |put, ttl| {
                        put.ttl(ttl)
                    })
                });
                puts.commit().await.map(drop)
            }
            Self::Set(set) => with(set.add(text(key)), ttl, |add, ttl| add.ttl(ttl)).await.map(drop),
            Self::Hash(hash) => {
                let set = hash.set(text(key), all.map(|[_, field, value]| (text(field), value.clone())));
                with(with(set, ttl, |set, ttl| set.ttl(ttl)), key_ttl, |set, ttl| set.key_ttl(ttl))
                    .await
                    .map(drop)
            }
            Self::MultiMap(map) => {
                map.add(text(key), all.map(|[_, value, _]| text(value))).await?;
                if key_ttl.is_some() { map.expire(text(key), key_ttl).await.map(drop) } else { Ok(()) }
            }
            Self::List(list) => list.append(all.map(|[value, ..]| value.clone())).await.map(drop),
            Self::Queue(queue) if !first.has_data() => add_windows(queue, entries, now).await,
            Self::Queue(queue) => {
                let delay = left(entries.iter().filter_map(due_at).max().filter(|due| *due > now));
                let push = queue.push(all.map(|[value, ..]| value.clone())).priority(first.priority);
                let push =
                    with(with(push, ttl, |push, ttl| push.ttl(ttl)), delay, |push, delay| push.delay(delay));
                // Without IDs there are no duplicates to count, so the response can be small.
                if entries.iter().all(|entry| entry.record.is_none()) {
                    return push.await.map(|()| 0);
                }
                let push = if first.record.as_ref().is_some_and(MessageRecord::is_dead) {
                    push.dead()
                } else {
                    push
                };
                let records = entries.iter().map(|entry| entry.record.as_ref().map(MessageRecord::to_job));
                let results = push.records(records.map(Option::unwrap_or_default)).enqueue().await?;
                return Ok(results.iter().filter(|result| result.duplicate).count());
            }
            Self::Stream(stream) => {
                let messages = entries.iter().map(|entry| {
                    let new = NewMessage::new(entry.key(), entry.cells[1].clone());
                    entry.headers.iter().fold(new, |new, (name, value)| new.header(name, value))
                });
                stream.publish_all(messages).await.map(drop)
            }
            Self::IndexedMap(map) => {
                with(map.append(text(key), value.clone()), ttl, |append, ttl| append.ttl(ttl)).await.map(drop)
            }
            Self::Keyspace(keyspace) => {
                let steps = all.map(|[key, value, _]| Step::put(key.clone(), value.clone()));
                steps.fold(keyspace.transaction(), |puts, step| puts.then(step)).await.map(drop)
            }
        };
        written.map(|()| 0)
    }
}

/// Adds the duplicate windows of finished messages, except those that have ended.
async fn add_windows(queue: &Queue, entries: &[Entry], now: Timestamp) -> Result<()> {
    let windows = Vec::from_iter(entries.iter().filter_map(|entry| entry.record.as_ref()?.window(now)));
    if windows.is_empty() {
        return Ok(());
    }
    add_duplicate_windows(queue, windows).await
}
