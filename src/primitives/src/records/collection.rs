//! Keys that each have any number of elements: the storage of multimaps and hashes.
//!
//! A key exists as long as it has an element. Its elements form a [tree](crate::records::tree), whose root is part of the record of
//! the key.
//!
//! Records: `Header`, the number of the [contents](crate::records::contents) and of the keys. In the contents: `Item`, a key with its
//! elements and TTL; `Deadline`, the first deadline of each key or of its elements.

use synod_proto::primitive::v1::{KeysRequest, KeysResponse, LenRequest, LenResponse, Usage};
use synod_types::LogTime;

use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::engine::timers::StoredTimer;
use crate::features::cache::{self, CacheEntries, CacheEntry};
use crate::features::undo::times::{Shift, Translate};
use crate::features::usage;
use crate::records::deadlines;
use crate::records::keys::{Record, Timer};
use crate::records::page::{Page, first_key};
use crate::records::tree::{Element, Place, Tree};

/// All keys on this partition. The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    contents: u64,
    #[prost(uint64, tag = "2")]
    keys: u64,
}

/// The elements of a key. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Collection {
    #[prost(message, required, tag = "1")]
    pub(crate) elements: Tree,
    /// When the TTL of the key ends; none if it has no TTL.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) deadline_ms: Option<u64>,
    /// The first deadline of the key and its elements.
    #[prost(message, optional, tag = "3")]
    timer: Option<StoredTimer>,
    /// Only for multimaps: the index of the last command that changed the elements.
    #[prost(uint64, tag = "4")]
    pub(crate) version: u64,
}

impl Translate for Collection {
    fn translate(&mut self, shift: Shift) {
        self.elements.translate(shift);
        self.deadline_ms.translate(shift);
        self.timer.translate(shift);
    }
}

/// What a TTL has removed.
pub(crate) enum Expired {
    Key(Vec<u8>),
    Element(Vec<u8>, Element),
}

impl Header {
    fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Header, b"", "number of keys")?.unwrap_or_default())
    }

    fn write(self, context: &mut Context<'_>) -> Outcome<()> {
        if self.keys == 0 {
            context.delete(Record::Header, b"")?;
        } else {
            context.write(Record::Header, b"", &self)?;
        }
        Ok(())
    }
}

impl Collection {
    fn read(view: &View<'_>, key: &[u8]) -> Outcome<Option<Self>> {
        view.read(Record::Item, key, "elements of a key")
    }

    /// The size of the key in a cache.
    fn entry_bytes(&self, key: &[u8]) -> u64 {
        key.len() as u64 + self.elements.bytes()
    }

    /// Removes all elements, and so the key.
    pub(crate) fn remove_all(&mut self, context: &mut Context<'_>) -> Outcome<()> {
        std::mem::take(&mut self.elements).discard(context)
    }

    /// Adapts the deadline of the key after a change.
    fn set_timer(&mut self, context: &mut Context<'_>, key: &[u8]) -> Outcome<()> {
        let of_key = self.deadline_ms.map(LogTime);
        let first = self.elements.first_deadline().into_iter().chain(of_key).min();
        let first = first.filter(|_| self.elements.len() > 0);
        let timer = self.timer.map(StoredTimer::timer);
        if timer.map(|timer| timer.deadline) == first {
            return Ok(());
        }
        if let Some(timer) = timer {
            deadlines::cancel(context, timer, key)?;
        }
        self.timer = match first {
            Some(deadline) => Some(deadlines::set(context, deadline, key)?.into()),
            None => None,
        };
        Ok(())
    }
}

