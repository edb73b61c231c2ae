//! An ordered map from keys to the encoded places of their values, with little memory for each key.
//!
//! Neighbors share a [page]. Messages, and the versions of a key, differ only in their last bytes, so most entries have about 20
//! bytes, regardless of the length of the key.

use super::page::{self, Cursor, Page};
use super::place::Encoded;
use crate::state::pair::Pair;
use crate::state::tree::{Position, Tree};
use crate::state::{Blob, Fault, KeyRange};

/// A page is split if it would have more entries, or more bytes in its keys.
const SPLIT_ENTRIES: usize = if cfg!(test) { 8 } else { page::ENTRIES_MAX };
const SPLIT_KEY_BYTES: usize = 8_192;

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
        Cursor::seek(self.page_from(key)?, key).place()
    }

    /// Sets or removes the place of a key. Returns the previous one.
    pub(super) fn set(&mut self, key: &[u8], place: Option<&[u8]>) -> Result<Option<Encoded>, Fault> {
        let mut position = Position::new();
        let around = self.pages.first_from(key, &mut position);
        let stored = around.or_else(|| self.pages.descending(None).next());
        let cursor = stored.map(|stored| Cursor::seek(stored, key));
        let old = cursor.as_ref().and_then(Cursor::place).map(Encoded::from);
        let has_space = |(entries, bytes)| entries < SPLIT_ENTRIES && bytes + key.len() <= SPLIT_KEY_BYTES;
        let changed = match (cursor, place) {
            (_, None) if old.is_none() => return Ok(None),
            (Some(cursor), None) => cursor.remove()?,
            (Some(cursor), Some(place)) if old.is_some() || stored.map(page::size).is_some_and(has_space) => {
                Some(cursor.set(place)?)
            }
            _ => None,
        };
        match changed {
            // The key of the page stays.
            Some(changed) if around.is_some() => drop(self.pages.replace(&position, changed)),
            Some(changed) => self.replace_page(stored.cloned(), [None, Some(changed)]),
            None => self.replace_page(stored.cloned(), rebuild(stored, key, place)?),
        }
        self.len = self.len + usize::from(place.is_some()) - usize::from(old.is_some());
        Ok(old)
    }

    fn replace_page(&mut self, stored: Option<Pair>, pages: [Option<Pair>; 2]) {
        let [_, last] = pages.each_ref().map(|page| page.as_ref().map(Pair::key_slice));
        if let Some(outdated) = stored.as_ref().map(Pair::key_slice).filter(|key| Some(*key) != last) {
            self.pages.remove(outdated);
        }
        for page in pages.into_iter().flatten() {
            self.pages.insert(page);
        }
    }

    /// The entries in a range, in ascending order.
    pub(super) fn ascending(&self, range: KeyRange) -> impl Iterator<Item = (Blob, &[u8])> {
        let mut pages = self.pages.ascending(range.start());
        let first = pages.next().map(|page| Cursor::seek(page, range.start()).into_entries());
        let entries = first.into_iter().chain(pages.map(page::entries)).flatten();
        entries.take_while(move |(key, _)| range.ends_after(key))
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

    /// The last entry in a range. Decodes no other key.
    pub(super) fn last(&self, range: &KeyRange) -> Option<(Blob, &[u8])> {
        let with_end = range.end().and_then(|end| page::last(self.page_from(end)?, Some(end)));
        let last = with_end.or_else(|| page::last(self.pages.descending(range.end()).next()?, None));
        last.filter(|(key, _)| **key >= *range.start())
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
        self.pages.first_from(key, &mut Position::new())
    }
}

/// The pages that replace a page: its halves with a new key, or what is left without its last key.
fn rebuild(stored: Option<&Pair>, key: &[u8], place: Option<&[u8]>) -> Result<[Option<Pair>; 2], Fault> {
    let Some(stored) = stored else {
        return Ok([None, page::encode(place.map(|place| (key, place)).as_slice())?]);
    };
    let (entries, _) = page::size(stored);
    let Some(place) = place else { return Ok([None, page::part(stored, 0..entries - 1)?]) };
    let (whole, entries) = (Cursor::seek(stored, key).set(place)?, entries + 1);
    Ok([page::part(&whole, 0..entries / 2)?, page::part(&whole, entries / 2..entries)?])
}
