//! An ordered map from keys to the encoded places of their values, with little memory for each key.
//!
//! Neighbors share a page, in which each key omits the prefix that it shares with the key before it. Messages, and the versions
//! of a key, differ only in their last bytes, so most entries have about 20 bytes, regardless of the length of the key.
//!
//! Snapshots contain the pages as they are. For the layout, see [formats](crate::formats).

use std::ops::Range;

use super::place::Encoded;
use crate::fields::{Fields, write_varint};
use crate::state::pair::Pair;
use crate::state::tree::Tree;
use crate::state::{Blob, Fault, KeyRange};

/// No page has more entries.
const PAGE_ENTRIES_MAX: usize = 32;

/// A page is split if it has more entries, or more bytes in its keys.
const SPLIT_ENTRIES: usize = if cfg!(test) { 8 } else { PAGE_ENTRIES_MAX };
const SPLIT_KEY_BYTES: usize = 8_192;

/// Space for an entry with a typical key.
const ENTRY_BYTES: usize = 96;

/// The map.
#[derive(Clone, Default)]
pub(super) struct Index {
    /// The key of a page is that of its last entry. No page is empty.
    pages: Tree,
    len: usize,
}

impl Index {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        Page::decode(self.page_from(key)?).entries().find(|(own, _)| *own == key).map(|(_, place)| place)
    }

    /// Sets or removes the place of a key. Returns the previous one.
    pub(super) fn set(&mut self, key: &[u8], place: Option<&[u8]>) -> Result<Option<Encoded>, Fault> {
        let stored = self.page_from(key).or_else(|| self.pages.descending(None).next()).cloned();
        let page = stored.as_ref().map(Page::decode).unwrap_or_default();
        let mut entries = Vec::with_capacity(PAGE_ENTRIES_MAX + 1);
        entries.extend(page.entries());
        let found = entries.binary_search_by_key(&key, |(own, _)| own);
        let old = found.ok().map(|at| Encoded::from_slice(entries.remove(at).1));
        match (place, found) {
            (Some(place), Ok(at) | Err(at)) => entries.insert(at, (key, place)),
            (None, Ok(_)) => {}
            (None, Err(_)) => return Ok(None),
        }
        if let Some(stored) = stored
            .as_ref()
            .filter(|stored| entries.last().is_none_or(|(last, _)| *last != stored.key_slice()))
        {
            self.pages.remove(stored.key_slice());
        }
        let is_large = entries.len() > SPLIT_ENTRIES || page.keys.len() + key.len() > SPLIT_KEY_BYTES;
        let (first, second) = entries.split_at(if is_large { entries.len() / 2 } else { 0 });
        for page in [encode(first)?, encode(second)?].into_iter().flatten() {
            self.pages.insert(page);
        }
        self.len = self.len + usize::from(place.is_some()) - usize::from(old.is_some());
        Ok(old)
    }

    /// The entries in a range, in ascending order.
    pub(super) fn ascending(&self, range: KeyRange) -> impl Iterator<Item = (Blob, &[u8])> {
        let pages = self.pages.ascending(range.start()).map(Page::decode);
        let pages = pages.map_while(move |page| {
            let is_reached = page.entries().next().is_some_and(|(first, _)| range.ends_after(first));
            is_reached.then(|| page.into_range(&range))
        });
        pages.flatten()
    }

    /// The entries in a range, in descending order.
    pub(super) fn descending(&self, range: KeyRange) -> impl Iterator<Item = (Blob, &[u8])> {
        let with_end = range.end().and_then(|end| self.page_from(end));
        // The search for further pages starts only if it is needed.
        let end = range.clone();
        let earlier = std::iter::once_with(move || self.pages.descending(end.end())).flatten();
        let pages = with_end.into_iter().chain(earlier).map_while(move |page| {
            (page.key_slice() >= range.start()).then(|| Page::decode(page).into_range(&range).rev())
        });
        pages.flatten()
    }

    /// The pages, in ascending order.
    pub(super) fn into_pages(self) -> impl Iterator<Item = Pair> {
        self.pages.into_pairs()
    }

    /// Adds a page with this many entries after all others.
    pub(super) fn push_page(&mut self, page: Pair, entries: usize) {
        self.pages.insert(page);
        self.len += entries;
    }

    /// The first page that does not end before a key.
    fn page_from(&self, key: &[u8]) -> Option<&Pair> {
        self.pages.ascending(key).next()
    }
}

