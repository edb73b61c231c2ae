//! Reads the entries of each type, and when they expire.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use futures::stream::{self, BoxStream, LocalBoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use synod_client::Result;
use synod_client::internal::duplicate_windows;
use synod_client::keyspace::Keys;
use synod_client::queue::JobInfo;

use super::Collection;
use super::entry::{Entry, after, text};
use super::message_record::MessageRecord;
use crate::commands::message_state::all_jobs;
use crate::commands::verbs::Call;

/// Number of keys whose fields or values are read ahead.
const KEYS_AHEAD: usize = 16;

/// Number of entries whose TTLs are read together, and of such pages in progress.
const PAGE_ENTRIES: usize = 128;
const PAGES_AHEAD: usize = 8;

fn end_of(left: Duration) -> Timestamp {
    after(Timestamp::now(), left)
}

impl Collection {
    /// Streams all entries. Only those of a queue have their TTLs.
    pub(super) fn entries(&self) -> BoxStream<'static, Result<Entry>> {
        match self {
            Self::Map(map) => map.entries().map_ok(|entry| Entry::new(entry.key, entry.value)).boxed(),
            Self::Set(set) => set.elements().map_ok(|element| Entry::new(element, "")).boxed(),
            Self::Hash(hash) => of_keys(hash.keys(), hash.clone(), |hash, key| {
                let fields = hash.fields(key.clone());
                let cells = fields.map_ok(move |field| [key.clone().into(), field.name.into(), field.value]);
                cells.map_ok(|cells| Entry { cells, ..Entry::default() }).boxed()
            }),
            Self::MultiMap(map) => of_keys(map.keys(), map.clone(), |map, key| {
                map.get(key.clone()).map_ok(move |value| Entry::new(key.clone(), value)).boxed()
            }),
            Self::List(list) => list.values(0).map_ok(|value| Entry::new(value, "")).boxed(),
            Self::Queue(queue) => {
                let windows = duplicate_windows(queue).map_ok(MessageRecord::of_window).map_ok(Some);
                all_jobs(queue)
                    .map_ok(of_job)
                    .chain(windows.map_ok(|record| Entry { record, ..Entry::default() }))
                    .boxed()
            }
            Self::Stream(stream) => stream
                .messages(0)
                .map_ok(|it| Entry { headers: it.headers, ..Entry::new(it.subject, it.payload) })
                .boxed(),
            Self::IndexedMap(map) => {
                map.entries(0).map_ok(|it| Entry { number: it.index, ..Entry::new(it.key, it.value) }).boxed()
            }
            Self::Keyspace(keyspace) => {
                let entries = keyspace.range(Keys::all());
                entries
                    .map_ok(|it| Entry { has_lease: it.lease.is_some(), ..Entry::new(it.key, it.value) })
                    .boxed()
            }
        }
    }

    /// Streams all entries with their TTLs.
    pub(super) async fn expiring_entries<'a>(
        &'a self,
        call: Call<'a>,
    ) -> Result<LocalBoxStream<'a, Result<Entry>>> {
        Ok(match self {
            Self::Queue(_) | Self::Stream(_) | Self::Keyspace(_) => self.entries().boxed_local(),
            Self::List(_) => {
                let left = call.group.ttls_left(call.kind, call.name, [""]).await?.remove("");
                let parent_expires_at = left.map(end_of);
                self.entries().map_ok(move |entry| Entry { parent_expires_at, ..entry }).boxed_local()
            }
            _ => {
                let pages =
                    self.entries().ready_chunks(PAGE_ENTRIES).map(move |page| self.with_ttls(call, page));
                pages
                    .buffered(PAGES_AHEAD)
                    .map_ok(|page| stream::iter(page).map(Ok::<_, synod_client::Error>))
                    .try_flatten()
                    .boxed_local()
            }
        })
    }

    async fn with_ttls(&self, call: Call<'_>, page: Vec<Result<Entry>>) -> Result<Vec<Entry>> {
        let mut page = page.into_iter().collect::<Result<Vec<_>>>()?;
        self.add_ttls(call, &mut page).await?;
        // An entry that has expired since the listing has no TTL either, and must not become permanent. So these are listed
        // again. The second read of the TTLs is for one that a client has written again meanwhile.
        let is_in_doubt = |entry: &Entry| entry.expires_at.is_none() && entry.parent_expires_at.is_none();
        let existing = self.existing(&Vec::from_iter(page.iter().filter(|entry| is_in_doubt(entry)))).await?;
        let is_hash = matches!(self, Self::Hash(_));
        let name = |entry: &Entry| (entry.key(), is_hash.then(|| text(&entry.cells[1])));
        page.retain(|entry| !is_in_doubt(entry) || existing.contains(&name(entry)));
        self.add_ttls(call, page.iter_mut().filter(|entry| is_in_doubt(entry))).await?;
        Ok(page)
    }

    async fn add_ttls(&self, call: Call<'_>, entries: impl IntoIterator<Item = &mut Entry>) -> Result<()> {
        let entries = Vec::from_iter(entries);
        let fields = fields_by_key(entries.iter().map(|entry| &**entry));
        let mut of_fields = BTreeMap::<&String, BTreeMap<String, Duration>>::new();
        if let Self::Hash(hash) = self {
            let reads = fields.iter().map(|(key, fields)| hash.ttls_left(key, fields));
            of_fields.extend(fields.keys().zip(try_join_all(reads).await?));
        }
        let of_keys = call.group.ttls_left(call.kind, call.name, fields.keys()).await?;
        let now = Timestamp::now();
        for entry in entries {
            let of_key = of_keys.get(&entry.key()).copied();
            let of_field =
                of_fields.get(&entry.key()).and_then(|ttls| ttls.get(&text(&entry.cells[1])).copied());
            let (own, of_parent) = match (self, of_field) {
                // A field also reports the TTL of its key. That was read later, so only a shorter TTL is the field's own.
                (Self::Hash(_), Some(own)) => (of_key.is_none_or(|key| own < key).then_some(own), of_key),
                (Self::Hash(_), None) => (None, None),
                (Self::MultiMap(_), _) => (None, of_key),
                _ => (of_key, None),
            };
            entry.expires_at = own.map(|left| after(now, left));
            entry.parent_expires_at = of_parent.map(|left| after(now, left));
        }
        Ok(())
    }

    /// Lists the keys from the first entry to the last one, and for a hash their fields.
    async fn existing(&self, entries: &[&Entry]) -> Result<BTreeSet<(String, Option<String>)>> {
        let Some((first, last)) = entries.first().zip(entries.last()) else { return Ok(BTreeSet::new()) };
        let (start, end) = (first.key(), last.key());
        let range = start.as_str()..=end.as_str();
        let keys = match self {
            Self::Map(map) => map.entries_in(range).map_ok(|entry| entry.key).boxed(),
            Self::Set(set) => set.elements_in(range),
            Self::MultiMap(map) => map.keys_in(range),
            Self::IndexedMap(map) => {
                map.entries_in(first.number..last.number + 1, None).map_ok(|entry| entry.key).boxed()
            }
            Self::Hash(hash) => {
                let listings =
                    fields_by_key(entries.iter().copied()).into_iter().filter_map(|(key, fields)| {
                        let listing =
                            hash.fields_in(key.clone(), fields.first()?.as_str()..=fields.last()?.as_str());
                        Some(listing.map_ok(move |field| (key.clone(), Some(field.name))))
                    });
                return stream::select_all(listings).try_collect().await;
            }
            Self::List(_) | Self::Keyspace(_) | Self::Queue(_) | Self::Stream(_) => stream::empty().boxed(),
        };
        keys.map_ok(|key| (key, None)).try_collect().await
    }
}

/// Returns the keys of entries, with their second cells.
fn fields_by_key<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeMap<String, Vec<String>> {
    let mut fields = BTreeMap::<_, Vec<_>>::new();
    entries.for_each(|entry| fields.entry(entry.key()).or_default().push(text(&entry.cells[1])));
    fields
}

fn of_job(job: JobInfo) -> Entry {
    let entry = Entry {
        priority: job.priority,
        expires_at: job.ttl_left.map(end_of),
        ..Entry::new(job.value.clone(), "")
    };
    Entry { record: Some(MessageRecord::of_job(job)), ..entry }
}

/// Streams the entries of each key in turn. The first pages of the next keys are read meanwhile.
fn of_keys<H: Send + 'static>(
    keys: BoxStream<'static, Result<String>>,
    handle: H,
    entries: fn(&H, String) -> BoxStream<'static, Result<Entry>>,
) -> BoxStream<'static, Result<Entry>> {
    let started = keys.map_ok(move |key| entries(&handle, key)).map_ok(|entries| async move {
        let mut rest = entries.fuse();
        Ok(stream::iter(rest.next().await).chain(rest))
    });
    started.try_buffered(KEYS_AHEAD).try_flatten().boxed()
}
