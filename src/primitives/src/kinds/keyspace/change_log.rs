//! The keys that each revision has changed.
//!
//! A new change has a record `Change` of its own. Later, neighbors are packed into one record: each key omits the prefix that it
//! shares with the key before it. Before feature level 3, packed records moved to the table `Archive`, so those are the oldest
//! ones. In both tables, the subkey of a record is that of its last change.

use prost::encoding::{decode_varint, encode_varint};
use synod_storage::state::{Blob, Fault, KeyRange, Table};
use synod_types::PastFeature;

use super::history::Section;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::records::keys::{self, Record};

/// The formats of a record.
const SINGLE: u8 = 1;
const PACKED: u8 = 2;

/// The changes of this many revisions are packed together. All replicas must use the same numbers.
const PACKED_REVISIONS: i64 = 32;

/// A record is full with this many changes, or with this many bytes in their keys.
const PACKED_MAX: usize = 64;
const PACKED_KEY_BYTES: usize = 16 << 10;

/// A revision, and a key that it has changed.
type Change = (i64, Vec<u8>);

/// Records a change. `number` counts the changes of the revision.
pub(super) fn add(contents: &mut Context<'_>, revision: i64, number: u32, key: &[u8]) -> Outcome<()> {
    Ok(contents.put(Record::Change, &subkey(revision, number), &keys::join([&[SINGLE], key]))?)
}

/// Packs the latest changes if that is due. Call it after the last of the `count` changes of each revision. Large revisions
/// are packed at once, so that no later command has this work.
pub(super) fn complete(contents: &mut Context<'_>, revision: i64, count: u32) -> Outcome<()> {
    if revision % PACKED_REVISIONS != 0 && (count as usize) < PACKED_MAX {
        return Ok(());
    }
    pack(contents)
}

/// Packs the latest changes.
pub(super) fn pack(contents: &mut Context<'_>) -> Outcome<()> {
    let view = contents.view();
    let stays = !contents.environment.replays_before(PastFeature::ChangesInMemory);
    let latest = view.store.scan_back(Table::Data, keys::data_range(view.primitive, Record::Change, b""));
    let singles =
        latest.take_while(|pair| pair.as_ref().map_or(true, |(_, stored)| stored.first() == Some(&SINGLE)));
    let mut records: Vec<_> = singles.collect::<Result<_, _>>()?;
    records.reverse();
    let (mut changes, mut key_bytes) = (Vec::with_capacity(PACKED_MAX), 0);
    for (position, (key, stored)) in records.iter().enumerate() {
        let subkey = keys::subkey(key);
        decode(subkey, stored, &mut changes).ok_or_else(unreadable)?;
        contents.delete(Record::Change, subkey)?;
        key_bytes += stored.len();
        if changes.len() == PACKED_MAX || key_bytes >= PACKED_KEY_BYTES || position + 1 == records.len() {
            if stays {
                contents.put(Record::Change, subkey, &encode(&changes))?;
            } else {
                contents.put_archived(&archived(&contents.view(), subkey), &encode(&changes))?;
            }
            changes.clear();
            key_bytes = 0;
        }
    }
    Ok(())
}

/// The changes from a revision and number on, in their order. Each comes with the number after it, if that ends a packed record:
/// only such numbers can be the start.
pub(super) fn since<'a>(
    contents: &'a View<'_>,
    first: i64,
    number: u32,
) -> impl Iterator<Item = Outcome<(Change, Option<u32>)>> + use<'a> {
    records(contents, first, number).flat_map(move |record| {
        let (mut changes, mut next) = (Vec::new(), None);
        let error = match record {
            Ok((subkey, stored, _)) => {
                let last = subkey.last_chunk().filter(|_| stored.first() == Some(&PACKED));
                next = last.map(|last| u32::from_be_bytes(*last).saturating_add(1));
                decode(&subkey, &stored, &mut changes).is_none().then(unreadable)
            }
            Err(fault) => Some(fault.into()),
        };
        let last = changes.len().saturating_sub(1);
        let changes = changes.into_iter().enumerate().filter(move |(_, (revision, _))| *revision >= first);
        error
            .map(Err)
            .into_iter()
            .chain(changes.map(move |(at, change)| Ok((change, next.filter(|_| at == last)))))
    })
}

