//! A page of the index: neighboring keys and their places. Each key omits the prefix that it shares with the key before it, and
//! the first one that which it shares with the key of the page, which is the last one.
//!
//! Snapshots contain the pages as they are. For the layout, see [formats](crate::formats).

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use crate::fields::{Fields, write_varint};
use crate::state::buffer::Buffer;
use crate::state::pair::{Pair, shared_bytes};
use crate::state::{Blob, Fault, KeyRange};

/// No page has more entries.
pub(super) const ENTRIES_MAX: usize = 32;

/// Space for an entry with a typical key.
const ENTRY_BYTES: usize = 96;

/// The key of a page, followed by its encoded entries.
type Encoded = Buffer<1_536>;

/// A decoded key.
type Key = Buffer<ENTRY_BYTES>;

/// An entry as it is stored.
#[derive(Clone, Copy)]
struct Entry<'a> {
    /// How many bytes the key shares with the one before it, and its other bytes.
    shared: usize,
    rest: &'a [u8],
    place: &'a [u8],
}

impl<'a> Entry<'a> {
    #[inline(always)]
    fn read(fields: &mut Fields<'a>) -> Option<Self> {
        let ([shared, rest_bytes, place_bytes], after) = match fields.0.split_first_chunk::<3>()? {
            // Most lengths have one byte.
            (&[shared, rest, place], after) if (shared | rest | place) < 0x80 => {
                ([u32::from(shared), u32::from(rest), u32::from(place)], Fields(after))
            }
            _ => Self::read_lengths(*fields)?,
        };
        *fields = after;
        let (rest, place) = (fields.bytes(rest_bytes)?, fields.bytes(place_bytes)?);
        Some(Self { shared: shared as usize, rest, place })
    }

    /// The lengths at the start of an entry, and the bytes after them.
    #[cold]
    fn read_lengths(mut fields: Fields<'a>) -> Option<([u32; 3], Fields<'a>)> {
        let mut length = || u32::try_from(fields.varint()?).ok();
        let lengths = [length()?, length()?, length()?];
        Some((lengths, fields))
    }

    /// Passes entries with short lengths, but not the last one, while a condition holds for the number of shared bytes and the first
    /// other byte. This costs half as much as to read them.
    #[inline(always)]
    fn skip(fields: &mut Fields<'a>, skips: impl Fn(usize, Option<u8>) -> bool) {
        while let &[shared, rest, place, first, ..] = fields.0
            && (shared | rest | place) < 0x80
            && skips(shared.into(), (rest > 0).then_some(first))
            && let Some(after @ [_, ..]) = fields.0.get(3 + usize::from(rest) + usize::from(place)..)
        {
            fields.0 = after;
        }
    }

    /// Replaces the previous key by that of this entry.
    #[inline(always)]
    fn decode_key(self, key: &mut Key) {
        key.truncate(self.shared);
        key.extend_from_slice(self.rest);
    }

    #[inline(always)]
    fn write(self, into: &mut Encoded) {
        let (shared, rest, place) = (self.shared, self.rest.len(), self.place.len());
        if (shared | rest | place) < 0x80 {
            into.extend_from_slice(&[shared as u8, rest as u8, place as u8]);
        } else {
            let mut lengths = SmallVec::<u8, 16>::new();
            for length in [shared, rest, place] {
                write_varint(length as u64, &mut lengths);
            }
            into.extend_from_slice(&lengths);
        }
        into.extend_from_slice(self.rest);
        into.extend_from_slice(self.place);
    }

    /// Writes the entry after another key, with which it shares this many bytes. `previous` has the bytes that it omits now.
    fn write_sharing(self, shared: usize, previous: &[u8], into: &mut Encoded) {
        let restored = previous.get(shared..self.shared).unwrap_or_default();
        let kept = self.rest.get(shared.saturating_sub(self.shared)..).unwrap_or_default();
        if restored.is_empty() {
            return Entry { shared, rest: kept, place: self.place }.write(into);
        }
        let mut rest = Key::from_slice(restored);
        rest.extend_from_slice(kept);
        Entry { shared, rest: &rest, place: self.place }.write(into);
    }
}

