//! How the entries of each type are written in batches, and read.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Once;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_client::internal::{DuplicateWindow, add_duplicate_windows, duplicate_windows};
use synod_client::keyspace::{Keys, Step};
use synod_client::queue::{JobInfo, JobState};
use synod_client::stream::NewMessage;
use synod_client::{ErrorCode, Hash, IndexedMap, Keyspace, List, Map, MultiMap, Queue, Result, Set, Stream};

use super::message_record::{self, Place, Scope};
use super::queue_settings::Settings;
use super::{Cells, Column, Optional, Record};
use crate::commands::message_state::all_jobs;
use crate::progress::notice;

/// Maximum size of the entries in one request, unless it has only one.
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// Number of requests in flight: for each partition of a map, and for the types that write one key in a request.
const LANES_OF_MAP: u64 = 8;
const LANES: u64 = 512;

/// Number of keys whose fields or values are read ahead.
const KEYS_AHEAD: usize = 16;

/// A primitive with entries.
pub(in crate::commands) enum Collection {
    Map(Map),
    Set(Set),
    Hash(Hash),
    MultiMap(MultiMap),
    List(List),
    IndexedMap(IndexedMap),
    Keyspace(Keyspace),
    Queue(Queue, Scope),
    Stream(Stream),
}

/// The reader has checked that the cell is text.
fn text(cell: &Bytes) -> String {
    String::from_utf8_lossy(cell).into_owned()
}

fn cells(first: impl Into<Bytes>, second: impl Into<Bytes>) -> Cells {
    [first.into(), second.into(), Bytes::new()]
}

/// The cell of an optional column.
fn optional<T: serde::Serialize + Default + PartialEq>(value: T) -> Bytes {
    if value == T::default() { Bytes::new() } else { serde_json::to_vec(&value).unwrap_or_default().into() }
}

impl Collection {
    pub(super) fn columns(&self) -> Vec<Column> {
        let columns: &[(&str, bool)] = match self {
            Self::Map(_) | Self::IndexedMap(_) => &[("key", true), ("value", false)],
            Self::Set(_) => &[("element", true)],
            Self::Hash(_) => &[("key", true), ("field", true), ("value", false)],
            Self::MultiMap(_) => &[("key", true), ("value", true)],
            Self::List(_) | Self::Queue(..) => &[("value", false)],
            Self::Keyspace(_) => &[("key", false), ("value", false)],
            Self::Stream(_) => &[("subject", true), ("value", false)],
        };
        let optional: &[(&str, Optional)] = match self {
            Self::Queue(..) => {
                &[("priority", Optional::Priority), (message_record::COLUMN, Optional::Record)]
            }
            Self::Stream(_) => &[("headers", Optional::Headers)],
            _ => &[],
        };
        let optional = optional.iter().map(|&(name, optional)| (name, true, Some(optional)));
        let all = columns.iter().map(|&(name, is_text)| (name, is_text, None)).chain(optional);
        all.map(|(name, is_text, optional)| Column { name: name.to_owned(), is_text, optional }).collect()
    }

    /// Whether a second write of an entry adds it again, or fails.
    pub(super) const fn appends(&self) -> bool {
        matches!(self, Self::List(_) | Self::Queue(..) | Self::Stream(_) | Self::IndexedMap(_))
    }

    /// Returns the lane of an entry. Each lane is written in the order of the file, and lanes are written at the same time.
    pub(super) fn lane(&self, [key, ..]: &Cells) -> u64 {
        let hash = || BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        match self {
            Self::Map(map) => {
                u64::from(map.partition_of(&text(key)).get()) * LANES_OF_MAP + hash() % LANES_OF_MAP
            }
            Self::Set(_) | Self::Hash(_) | Self::MultiMap(_) => hash() % LANES,
            Self::List(_) | Self::Queue(..) | Self::Stream(_) | Self::IndexedMap(_) | Self::Keyspace(_) => 0,
        }
    }

