//! The indexed map: entries with a key and a permanent index. Its name determines the partition that stores it.
//!
//! Records: `Header`, the number of the [contents](crate::records::contents), the last index and the number of entries. It exists
//! after the first entry until the map is deleted, so that no index is used twice. In the contents: `Item`, an entry by its
//! index; `Request`, the index of each key; `Deadline`, the ends of TTLs.

mod append;
mod clear;
mod get;
mod list;
mod remove;
mod undo;
mod update;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use synod_proto::indexed_map::v1::event::{Cleared, Event as EventKind, Removed};
use synod_proto::indexed_map::v1::{Entry, Event};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::{ErrorCode, LogTime};

use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::recovery::Gap;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::engine::timers::StoredTimer;
use crate::features::options::SharedOptions;
use crate::features::usage;
use crate::records::deadlines;
use crate::records::keys::{self, Record, Timer};

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    contents: u64,
    #[prost(uint64, tag = "2")]
    last_index: u64,
    #[prost(uint64, tag = "3")]
    entries: u64,
}

/// An entry. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Stored {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
    #[prost(uint64, tag = "3")]
    version: u64,
    /// The end of the TTL, if there is one.
    #[prost(message, optional, tag = "4")]
    timer: Option<StoredTimer>,
}

impl Header {
    fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Header, b"", "indexed map")?.unwrap_or_default())
    }

    fn write(self, context: &mut Context<'_>) -> Outcome<()> {
        Ok(context.write(Record::Header, b"", &self)?)
    }
}

impl Stored {
    fn entry(self, index: u64) -> Entry {
        Entry { index, key: self.key, value: self.value, version: self.version }
    }

    /// Stores an entry in place of the one before. The TTL replaces any earlier one.
    fn write(
        mut self,
        contents: &mut Context<'_>,
        index: u64,
        ttl_ms: Option<u64>,
        previous: Option<StoredTimer>,
    ) -> Outcome<Entry> {
        let subkey = index.to_be_bytes();
        if let Some(timer) = previous {
            deadlines::cancel(contents, timer.timer(), &subkey)?;
        }
        self.timer = match ttl_ms {
            Some(ttl_ms) => {
                let deadline = contents.now().plus_ms(ttl_ms);
                Some(deadlines::set(contents, deadline, &subkey)?.into())
            }
            None => None,
        };
        contents.write(Record::Item, &subkey, &self)?;
        Ok(self.entry(index))
    }
}

/// The entry with a key or an index, or both. `view` shows the contents. Rejects with `NotFound` if it does not exist.
fn find(view: &View<'_>, key: &str, index: u64) -> Outcome<(u64, Stored)> {
    if key.is_empty() && index == 0 {
        return Err(Failure::rejected(
            ErrorCode::Invalid,
            "the request has neither a key nor an index: set one",
        ));
    }
    let not_found = || Failure::rejected(ErrorCode::NotFound, "entry not found");
    let of_key = match key {
        "" => index,
        key => {
            let stored = view.get(Record::Request, key.as_bytes())?.ok_or_else(not_found)?;
            keys::subkey_number(&stored).ok_or_else(|| Failure::unreadable("index of a key"))?
        }
    };
    if index != 0 && index != of_key {
        let message = format!("the key has index {of_key}, not {index}");
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let found = view.read(Record::Item, &of_key.to_be_bytes(), "entry")?;
    Ok((of_key, found.ok_or_else(not_found)?))
}

/// Rejects with `Conflict` if an entry does not have the expected version. 0 matches any.
fn expect_version(found: &Stored, expected: u64) -> Outcome<()> {
    if expected == 0 || expected == found.version {
        return Ok(());
    }
    let message = format!("expected version {expected}, but found version {}", found.version);
    Err(Failure::rejected(ErrorCode::Conflict, message))
}

/// Removes an entry and emits an event.
fn remove(context: &mut Context<'_>, index: u64, found: Stored, expired: bool) -> Outcome<Entry> {
    let mut header = Header::read(&context.view())?;
    let mut contents = context.within(header.contents);
    if let Some(timer) = found.timer {
        deadlines::cancel(&mut contents, timer.timer(), &index.to_be_bytes())?;
    }
    contents.delete(Record::Item, &index.to_be_bytes())?;
    contents.delete(Record::Request, found.key.as_bytes())?;
    header.entries = header.entries.saturating_sub(1);
    header.write(context)?;
    let entry = found.entry(index);
    emit(context, &entry.key, EventKind::Removed(Removed { entry: Some(entry.clone()), expired }));
    Ok(entry)
}

/// Removes all entries, emits one event, and returns the number of entries.
fn clear(context: &mut Context<'_>) -> Outcome<u64> {
    let header = Header::read(&context.view())?;
    if header.entries > 0 {
        context.discard_contents(header.contents)?;
        Header { contents: 0, entries: 0, ..header }.write(context)?;
        emit(context, "", EventKind::Cleared(Cleared {}));
    }
    Ok(header.entries)
}

/// Skips the indexes that lost entries might have issued.
pub(crate) fn skip_indexes(context: &mut Context<'_>, gap: Gap) -> Outcome<()> {
    let header = Header::read(&context.view())?;
    Header { last_index: gap.after(header.last_index), ..header }.write(context)
}

fn emit(context: &mut Context<'_>, key: &str, event: EventKind) {
    context.emit(key.to_owned(), event::Event::IndexedMap(Event { event: Some(event) }));
}

/// The state machine.
pub(crate) struct IndexedMap;

impl StateMachine for IndexedMap {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::IndexedMapAppend(request) => encode(request.apply(context)),
            Command::IndexedMapUpdate(request) => encode(request.apply(context)),
            Command::IndexedMapRemove(request) => encode(request.apply(context)),
            Command::IndexedMapClear(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        SharedOptions::check(options)
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::IndexedMapGet(request) => encode(request.execute(view)),
            Query::IndexedMapList(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::IndexedMapAppend(_) | Command::IndexedMapUpdate(_))
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let key = match command {
            Command::IndexedMapAppend(request) => &request.key,
            Command::IndexedMapUpdate(request) => &request.key,
            Command::IndexedMapRemove(request) => &request.key,
            _ => "",
        };
        key.into()
    }

    fn key_of_query<'a>(&self, query: &'a Query) -> &'a str {
        if let Query::IndexedMapGet(request) = query { &request.key } else { "" }
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some())
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        let Header { contents, entries, .. } = Header::read(view)?;
        Ok(usage::with_contents(view, contents, Some(entries)))
    }

    fn deadline(&self, view: &View<'_>, key: &str) -> Outcome<Option<LogTime>> {
        match find(&view.within(Header::read(view)?.contents), key, 0) {
            Err(Failure::Rejected(_)) => Ok(None),
            found => Ok(found?.1.timer.map(|timer| timer.timer().deadline)),
        }
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        clear(context)?;
        Ok(context.delete(Record::Header, b"")?)
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        let contents = Header::read(&context.view())?.contents;
        let Some((_, subkey)) = deadlines::take_due(&mut context.within(contents), timer)? else {
            return Ok(());
        };
        let index = keys::subkey_number(&subkey).ok_or_else(|| Failure::unreadable("deadline"))?;
        let found: Option<Stored> = context.view().within(contents).read(Record::Item, &subkey, "entry")?;
        let mut found = found.ok_or_else(|| Failure::unreadable("deadline"))?;
        found.timer = None;
        remove(context, index, found, true).map(drop)
    }
}