/// The entries of a page.
pub(super) fn entries(page: &Pair) -> Vec<(Blob, &[u8])> {
    Page::decode(page).into_range(&KeyRange::all()).collect()
}

/// A decoded page.
#[derive(Default)]
pub(super) struct Page<'a> {
    keys: Vec<u8>,
    /// Where each key is in `keys`, and the place of its value.
    entries: Vec<(Range<usize>, &'a [u8])>,
}

impl<'a> Page<'a> {
    /// Ends before the first invalid entry.
    fn decode(stored: &'a Pair) -> Self {
        let mut keys = Vec::with_capacity((PAGE_ENTRIES_MAX + 1) * ENTRY_BYTES);
        keys.extend_from_slice(stored.key_slice());
        let mut entries = Vec::with_capacity(PAGE_ENTRIES_MAX);
        let (mut fields, mut previous) = (Fields(stored.value_slice()), 0);
        while let Some((shared, rest, place)) = read_entry(&mut fields)
            && shared <= keys.len() - previous
            && entries.len() < PAGE_ENTRIES_MAX
        {
            let start = keys.len();
            keys.extend_from_within(previous..previous + shared);
            keys.extend_from_slice(rest);
            entries.push((start..keys.len(), place));
            previous = start;
        }
        Self { keys, entries }
    }

    /// Decodes a page from a snapshot, if its keys ascend from after `previous` to the key of the page.
    pub(super) fn checked(stored: &'a Pair, previous: Option<&[u8]>) -> Option<Self> {
        let page = Self::decode(stored);
        let keys = || page.entries().map(|(key, _)| key);
        let is_valid = keys().last() == Some(stored.key_slice())
            && previous.into_iter().chain(keys()).is_sorted_by(|first, second| first < second);
        is_valid.then_some(page)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], &'a [u8])> {
        self.entries.iter().filter_map(|(key, place)| Some((self.keys.get(key.clone())?, *place)))
    }

    /// The entries in a range.
    fn into_range(self, range: &KeyRange) -> impl DoubleEndedIterator<Item = (Blob, &'a [u8])> + use<'a> {
        let Self { keys, mut entries } = self;
        entries.retain(|(key, _)| {
            keys.get(key.clone()).is_some_and(|key| key >= range.start() && range.ends_after(key))
        });
        let entries = entries.into_iter();
        entries.filter_map(move |(key, place)| Some((Pair::new(keys.get(key)?, &[]).ok()?.key(), place)))
    }
}

fn read_entry<'a>(fields: &mut Fields<'a>) -> Option<(usize, &'a [u8], &'a [u8])> {
    let mut length = || u32::try_from(fields.varint()?).ok();
    let (shared, rest_bytes, place_bytes) = (length()?, length()?, length()?);
    Some((shared as usize, fields.bytes(rest_bytes)?, fields.bytes(place_bytes)?))
}

/// The page with these entries, unless there are none. The first key shares its prefix with the key of the page.
fn encode(entries: &[(&[u8], &[u8])]) -> Result<Option<Pair>, Fault> {
    let Some((last, _)) = entries.last() else { return Ok(None) };
    let (mut encoded, mut previous) = (Vec::with_capacity(entries.len() * ENTRY_BYTES), *last);
    for (key, place) in entries {
        let (shared, rest) = key.split_at(shared_bytes(key, previous));
        for bytes in [shared, rest, place] {
            write_varint(bytes.len() as u64, &mut encoded);
        }
        encoded.extend_from_slice(rest);
        encoded.extend_from_slice(place);
        previous = key;
    }
    Pair::new(last, &encoded).map(Some)
}

/// The length of the common prefix.
fn shared_bytes(own: &[u8], other: &[u8]) -> usize {
    let words = own.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let skipped = 8 * words.take_while(|(own, other)| own == other).count();
    let bytes = own.iter().skip(skipped).zip(other.iter().skip(skipped));
    skipped + bytes.take_while(|(own, other)| own == other).count()
}