/// The number of entries in a page, and the size of their whole keys.
pub(super) fn size(page: &Pair) -> (usize, usize) {
    page.kept_size().unwrap_or_else(|| count(page))
}

#[cold]
fn count(page: &Pair) -> (usize, usize) {
    let mut fields = Fields(page.value_slice());
    let entries = std::iter::from_fn(|| Entry::read(&mut fields));
    entries.fold((0, 0), |(count, bytes), entry| (count + 1, bytes + entry.shared + entry.rest.len()))
}

/// The keys and places in a page. Each key is decoded when the iterator reaches it.
pub(super) struct Entries<'a> {
    /// The previous key, or as much of it as the next one shares.
    key: Key,
    rest: Fields<'a>,
}

impl<'a> Entries<'a> {
    /// Decodes the next key, and returns its place.
    #[inline(always)]
    fn advance(&mut self) -> Option<&'a [u8]> {
        let entry = Entry::read(&mut self.rest)?;
        entry.decode_key(&mut self.key);
        Some(entry.place)
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = (Blob, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let place = self.advance()?;
        Some((Pair::new(&self.key, &[]).ok()?.key(), place))
    }
}

/// All entries of a page.
pub(super) fn entries(page: &Pair) -> Entries<'_> {
    Entries { key: Key::from_slice(page.key_slice()), rest: Fields(page.value_slice()) }
}

/// The encoded entries before the last one, and the last one.
fn split_last(page: &Pair) -> Option<(&[u8], Entry<'_>)> {
    let all = page.value_slice();
    let mut fields = Fields(all);
    loop {
        Entry::skip(&mut fields, |_, _| true);
        let start = all.len() - fields.0.len();
        let entry = Entry::read(&mut fields)?;
        if fields.0.is_empty() {
            return Some((all.split_at(start).0, entry));
        }
    }
}

/// The last entry of a page that is before a key, or the last of all.
pub(super) fn last<'a>(page: &'a Pair, before: Option<&[u8]>) -> Option<(Blob, &'a [u8])> {
    let Some(before) = before else { return split_last(page).map(|(_, last)| (page.key(), last.place)) };
    let mut fields = Fields(Cursor::seek(page, before).before);
    let mut key = Key::from_slice(page.key_slice());
    let entries = std::iter::from_fn(|| Entry::read(&mut fields));
    let last = entries.inspect(|entry| entry.decode_key(&mut key)).last()?;
    Some((Pair::new(&key, &[]).ok()?.key(), last.place))
}

/// Compares `key[..start]`, followed by `rest`, with `key`. Returns the length of their common prefix and the order.
#[inline]
fn compare(key: &[u8], start: usize, rest: &[u8]) -> (usize, Ordering) {
    let own = key.get(start..).unwrap_or_default();
    let shared = shared_bytes(rest, own);
    (start + shared, rest.get(shared).cmp(&own.get(shared)))
}

/// Where a key is in a page, or would be. Neither the search nor a change decodes the other keys.
pub(super) struct Cursor<'a, 'k> {
    page: &'a Pair,
    key: &'k [u8],
    /// The entries before the key, and how many bytes it shares with the last one; without any, with the key of the page.
    before: &'a [u8],
    shared_before: usize,
    /// The first entry that is not before the key, how many bytes it shares with the key, and the entries after it.
    entry: Option<Entry<'a>>,
    shared: usize,
    after: &'a [u8],
}

impl<'a, 'k> Cursor<'a, 'k> {
    pub(super) fn seek(page: &'a Pair, key: &'k [u8]) -> Self {
        let (shared, order) = compare(key, 0, page.key_slice());
        // Ascending keys are written at the end, which the key of the page identifies.
        let (before, shared_before, entry) = if order == Ordering::Less {
            (page.value_slice(), shared, None)
        } else if order == Ordering::Equal
            && let Some((before, last)) = split_last(page)
            && !before.is_empty()
        {
            (before, last.shared, Some(last))
        } else {
            return Self::search(page, key, (shared, order));
        };
        Self { page, key, before, shared_before, entry, shared, after: &[] }
    }