    /// Returns how many of the next entries of a lane fit into one request: 1 to `most`.
    pub(super) fn request_len(&self, lane: &[Record], most: usize) -> usize {
        let (mut seen, mut bytes, mut shared) = (HashSet::new(), 0, None);
        let fitting = lane.iter().take(most).take_while(|Record { cells: [key, second, third], .. }| {
            bytes += key.len() + second.len() + third.len();
            let has_first_key = || lane.first().is_some_and(|Record { cells: [first, ..], .. }| first == key);
            bytes <= REQUEST_BYTES_MAX
                && match self {
                    Self::Map(_) | Self::Keyspace(_) => seen.insert(key.clone()),
                    Self::Hash(_) | Self::MultiMap(_) => has_first_key() && seen.insert(second.clone()),
                    // A request has one priority and one place.
                    Self::Queue(..) => {
                        let own =
                            (second.clone(), message_record::read(third).unwrap_or_default().0.shared());
                        *shared.get_or_insert_with(|| own.clone()) == own
                    }
                    Self::List(_) | Self::Stream(_) => true,
                    Self::Set(_) | Self::IndexedMap(_) => false,
                }
        });
        fitting.count().max(1)
    }

    /// Writes the entries of one request: all of them, or none. The reader has checked their optional cells.
    /// Returns how many of them were skipped as duplicates.
    pub(super) async fn write(&self, records: &[Record]) -> Result<usize> {
        let Some(Record { cells: [key, value, _], .. }) = records.first() else { return Ok(0) };
        let all = records.iter().map(|record| &record.cells);
        let written = match self {
            Self::Map(map) if records.len() == 1 => map.put(text(key), value.clone()).await.map(drop),
            Self::Map(map) => {
                let puts =
                    all.fold(map.transaction(), |puts, [key, value, _]| puts.put(text(key), value.clone()));
                puts.commit().await.map(drop)
            }
            Self::Set(set) => set.add(text(key)).await.map(drop),
            Self::Hash(hash) => {
                hash.set(text(key), all.map(|[_, field, value]| (text(field), value.clone()))).await.map(drop)
            }
            Self::MultiMap(map) => map.add(text(key), all.map(|[_, value, _]| text(value))).await.map(drop),
            Self::List(list) => list.append(all.map(|[value, ..]| value.clone())).await.map(drop),
            Self::Queue(queue, _) => {
                return push(queue, Optional::priority(value).unwrap_or_default(), records).await;
            }
            Self::Stream(stream) => {
                let messages = all.map(|[subject, value, headers]| {
                    let headers = Optional::headers(headers).unwrap_or_default().into_iter();
                    headers.fold(NewMessage::new(text(subject), value.clone()), |new, (name, value)| {
                        new.header(name, value)
                    })
                });
                stream.publish_all(messages).await.map(drop)
            }
            Self::IndexedMap(map) => map.append(text(key), value.clone()).await.map(drop),
            Self::Keyspace(keyspace) => {
                let steps = all.map(|[key, value, _]| Step::put(key.clone(), value.clone()));
                steps.fold(keyspace.transaction(), |puts, step| puts.then(step)).await.map(drop)
            }
        };
        written.map(|()| 0)
    }

    /// Whether the primitive disappears with its last entry, unless it was created explicitly.
    pub(super) const fn vanishes_when_empty(&self) -> bool {
        matches!(self, Self::List(_) | Self::Queue(..))
    }

    /// Fails if the primitive does not exist. Its entries would look like those of an empty one.
    pub(super) async fn check_exists(&self) -> Result<()> {
        match self {
            Self::Map(map) => map.clone().existing().ensure().await,
            Self::Set(set) => set.clone().existing().ensure().await,
            Self::Hash(hash) => hash.clone().existing().ensure().await,
            Self::MultiMap(map) => map.clone().existing().ensure().await,
            Self::List(list) => list.clone().existing().ensure().await,
            Self::IndexedMap(map) => map.clone().existing().ensure().await,
            Self::Keyspace(keyspace) => keyspace.clone().existing().ensure().await,
            Self::Queue(queue, _) => queue.clone().existing().ensure().await,
            Self::Stream(stream) => stream.clone().existing().ensure().await,
        }
    }

