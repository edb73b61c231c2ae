//! The entries of an indexed map have distinct keys, keep their index, and expire only after their TTL. No index is used twice.

use std::collections::BTreeMap;

use synod_proto::indexed_map::v1::event::{Event as MapEvent, Removed};
use synod_proto::indexed_map::v1::{self as wire, Entry};

use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, check_due, checked_by, require, same};
use crate::sim::kinds::{Profile, collection};

pub(in crate::sim) fn profile() -> Profile {
    checked_by::<IndexedMap>().with_options(OfType::IndexedMap(collection(3)))
}

#[derive(Default)]
struct IndexedMap {
    /// The entries and their deadlines.
    entries: BTreeMap<u64, (Entry, Option<u64>)>,
    last_index: u64,
}

impl IndexedMap {
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().map(|(entry, _)| entry)
    }

    /// The entry that a request selects. An empty key and 0 match every entry.
    fn find(&self, key: &str, index: u64, version: u64) -> Verdict<Entry> {
        let is_selected =
            |entry: &&Entry| ["", &entry.key].contains(&key) && [0, entry.index].contains(&index);
        let entry = self.entries().find(is_selected).ok_or("missing entry accepted")?;
        require([0, entry.version].contains(&version), "outdated version accepted")?;
        Ok(entry.clone())
    }
}

impl Model for IndexedMap {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        let version = done.index;
        match command {
            Write::IndexedMapAppend(wire::AppendRequest { key, value, ttl_ms, .. }) => {
                require(self.entries().all(|entry| entry.key != key), "existing key accepted")?;
                let len = self.entries.len() as u64;
                done.check_growth(len, len + 1)?;
                let deadline_ms = done.deadline(ttl_ms).or(done.default_deadline());
                self.last_index += 1;
                let index = self.last_index;
                self.entries.insert(index, (Entry { index, key, value, version }, deadline_ms));
                done.returns(wire::AppendResponse { index, version })
            }
            Write::IndexedMapUpdate(update) => {
                let previous = self.find(&update.key, update.index, update.expected_version)?;
                let entry = Entry { value: update.value, version, ..previous.clone() };
                self.entries
                    .insert(entry.index, (entry, done.deadline(update.ttl_ms).or(done.default_deadline())));
                done.returns(wire::UpdateResponse { version, previous: Some(previous) })
            }
            Write::IndexedMapRemove(remove) => {
                let removed = self.find(&remove.key, remove.index, remove.expected_version)?;
                self.entries.remove(&removed.index);
                done.returns(wire::RemoveResponse { removed: Some(removed) })
            }
            Write::IndexedMapClear(_) => {
                done.returns(wire::ClearResponse { removed: std::mem::take(&mut self.entries).len() as u64 })
            }
            _ => Ok(()),
        }
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        let Event::IndexedMap(wire::Event { event: Some(event) }) = event else { return Ok(()) };
        let MapEvent::Removed(Removed { entry: Some(entry), expired: true }) = event else { return Ok(()) };
        check_due(self.entries.remove(&entry.index).and_then(|(_, deadline)| deadline), now_ms)
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        let (entries, total) = (self.entries().cloned().collect(), self.entries.len() as u64);
        let found = state.read(Read::IndexedMapList(Default::default()))?;
        same("entries", found, wire::ListResponse { entries, more: false, total })
    }
}