    /// Passes the entries in order. Starts with the result of [`compare`] for the key of the page.
    #[inline]
    fn search(page: &'a Pair, key: &'k [u8], (mut shared, mut order): (usize, Ordering)) -> Self {
        let all = page.value_slice();
        let mut fields = Fields(all);
        loop {
            let (before, shared_before) = (all.split_at(all.len() - fields.0.len()).0, shared);
            let entry = Entry::read(&mut fields);
            // An entry that repeats the byte in which the previous key differs from this one has the same order.
            if let Some(entry) = entry.filter(|entry| entry.shared <= shared) {
                (shared, order) = compare(key, entry.shared, entry.rest);
            }
            if entry.is_none() || order != Ordering::Less {
                return Self { page, key, before, shared_before, entry, shared, after: fields.0 };
            }
            let own = key.get(shared).copied();
            Entry::skip(&mut fields, |same, first| same > shared || (same == shared && first < own));
        }
    }

    /// The place of the key, if the page has it.
    pub(super) fn place(&self) -> Option<&'a [u8]> {
        self.found().map(|entry| entry.place)
    }

    /// The entries from the key on.
    pub(super) fn into_entries(self) -> Entries<'a> {
        if self.before.is_empty() {
            return entries(self.page);
        }
        // The key is between two entries, so it has the prefix that they share.
        Entries {
            key: Key::from_slice(self.key),
            rest: Fields(self.page.value_slice().split_at(self.before.len()).1),
        }
    }

    fn found(&self) -> Option<Entry<'a>> {
        self.entry
            .filter(|entry| self.shared == self.key.len() && entry.shared + entry.rest.len() == self.shared)
    }

    /// The page with this place for the key.
    pub(super) fn set(&self, place: &[u8]) -> Result<Pair, Fault> {
        let mut encoded = Encoded::new();
        let mut before = Fields(self.before);
        // After the last entry, the key becomes that of the page.
        let page_key = if self.entry.is_some() { self.page.key_slice() } else { self.key };
        encoded.extend_from_slice(page_key);
        if self.entry.is_none()
            && let Some(first) = Entry::read(&mut before)
        {
            first.write_sharing(first.shared.min(self.shared_before), self.page.key_slice(), &mut encoded);
        }
        encoded.extend_from_slice(before.0);
        let (shared, rest) = self.key.split_at(self.shared_before);
        Entry { shared: shared.len(), rest, place }.write(&mut encoded);
        if let Some(next) = self.entry.filter(|_| self.found().is_none()) {
            // Only the first entry can share less with the new key than with the one before it.
            next.write_sharing(self.shared, page_key, &mut encoded);
        }
        encoded.extend_from_slice(self.after);
        let ((entries, bytes), added) = (size(self.page), usize::from(self.found().is_none()));
        Pair::page(page_key.len(), &encoded, (entries + added, bytes + added * self.key.len()))
    }

    /// The page without the key. `None` if the page does not have it, or ends with it.
    pub(super) fn remove(&self) -> Result<Option<Pair>, Fault> {
        let mut after = Fields(self.after);
        let Some((removed, next)) = self.found().zip(Entry::read(&mut after)) else { return Ok(None) };
        let mut encoded = Encoded::new();
        encoded.extend_from_slice(self.page.key_slice());
        encoded.extend_from_slice(self.before);
        next.write_sharing(next.shared.min(removed.shared), self.key, &mut encoded);
        encoded.extend_from_slice(after.0);
        let (entries, bytes) = size(self.page);
        Pair::page(self.page.key_slice().len(), &encoded, (entries - 1, bytes - self.key.len())).map(Some)
    }
}