    /// Streams all entries.
    pub(super) fn entries(self) -> BoxStream<'static, Result<Cells>> {
        match self {
            Self::Map(map) => map.entries().map_ok(|entry| cells(entry.key, entry.value)).boxed(),
            Self::Set(set) => set.elements().map_ok(|element| cells(element, "")).boxed(),
            Self::Hash(hash) => of_keys(hash.keys(), move |key| {
                hash.fields(key.clone())
                    .map_ok(move |field| [key.clone().into(), field.name.into(), field.value])
                    .boxed()
            }),
            Self::MultiMap(map) => of_keys(map.keys(), move |key| {
                map.get(key.clone()).map_ok(move |value| cells(key.clone(), value)).boxed()
            }),
            Self::List(list) => list.values(0).map_ok(|value| cells(value, "")).boxed(),
            Self::Queue(queue, scope) => of_queue(queue, scope),
            Self::Stream(stream) => {
                stream.messages(0).map_ok(|it| [it.subject.into(), it.payload, optional(it.headers)]).boxed()
            }
            Self::IndexedMap(map) => map.entries(0).map_ok(|entry| cells(entry.key, entry.value)).boxed(),
            Self::Keyspace(keyspace) => {
                keyspace.range(Keys::all()).map_ok(|entry| cells(entry.key, entry.value)).boxed()
            }
        }
    }
}

/// The settings come first, so that an import into a paused queue starts no job.
fn of_queue(queue: Queue, scope: Scope) -> BoxStream<'static, Result<Cells>> {
    let entry =
        move |job: JobInfo| [job.value.clone(), optional(job.priority), message_record::write(&job, scope)];
    if scope == Scope::Ready {
        return queue.jobs(JobState::Ready).map_ok(entry).boxed();
    }
    if scope == Scope::All {
        return all_jobs(&queue).map_ok(entry).boxed();
    }
    let jobs = all_jobs(&queue).map_ok(entry);
    let windows = duplicate_windows(&queue);
    let only_record = |record| [Bytes::new(), Bytes::new(), record];
    let settings = stream::once(Settings::read(queue)).try_filter_map(move |settings| {
        std::future::ready(Ok(settings.map(message_record::write_settings).map(only_record)))
    });
    settings.chain(jobs).chain(windows.map_ok(message_record::write_window).map_ok(only_record)).boxed()
}

/// Adds messages that have the same place. Returns the number of duplicates.
async fn push(queue: &Queue, priority: u8, entries: &[Record]) -> Result<usize> {
    let all = || entries.iter().map(|entry| &entry.cells);
    let push = queue.push(all().map(|[value, ..]| value.clone())).priority(priority);
    // Records require feature level 4.
    if all().all(|[.., record]| record.is_empty()) {
        return push.await.map(|()| 0);
    }
    let (places, records): (Vec<_>, Vec<_>) =
        all().map(|[.., record]| message_record::read(record).unwrap_or_default()).unzip();
    let push = match places.first() {
        Some(Place::Delayed(delay)) => push.delay(*delay),
        Some(Place::Dead) => push.dead(),
        Some(Place::Ready) | None => push,
        Some(Place::Settings(settings)) => return settings.write(queue).await.map(|()| 0),
        Some(Place::Finished(_)) => {
            let windows = places.iter().zip(records).filter_map(|(place, record)| match *place {
                Place::Finished(left_ms) => Some(DuplicateWindow { id: record.id, left_ms }),
                _ => None,
            });
            return add_windows(queue, windows.collect()).await.map(|()| 0);
        }
    };
    Ok(push.records(records).enqueue().await?.iter().filter(|result| result.duplicate).count())
}

/// Below feature level 5, the import continues without the windows.
async fn add_windows(queue: &Queue, windows: Vec<DuplicateWindow>) -> Result<()> {
    static WARNING: Once = Once::new();
    match add_duplicate_windows(queue, windows).await {
        Err(error) if error.code() == ErrorCode::NotSupported => {
            WARNING.call_once(|| {
                notice("warning: skipped the IDs of finished messages, which need feature level 5: a push can repeat them");
            });
            Ok(())
        }
        added => added,
    }
}

/// Streams the entries of each key in turn. The first pages of the next keys are read meanwhile.
fn of_keys(
    keys: BoxStream<'static, Result<String>>,
    entries: impl Fn(String) -> BoxStream<'static, Result<Cells>> + Send + 'static,
) -> BoxStream<'static, Result<Cells>> {
    let started = keys.map_ok(entries).map_ok(|entries| async move {
        let mut rest = entries.fuse();
        Ok(stream::iter(rest.next().await).chain(rest))
    });
    started.try_buffered(KEYS_AHEAD).try_flatten().boxed()
}
