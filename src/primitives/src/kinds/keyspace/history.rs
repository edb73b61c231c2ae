//! The versions of keys. The current one is the record `Item`, earlier ones are in the table `Archive`.

use std::iter::Peekable;

use bytes::Bytes;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_storage::state::{Blob, Fault, KeyRange, Table};
use synod_types::PrimitiveId;

use super::interval::{Interval, successor};
use super::record::key_value;
use crate::engine::context::{Context, Outcome, View};
use crate::records::keys::{self, InlineKey, Record};

/// The parts of a keyspace in `Archive`. The numbers are persisted: they never change.
#[derive(Clone, Copy)]
pub(super) enum Section {
    Changes = 1,
    Versions = 2,
}

impl Section {
    const PREFIX_BYTES: usize = 9;

    /// The start of all keys of this part.
    pub(super) fn prefix(self, contents: PrimitiveId) -> [u8; Self::PREFIX_BYTES] {
        let mut prefix = [self as u8; Self::PREFIX_BYTES];
        prefix[..8].copy_from_slice(&contents.get().to_be_bytes());
        prefix
    }
}

/// The key of a version in `Archive`: prefix, key and revision. 0 bytes of the key are escaped, and another one ends it. So the
/// versions of a key are neighbors, and keys are in their own order. The first byte of a revision is never 255.
pub(super) fn version(contents: PrimitiveId, key: &[u8], revision: i64) -> InlineKey {
    let escaped = key.contains(&0).then(|| escape(key));
    keys::join([
        &Section::Versions.prefix(contents),
        escaped.as_deref().unwrap_or(key),
        &[0],
        &revision.to_be_bytes(),
    ])
}

fn escape(key: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(2 * key.len());
    for part in key.split_inclusive(|byte| *byte == 0) {
        escaped.extend_from_slice(part);
        if part.ends_with(&[0]) {
            escaped.push(u8::MAX);
        }
    }
    escaped
}

/// The earlier versions of a key that were written before a revision.
pub(super) fn versions_before(view: &View<'_>, key: &[u8], revision: i64) -> KeyRange {
    KeyRange::between(version(view.primitive, key, 0), version(view.primitive, key, revision))
}

/// The revision that has written a version.
pub(super) fn revision_of(version: &[u8]) -> i64 {
    version.last_chunk().copied().map_or(0, i64::from_be_bytes)
}

/// The key that a version belongs to.
pub(super) fn key_of(version: &[u8]) -> Vec<u8> {
    let escaped = version.get(Section::PREFIX_BYTES..version.len().saturating_sub(9)).unwrap_or_default();
    let (mut key, mut is_escape) = (Vec::with_capacity(escaped.len()), false);
    for &byte in escaped {
        if !is_escape {
            key.push(byte);
        }
        is_escape = byte == 0 && !is_escape;
    }
    key
}

/// The current version of a key.
pub(super) fn current(view: &View<'_>, key: &[u8]) -> Outcome<Option<KeyValue>> {
    view.get(Record::Item, key)?.map(|stored| key_value(key.to_vec(), stored)).transpose()
}

/// Keeps a version that is replaced.
pub(super) fn archive(contents: &mut Context<'_>, previous: &KeyValue) -> Outcome<()> {
    let kept = KeyValue { key: Bytes::new(), value: previous.value.clone(), ..*previous };
    Ok(contents.archive(&version(contents.view().primitive, &previous.key, previous.mod_revision), &kept)?)
}

/// Records that a revision has deleted a key.
pub(super) fn archive_deletion(contents: &mut Context<'_>, key: &[u8], revision: i64) -> Outcome<()> {
    Ok(contents.archive(&version(contents.view().primitive, key, revision), &KeyValue::default())?)
}

/// The size of the record of a deletion, which has only its format byte.
pub(super) const DELETION_BYTES: usize = 1;

/// A key as of some revision.
pub(super) enum Found {
    Current(KeyValue),
    /// The key has an earlier version of this size. Reading it can access the disk.
    Archived {
        key: Vec<u8>,
        version: Blob,
        bytes: usize,
    },
    /// The key did not exist at that revision.
    Missing(Vec<u8>),
}

impl Found {
    pub(super) fn key(&self) -> &[u8] {
        match self {
            Self::Current(found) => &found.key,
            Self::Archived { key, .. } | Self::Missing(key) => key,
        }
    }

    pub(super) const fn exists(&self) -> bool {
        !matches!(self, Self::Missing(_))
    }

    /// How many bytes [`Found::read`] reads from the archive.
    pub(super) const fn archived_bytes(&self) -> usize {
        if let Self::Archived { bytes, .. } = self { *bytes } else { 0 }
    }

    pub(super) fn read(self, view: &View<'_>) -> Outcome<Option<KeyValue>> {
        match self {
            Self::Current(found) => Ok(Some(found)),
            Self::Archived { key, version, .. } => {
                view.store.get(Table::Archive, &version)?.map(|stored| key_value(key, stored)).transpose()
            }
            Self::Missing(_) => Ok(None),
        }
    }
}