/// The page with the entries at these positions of another one, unless there are none. Encodes only the first one again.
pub(super) fn part(page: &Pair, positions: Range<usize>) -> Result<Option<Pair>, Fault> {
    let mut entries = entries(page);
    let first = std::iter::from_fn(|| entries.advance()).take(positions.end).nth(positions.start);
    let Some(place) = first else { return Ok(None) };
    let (first, later) = (Key::from_slice(&entries.key), entries.rest.0);
    let mut key_bytes = first.len();
    for _ in 1..positions.len() {
        entries.advance();
        key_bytes += entries.key.len();
    }
    let (shared, rest) = first.split_at(shared_bytes(&first, &entries.key));
    let mut encoded = Encoded::new();
    encoded.extend_from_slice(&entries.key);
    Entry { shared: shared.len(), rest, place }.write(&mut encoded);
    encoded.extend_from_slice(later.split_at(later.len() - entries.rest.0.len()).0);
    Pair::page(entries.key.len(), &encoded, (positions.len(), key_bytes)).map(Some)
}

/// A decoded page.
pub(super) struct Page<'a> {
    keys: Vec<u8>,
    /// Where each key is in `keys`, and the place of its value.
    entries: Vec<(Range<usize>, &'a [u8])>,
    /// Whether the entries are all that the page contains.
    is_whole: bool,
}

impl<'a> Page<'a> {
    /// Ends before the first invalid entry.
    pub(super) fn decode(stored: &'a Pair) -> Self {
        let mut keys = Vec::with_capacity((ENTRIES_MAX + 1) * ENTRY_BYTES);
        keys.extend_from_slice(stored.key_slice());
        let mut entries = Vec::with_capacity(ENTRIES_MAX);
        let (mut fields, mut previous, mut is_whole) = (Fields(stored.value_slice()), 0, false);
        while let Some(Entry { shared, rest, place }) = Entry::read(&mut fields)
            && shared <= keys.len() - previous
            && entries.len() < ENTRIES_MAX
        {
            let start = keys.len();
            keys.extend_from_within(previous..previous + shared);
            keys.extend_from_slice(rest);
            entries.push((start..keys.len(), place));
            (previous, is_whole) = (start, fields.0.is_empty());
        }
        Self { keys, entries, is_whole }
    }

    /// Decodes a page from a snapshot, if its keys ascend from after `previous` to the key of the page.
    pub(super) fn checked(stored: &'a Pair, previous: Option<&[u8]>) -> Option<Self> {
        let page = Self::decode(stored);
        let keys = || page.entries().map(|(key, _)| key);
        let is_valid = page.is_whole
            && keys().last() == Some(stored.key_slice())
            && previous.into_iter().chain(keys()).is_sorted_by(|first, second| first < second);
        is_valid.then_some(page)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], &'a [u8])> {
        self.entries.iter().filter_map(|(key, place)| Some((self.keys.get(key.clone())?, *place)))
    }

    /// The entries in a range.
    pub(super) fn into_range(
        self,
        range: &KeyRange,
    ) -> impl DoubleEndedIterator<Item = (Blob, &'a [u8])> + use<'a> {
        let Self { keys, mut entries, .. } = self;
        entries.retain(|(key, _)| {
            keys.get(key.clone()).is_some_and(|key| key >= range.start() && range.ends_after(key))
        });
        let entries = entries.into_iter();
        entries.filter_map(move |(key, place)| Some((Pair::new(keys.get(key)?, &[]).ok()?.key(), place)))
    }
}