/// Reads a key: passes its elements to `read`, with access to the contents. A missing key has no elements.
pub(crate) fn read<R>(
    view: &View<'_>,
    key: &str,
    read: impl FnOnce(&View<'_>, &Collection) -> Outcome<R>,
) -> Outcome<R> {
    let contents = view.within(Header::read(view)?.contents);
    read(&contents, &Collection::read(&contents, key.as_bytes())?.unwrap_or_default())
}

/// Changes a key: passes its elements to `change`, with access to the contents. Removes the key if it has no elements
/// afterward. `change` must validate before it writes.
pub(crate) fn change<R>(
    context: &mut Context<'_>,
    key: &[u8],
    change: impl FnOnce(&mut Context<'_>, &mut Collection) -> Outcome<R>,
) -> Outcome<R> {
    let mut header = Header::read(&context.view())?;
    if header.contents == 0 {
        header.contents = context.environment.index.get();
    }
    let mut contents = context.within(header.contents);
    let found = Collection::read(&contents.view(), key)?;
    let before = contents.cache().and(found.as_ref()).map(|found| found.entry_bytes(key));
    let existed = found.is_some();
    let mut collection = found.unwrap_or_default();
    let result = change(&mut contents, &mut collection)?;
    collection.set_timer(&mut contents, key)?;
    let exists = collection.elements.len() > 0;
    if exists {
        contents.write(Record::Item, key, &collection)?;
    } else if existed {
        contents.delete(Record::Item, key)?;
    }
    if contents.cache().is_some() {
        let after = exists.then(|| collection.entry_bytes(key));
        if after > before {
            cache::check_fit(&contents.view(), after.unwrap_or(0))?;
        }
        contents.resize_entry(key, before, after);
    }
    match (existed, exists) {
        (false, true) => header.keys += 1,
        (true, false) => header.keys = header.keys.saturating_sub(1),
        _ => return Ok(result),
    }
    header.write(context)?;
    Ok(result)
}

impl Execute for LenRequest {
    type Response = LenResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<LenResponse> {
        Ok(LenResponse { keys: Header::read(view)?.keys })
    }
}

impl Execute for KeysRequest {
    type Response = KeysResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<KeysResponse> {
        let contents = view.within(Header::read(view)?.contents);
        let mut page = Page::before(self.end.as_deref(), self.limit);
        for pair in contents.scan_from(Record::Item, &first_key(&self.start, &self.after)) {
            let (key, _) = pair?;
            let key = String::from_utf8(key).map_err(|_| Failure::unreadable("key of a collection"))?;
            if !page.push_at(key.as_bytes(), key.clone(), key.len()) {
                break;
            }
        }
        Ok(KeysResponse { keys: page.items, more: page.more })
    }
}

pub(crate) fn usage(view: &View<'_>) -> Outcome<Usage> {
    let Header { contents, keys } = Header::read(view)?;
    Ok(usage::with_contents(view, contents, Some(keys)))
}

/// When the TTL of a key ends.
pub(crate) fn deadline(view: &View<'_>, key: &str) -> Outcome<Option<LogTime>> {
    read(view, key, |_, collection| Ok(collection.deadline_ms.map(LogTime)))
}

/// The keys from a key on, as entries of a cache.
pub(crate) fn entries(view: &View<'_>, from: &[u8], max: usize) -> Outcome<CacheEntries> {
    let contents = view.within(Header::read(view)?.contents);
    CacheEntries::read(contents.scan_from(Record::Item, from), max, |key, stored| {
        let found: Collection = decode(stored, "elements of a key")?;
        let (version, bytes) = (found.elements.version(), found.entry_bytes(&key));
        Ok(Some(CacheEntry { key, version, bytes, is_locked: false }))
    })
}

/// Removes the keys that are not wanted, however many they are.
pub(crate) fn retain(context: &mut Context<'_>, is_wanted: &dyn Fn(&[u8]) -> bool) -> Outcome<()> {
    let (contents, mut next) = (Header::read(&context.view())?.contents, Vec::new());
    while contents != 0
        && let Some((key, _)) = context.view().within(contents).item_from(&next)?
    {
        if !is_wanted(&key) {
            change(context, &key, |contents, collection| collection.remove_all(contents))?;
        }
        next = [&key[..], b"\0"].concat();
    }
    Ok(())
}

/// Removes all keys and returns their number.
pub(crate) fn clear(context: &mut Context<'_>) -> Outcome<u64> {
    let header = Header::read(&context.view())?;
    if header.contents != 0 {
        context.discard_contents(header.contents)?;
        context.delete(Record::Header, b"")?;
    }
    if let Some(cache) = context.cache() {
        cache.clear();
    }
    Ok(header.keys)
}

/// Removes what has expired when a timer of the primitive has fired.
pub(crate) fn timer_fired(context: &mut Context<'_>, fired: Timer) -> Outcome<Option<Expired>> {
    let contents = Header::read(&context.view())?.contents;
    let Some((timer, key)) = deadlines::take_due(&mut context.within(contents), fired)? else {
        return Ok(None);
    };
    change(context, &key, |contents, collection| {
        if collection.timer.map(StoredTimer::timer) != Some(timer) {
            return Ok(None);
        }
        collection.timer = None;
        if collection.deadline_ms.is_some_and(|deadline| deadline <= timer.deadline.get()) {
            collection.remove_all(contents)?;
            return Ok(Some(Expired::Key(key.clone())));
        }
        let expired = collection.elements.remove(contents, Place::FirstDeadline)?;
        Ok(expired.map(|element| Expired::Element(key.clone(), element)))
    })
}
