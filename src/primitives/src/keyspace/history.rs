//! The versions of keys. The current one is the record `Item`, earlier ones are records `Version`, whose subkeys are the key
//! and the revision that has written the version.

use std::iter::Peekable;

use synod_proto::etcd::mvccpb::KeyValue;
use synod_storage::state::{Blob, Fault};

use super::interval::{Interval, successor};
use super::record::key_value;
use crate::context::{Outcome, View};
use crate::keys::Record;

/// The start of the subkeys of all versions of a key. 0 bytes of the key are escaped, and another one ends it. So the versions
/// of a key are neighbors, and keys are in their own order. The first byte of a revision is never 255.
pub(super) fn versions(key: &[u8]) -> Vec<u8> {
    let mut subkey = Vec::with_capacity(key.len() + 9);
    for part in key.split_inclusive(|byte| *byte == 0) {
        subkey.extend_from_slice(part);
        if part.ends_with(&[0]) {
            subkey.push(u8::MAX);
        }
    }
    subkey.push(0);
    subkey
}

/// The subkey of a version.
pub(super) fn version(key: &[u8], revision: i64) -> Vec<u8> {
    let mut subkey = versions(key);
    subkey.extend_from_slice(&revision.to_be_bytes());
    subkey
}

/// The key in the subkey of a version.
fn key_of(subkey: &[u8]) -> Vec<u8> {
    let escaped = subkey.get(..subkey.len().saturating_sub(9)).unwrap_or_default();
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

/// The version of a key as of a past revision.
pub(super) fn at(view: &View<'_>, key: &[u8], revision: i64) -> Outcome<Option<KeyValue>> {
    match current(view, key)? {
        Some(found) if found.mod_revision <= revision => Ok(Some(found)),
        _ => earlier(view, key, revision),
    }
}

/// As [`at`], for a key whose current version is later.
fn earlier(view: &View<'_>, key: &[u8], revision: i64) -> Outcome<Option<KeyValue>> {
    let Some((subkey, stored)) = view.last_before(Record::Version, &version(key, revision + 1))? else {
        return Ok(None);
    };
    if key_of(&subkey) != key {
        return Ok(None);
    }
    // A deleted key has version 0.
    Ok(Some(key_value(key.to_vec(), stored)?).filter(|found| found.version > 0))
}

/// The keys of an interval as of a revision, in ascending order. `None` is the current revision. Keys that did
/// not exist at a past revision have version 0, so that the caller can limit how many are passed.
pub(super) fn scan<'a>(
    view: &'a View<'a>,
    interval: &'a Interval,
    revision: Option<i64>,
) -> Box<dyn Iterator<Item = Outcome<KeyValue>> + 'a> {
    let items = view.scan_from(Record::Item, &interval.start);
    let items = items.take_while(|item| item.as_ref().map_or(true, |(key, _)| interval.reaches(key)));
    let Some(revision) = revision else {
        return Box::new(
            items.map(|item| item.map_err(Into::into).and_then(|(key, stored)| key_value(key, stored))),
        );
    };
    let next_past = past_key(view, interval, &interval.start);
    Box::new(Past { view, interval, revision, items: items.peekable(), next_past })
}

/// The first key from `start` on that has an earlier version.
fn past_key(view: &View<'_>, interval: &Interval, start: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
    let first = view.scan_from(Record::Version, &version(start, 0)).next().transpose()?;
    Ok(first.map(|(subkey, _)| key_of(&subkey)).filter(|key| interval.reaches(key)))
}

/// The keys at a past revision.
struct Past<'a, I: Iterator<Item = Result<(Vec<u8>, Blob), Fault>>> {
    view: &'a View<'a>,
    interval: &'a Interval,
    revision: i64,
    items: Peekable<I>,
    /// The next key with an earlier version.
    next_past: Result<Option<Vec<u8>>, Fault>,
}

impl<I: Iterator<Item = Result<(Vec<u8>, Blob), Fault>>> Past<'_, I> {
    /// The version of the next key, or `None` after the last one.
    fn step(&mut self) -> Outcome<Option<KeyValue>> {
        let past = self.next_past.clone()?;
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
                return Ok(Some(found));
            }
        }
        let found = if has_past { earlier(self.view, &key, self.revision)? } else { None };
        Ok(Some(found.unwrap_or_else(|| KeyValue { key: key.into(), ..Default::default() })))
    }
}

impl<I: Iterator<Item = Result<(Vec<u8>, Blob), Fault>>> Iterator for Past<'_, I> {
    type Item = Outcome<KeyValue>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_keep_the_order_of_the_keys_and_of_their_revisions() {
        let keys: [&[u8]; 7] = [b"\0", b"\0\0", b"a", b"a\0", b"a\0\xff", b"a\x01", b"b"];
        let mut last = Vec::new();
        for key in keys {
            for revision in [0, 1, 256, i64::MAX] {
                let subkey = version(key, revision);
                assert!(subkey > last, "{key:?} {revision}");
                assert_eq!(key_of(&subkey), key);
                last = subkey;
            }
        }
    }
}