/// The version of a key as of a past revision.
pub(super) fn at(view: &View<'_>, key: &[u8], revision: i64) -> Outcome<Option<KeyValue>> {
    match current(view, key)? {
        Some(found) if found.mod_revision <= revision => Ok(Some(found)),
        _ => earlier(view, key.to_vec(), revision).read(view),
    }
}

/// A key whose current version is later than a revision, as of that revision.
fn earlier(view: &View<'_>, key: Vec<u8>, revision: i64) -> Found {
    match view.store.last_archived(versions_before(view, &key, revision + 1)) {
        Some((version, bytes)) if bytes != DELETION_BYTES => Found::Archived { key, version, bytes },
        _ => Found::Missing(key),
    }
}

fn items<'a>(
    view: &'a View<'a>,
    interval: &'a Interval,
) -> impl Iterator<Item = Result<(Vec<u8>, Blob), Fault>> {
    let items = view.scan_from(Record::Item, &interval.start);
    items.take_while(|item| item.as_ref().map_or(true, |(key, _)| interval.reaches(key)))
}

/// The current versions of the keys of an interval, in ascending order.
pub(super) fn scan<'a>(
    view: &'a View<'a>,
    interval: &'a Interval,
) -> impl Iterator<Item = Outcome<KeyValue>> {
    items(view, interval)
        .map(|item| item.map_err(Into::into).and_then(|(key, stored)| key_value(key, stored)))
}

/// The keys of an interval as of a revision, in ascending order. `None` is the current revision. Keys that did not exist at a
/// past revision are included, so that the caller can limit how many are passed.
pub(super) fn scan_at<'a>(
    view: &'a View<'a>,
    interval: &'a Interval,
    revision: Option<i64>,
) -> Box<dyn Iterator<Item = Outcome<Found>> + 'a> {
    let Some(revision) = revision else {
        return Box::new(scan(view, interval).map(|found| found.map(Found::Current)));
    };
    let next_past = past_key(view, interval, &interval.start);
    Box::new(Past { view, interval, revision, items: items(view, interval).peekable(), next_past })
}

/// The first key from `start` on that has an earlier version.
fn past_key(view: &View<'_>, interval: &Interval, start: &[u8]) -> Option<Vec<u8>> {
    let all = KeyRange::prefix(Section::Versions.prefix(view.primitive));
    let first = view.store.keys(Table::Archive, all.starting_at(version(view.primitive, start, 0))).next();
    first.map(|version| key_of(&version)).filter(|key| interval.reaches(key))
}

/// The keys at a past revision.
struct Past<'a, I: Iterator<Item = Result<(Vec<u8>, Blob), Fault>>> {
    view: &'a View<'a>,
    interval: &'a Interval,
    revision: i64,
    items: Peekable<I>,
    /// The next key with an earlier version.
    next_past: Option<Vec<u8>>,
}

impl<I: Iterator<Item = Result<(Vec<u8>, Blob), Fault>>> Past<'_, I> {
    /// The version of the next key, or `None` after the last one.
    fn step(&mut self) -> Outcome<Option<Found>> {
        let past = self.next_past.clone();
        let is_past = |key: &Vec<u8>| past.as_ref().is_none_or(|past| key <= past);
        let item =
            self.items.next_if(|item| item.as_ref().map_or(true, |(key, _)| is_past(key))).transpose()?;
        if item.is_none() && past.is_none() {
            return Ok(None);
        }
        let has_past = item.as_ref().is_none_or(|(key, _)| past.as_ref() == Some(key));
        let key = item.as_ref().map(|(key, _)| key.clone()).or(past).unwrap_or_default();
        if has_past {
            self.next_past = past_key(self.view, self.interval, &successor(&key));
        }
        if let Some((key, stored)) = item {
            let found = key_value(key, stored)?;
            if found.mod_revision <= self.revision {
                return Ok(Some(Found::Current(found)));
            }
        }
        Ok(Some(if has_past { earlier(self.view, key, self.revision) } else { Found::Missing(key) }))
    }
}

impl<I: Iterator<Item = Result<(Vec<u8>, Blob), Fault>>> Iterator for Past<'_, I> {
    type Item = Outcome<Found>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_layout_is_stable() {
        for (key, escaped) in [(&b"ab"[..], &b"ab"[..]), (&b"\0a\0"[..], &b"\0\xffa\0\xff"[..])] {
            let expected: [&[u8]; 5] = [&7_u64.to_be_bytes(), &[2], escaped, &[0], &9_i64.to_be_bytes()];
            assert_eq!(version(PrimitiveId(7), key, 9).to_vec(), expected.concat());
        }
    }

    #[test]
    fn versions_keep_the_order_of_the_keys_and_of_their_revisions() {
        let keys: [&[u8]; 7] = [b"\0", b"\0\0", b"a", b"a\0", b"a\0\xff", b"a\x01", b"b"];
        let mut last = Vec::new();
        for key in keys {
            for revision in [0, 1, 256, i64::MAX] {
                let version = version(PrimitiveId(7), key, revision).to_vec();
                assert!(version > last, "{key:?} {revision}");
                assert_eq!((key_of(&version), revision_of(&version)), (key.to_vec(), revision));
                last = version;
            }
        }
    }
}
