//! An ordered map from keys to the places of their values, with little memory for each key.
//!
//! Neighbors share a page, in which each key omits the prefix that it shares with the key before it. The versions of a key
//! differ only in their last bytes, so most entries have about 20 bytes, regardless of the length of the key.

use std::ops::Range;

use super::Place;
use crate::fields::Fields;
use crate::state::pair::Pair;
use crate::state::tree::Tree;
use crate::state::{Blob, Fault, KeyRange};

/// A page is split if it has more entries, or more bytes in its keys.
const PAGE_ENTRIES_MAX: usize = if cfg!(test) { 8 } else { 32 };
const PAGE_KEY_BYTES_MAX: usize = 8_192;

/// Space for an entry with a typical key.
const ENTRY_BYTES: usize = 96;

/// The map.
#[derive(Clone, Default)]
pub(in crate::state) struct Index {
    /// The key of a page is that of its last entry. No page is empty.
    pages: Tree,
    len: usize,
}

impl Index {
    pub(in crate::state) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Place> {
        let page = Page::decode(self.page_from(key)?);
        page.entries().find(|(own, _)| *own == key).map(|(_, place)| place)
    }

    /// Sets or removes the place of a key. Returns the previous one.
    pub(super) fn set(&mut self, key: &[u8], place: Option<Place>) -> Result<Option<Place>, Fault> {
        let stored = self.page_from(key).or_else(|| self.pages.descending(None).next()).cloned();
        let page = stored.as_ref().map(Page::decode).unwrap_or_default();
        let mut entries = Vec::with_capacity(PAGE_ENTRIES_MAX + 1);
        entries.extend(page.entries());
        let found = entries.binary_search_by_key(&key, |(own, _)| own);
        let old = found.ok().map(|at| entries.remove(at).1);
        if let (Some(place), Ok(at) | Err(at)) = (place, found) {
            entries.insert(at, (key, place));
        }
        if let Some(stored) =
            stored.filter(|stored| entries.last().is_none_or(|(last, _)| *last != stored.key_slice()))
        {
            self.pages.remove(stored.key_slice());
        }
        let is_large = entries.len() > PAGE_ENTRIES_MAX || page.keys.len() + key.len() > PAGE_KEY_BYTES_MAX;
        let (first, second) = entries.split_at(if is_large { entries.len() / 2 } else { 0 });
        for page in [encode(first)?, encode(second)?].into_iter().flatten() {
            self.pages.insert(page);
        }
        self.len = self.len + usize::from(place.is_some()) - usize::from(old.is_some());
        Ok(old)
    }

    /// The entries in a range, in ascending order.
    pub(in crate::state) fn ascending(&self, range: KeyRange) -> impl Iterator<Item = (Blob, Place)> {
        let pages = self.pages.ascending(range.start()).map(Page::decode);
        let pages = pages.map_while(move |page| {
            let is_reached = page.entries().next().is_some_and(|(first, _)| range.ends_after(first));
            is_reached.then(|| page.into_range(&range))
        });
        pages.flatten()
    }

    /// The entries in a range, in descending order.
    pub(in crate::state) fn descending(&self, range: KeyRange) -> impl Iterator<Item = (Blob, Place)> {
        let with_end = range.end().and_then(|end| self.page_from(end));
        // The search for further pages starts only if it is needed.
        let end = range.clone();
        let earlier = std::iter::once_with(move || self.pages.descending(end.end())).flatten();
        let pages = with_end.into_iter().chain(earlier).map_while(move |page| {
            (page.key_slice() >= range.start()).then(|| Page::decode(page).into_range(&range).rev())
        });
        pages.flatten()
    }

    /// The first page that does not end before a key.
    fn page_from(&self, key: &[u8]) -> Option<&Pair> {
        self.pages.ascending(key).next()
    }
}

/// A decoded page.
#[derive(Default)]
struct Page {
    keys: Vec<u8>,
    /// Where each key is in `keys`, and the place of its value.
    entries: Vec<(Range<usize>, Place)>,
}

impl Page {
    fn decode(stored: &Pair) -> Self {
        let mut keys = Vec::with_capacity((PAGE_ENTRIES_MAX + 1) * ENTRY_BYTES);
        keys.extend_from_slice(stored.key_slice());
        let mut entries = Vec::with_capacity(PAGE_ENTRIES_MAX);
        let (mut fields, mut previous) = (Fields(stored.value_slice()), 0);
        while let Some((shared, rest, place)) = read_entry(&mut fields) {
            let start = keys.len();
            keys.extend_from_within(previous..previous + shared);
            keys.extend_from_slice(rest);
            entries.push((start..keys.len(), place));
            previous = start;
        }
        Self { keys, entries }
    }

    fn entries(&self) -> impl Iterator<Item = (&[u8], Place)> {
        self.entries.iter().filter_map(|(key, place)| Some((self.keys.get(key.clone())?, *place)))
    }

    /// The entries in a range.
    fn into_range(self, range: &KeyRange) -> impl DoubleEndedIterator<Item = (Blob, Place)> + use<> {
        let Self { keys, mut entries } = self;
        entries.retain(|(key, _)| {
            keys.get(key.clone()).is_some_and(|key| key >= range.start() && range.ends_after(key))
        });
        let entries = entries.into_iter();
        entries.filter_map(move |(key, place)| Some((Pair::new(keys.get(key)?, &[]).ok()?.key(), place)))
    }
}

fn read_entry<'a>(fields: &mut Fields<'a>) -> Option<(usize, &'a [u8], Place)> {
    let mut length = || u32::try_from(read_varint(fields)?).ok();
    let (shared, rest_bytes, value_bytes) = (length()?, length()?, length()?);
    let place = Place { position: read_varint(fields)?, value_bytes, hash: fields.u64()? };
    Some((shared as usize, fields.bytes(rest_bytes)?, place))
}

fn read_varint(fields: &mut Fields<'_>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = fields.u8()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    Some(number)
}

fn write_varint(mut number: u64, encoded: &mut Vec<u8>) {
    while number >= 0x80 {
        encoded.push(number as u8 | 0x80);
        number >>= 7;
    }
    encoded.push(number as u8);
}

/// The page with these entries, unless there are none. The first key shares its prefix with the key of the page.
fn encode(entries: &[(&[u8], Place)]) -> Result<Option<Pair>, Fault> {
    let Some((last, _)) = entries.last() else { return Ok(None) };
    let (mut encoded, mut previous) = (Vec::with_capacity(entries.len() * ENTRY_BYTES), *last);
    for (key, place) in entries {
        let (shared, rest) = key.split_at(shared_bytes(key, previous));
        for number in [shared.len() as u64, rest.len() as u64, place.value_bytes.into(), place.position] {
            write_varint(number, &mut encoded);
        }
        encoded.extend_from_slice(&place.hash.to_le_bytes());
        encoded.extend_from_slice(rest);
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