/// Appends the changes of one revision from the number `first` on, until there are at least `count` changes. Returns the number
/// at which to continue, or `u32::MAX` after the last change.
pub(super) fn read(
    contents: &View<'_>,
    revision: i64,
    first: u32,
    count: usize,
    changes: &mut Vec<Change>,
) -> Outcome<u32> {
    if first == u32::MAX {
        return Ok(first);
    }
    for record in records(contents, revision, first) {
        let ((subkey, stored, _), mut found) = (record?, Vec::new());
        decode(&subkey, &stored, &mut found).ok_or_else(unreadable)?;
        changes.extend(found.into_iter().filter(|(own, _)| *own == revision));
        let Some(number) = subkey.strip_prefix(&revision.to_be_bytes()).and_then(<[u8]>::first_chunk) else {
            break;
        };
        if changes.len() >= count {
            return Ok(u32::from_be_bytes(*number) + 1);
        }
    }
    Ok(u32::MAX)
}

/// Removes and returns the oldest changes before a revision, at most `count`.
pub(super) fn take_before(contents: &mut Context<'_>, end: i64, count: usize) -> Outcome<Vec<Change>> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let Some((subkey, stored, table)) = records(&contents.view(), 0, 0).next().transpose()? else {
            break;
        };
        let before = taken.len();
        decode(&subkey, &stored, &mut taken).ok_or_else(unreadable)?;
        let rest = taken.split_off(taken.partition_point(|(revision, _)| *revision < end).min(count));
        if taken.len() == before {
            break;
        }
        let key = archived(&contents.view(), &subkey);
        match (table, rest.is_empty()) {
            (Table::Data, true) => contents.delete(Record::Change, &subkey)?,
            (Table::Data, false) => contents.put(Record::Change, &subkey, &encode(&rest))?,
            (_, true) => contents.delete_archived(&key)?,
            (_, false) => contents.put_archived(&key, &encode(&rest))?,
        }
    }
    Ok(taken)
}

fn subkey(revision: i64, number: u32) -> keys::InlineKey {
    keys::join([&revision.to_be_bytes(), &number.to_be_bytes()])
}

/// The key of a record in `Archive`.
fn archived(contents: &View<'_>, subkey: &[u8]) -> Vec<u8> {
    [&Section::Changes.prefix(contents.primitive), subkey].concat()
}

/// The subkeys, values and tables of the records that end at a change or later, in their order.
fn records<'a>(
    contents: &'a View<'_>,
    revision: i64,
    number: u32,
) -> impl Iterator<Item = Result<(Vec<u8>, Blob, Table), Fault>> + use<'a> {
    let (prefix, first) = (Section::Changes.prefix(contents.primitive), subkey(revision, number));
    let range = KeyRange::prefix(prefix).starting_at(archived(contents, &first));
    let packed = contents.store.scan(Table::Archive, range).map(move |pair| {
        pair.map(|(key, stored)| {
            (key.get(prefix.len()..).unwrap_or_default().to_vec(), stored, Table::Archive)
        })
    });
    let latest = contents.scan_from(Record::Change, &first);
    packed.chain(latest.map(|pair| pair.map(|(subkey, stored)| (subkey, stored, Table::Data))))
}

fn unreadable() -> Failure {
    Failure::unreadable("change of a keyspace")
}

fn encode(changes: &[Change]) -> Vec<u8> {
    let last = changes.last().map_or(0, |(revision, _)| *revision);
    let (mut stored, mut previous) = (vec![PACKED], &[][..]);
    for (revision, key) in changes {
        let shared = key.iter().zip(previous).take_while(|(own, other)| own == other).count();
        let rest = key.get(shared..).unwrap_or_default();
        for number in [last.abs_diff(*revision), shared as u64, rest.len() as u64] {
            encode_varint(number, &mut stored);
        }
        stored.extend_from_slice(rest);
        previous = key;
    }
    stored
}

/// Appends the changes of a record. `None` if it is damaged.
fn decode(subkey: &[u8], stored: &[u8], changes: &mut Vec<Change>) -> Option<()> {
    let last = i64::from_be_bytes(*subkey.first_chunk()?);
    let mut packed = match stored {
        [SINGLE, key @ ..] => {
            changes.push((last, key.to_vec()));
            return Some(());
        }
        [PACKED, packed @ ..] => packed,
        _ => return None,
    };
    while !packed.is_empty() {
        let mut number = || usize::try_from(decode_varint(&mut packed).ok()?).ok();
        let (distance, shared, length) = (number()?, number()?, number()?);
        let previous = changes.last().map_or(&[][..], |(_, key)| key);
        let key = [previous.get(..shared)?, packed.split_off(..length)?].concat();
        changes.push((last.checked_sub_unsigned(distance as u64)?, key));
    }
    Some(())
}