/// The page with these entries, unless there are none.
pub(super) fn encode(entries: &[(&[u8], &[u8])]) -> Result<Option<Pair>, Fault> {
    let Some((last, _)) = entries.last() else { return Ok(None) };
    let mut encoded = Encoded::new();
    let mut previous = *last;
    encoded.extend_from_slice(last);
    for (key, place) in entries {
        let (shared, rest) = key.split_at(shared_bytes(key, previous));
        Entry { shared: shared.len(), rest, place }.write(&mut encoded);
        previous = key;
    }
    let size = (entries.len(), entries.iter().map(|(key, _)| key.len()).sum());
    Pair::page(last.len(), &encoded, size).map(Some)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn entry_with_short_and_long_lengths_is_read_as_written(lengths in [120..136_usize, 120..136, 120..136]) {
            let (shared, rest, place) = (lengths[0], vec![1_u8; lengths[1]], vec![2_u8; lengths[2]]);
            let mut encoded = Encoded::new();
            Entry { shared, rest: &rest, place: &place }.write(&mut encoded);
            let mut fields = Fields(&encoded);
            let entry = Entry::read(&mut fields).unwrap();
            prop_assert_eq!((entry.shared, entry.rest, entry.place), (shared, &rest[..], &place[..]));
            prop_assert!(fields.is_empty());
            for end in (0..8).chain([encoded.len() - 1]) {
                prop_assert!(Entry::read(&mut Fields(&encoded[..end])).is_none());
            }
        }

        #[test]
        fn changed_page_matches_its_model(
            writes in prop::collection::vec((prop::collection::vec(0u8..2, 0..5), any::<Option<u8>>()), 0..100),
        ) {
            let mut model = BTreeMap::from([(vec![0, 1], vec![7])]);
            let mut page = encode(&[(&[0, 1], &[7])]).unwrap().unwrap();
            for (key, place) in writes {
                let cursor = Cursor::seek(&page, &key);
                let searched = Cursor::search(&page, &key, compare(&key, 0, page.key_slice()));
                prop_assert_eq!(cursor.set(&[9]).unwrap().value(), searched.set(&[9]).unwrap().value());
                prop_assert_eq!(cursor.place(), model.get(&key).map(Vec::as_slice));
                let copy = |(key, place): (Blob, &[u8])| (key.to_vec(), place.to_vec());
                let mut earlier = model.clone();
                prop_assert!(Cursor::seek(&page, &key).into_entries().map(copy).eq(earlier.split_off(&key)));
                prop_assert_eq!(last(&page, Some(&key)).map(copy), earlier.pop_last());
                prop_assert_eq!(last(&page, None).map(copy), model.clone().pop_last());
                if let Some(place) = place {
                    page = cursor.set(&[place]).unwrap();
                    model.insert(key, vec![place]);
                } else if let Some(smaller) = cursor.remove().unwrap() {
                    page = smaller;
                    prop_assert!(model.remove(&key).is_some());
                } else {
                    prop_assert!(!model.contains_key(&key) || key == page.key_slice());
                }
                let expected = model.iter().map(|(key, place)| (key.as_slice(), place.as_slice()));
                prop_assert!(Page::checked(&page, None).unwrap().entries().eq(expected));
                prop_assert_eq!(size(&page), count(&page));
                prop_assert_eq!(size(&page), (model.len(), model.keys().map(Vec::len).sum()));
            }
        }
    }

    #[test]
    fn part_equals_the_page_of_its_entries() {
        let content = |page: Pair| (page.key(), page.value(), size(&page));
        for step in [1, 20, 70] {
            let keys: Vec<_> = (0..12).map(|at| vec![at / 4; usize::from(at % 4 + 1) * step]).collect();
            let entries: Vec<_> = keys.iter().map(|key| (&key[..], &key[1..])).collect();
            let page = encode(&entries).unwrap().unwrap();
            for positions in (0..=12).flat_map(|end| (0..=end).map(move |start| start..end)) {
                let plain = encode(&entries[positions.clone()]).unwrap();
                assert_eq!(part(&page, positions).unwrap().map(content), plain.map(content));
            }
        }
    }

    /// A search would find entries that the check has not seen.
    #[test]
    fn page_with_bytes_after_its_last_entry_is_invalid() {
        let page = encode(&[(b"a", b"1"), (b"b", b"2")]).unwrap().unwrap();
        assert!(Page::checked(&page, None).is_some());
        for more in [&[0][..], &[9, 0, 0]] {
            let longer = Pair::new(page.key_slice(), &[page.value_slice(), more].concat()).unwrap();
            assert!(Page::checked(&longer, None).is_none(), "{more:?}");
        }
    }
}
