//! The keys that each revision has changed, in the records `Change`.
//!
//! A new change has a record of its own. Later, neighbors are packed into one record, in which each key omits the prefix that it
//! shares with the key before it. The subkey of a record is that of its last change.

use prost::encoding::{decode_varint, encode_varint};

use crate::context::{Context, Failure, Outcome, View};
use crate::keys::Record;

/// The formats of a record.
const SINGLE: u8 = 1;
const PACKED: u8 = 2;

/// The changes of this many revisions are packed together. All replicas must use the same numbers.
const PACKED_REVISIONS: i64 = 32;

/// Maximum number of changes in a record.
const PACKED_MAX: usize = 64;

/// A revision, and a key that it has changed.
type Change = (i64, Vec<u8>);

/// Records a change. `number` counts the changes of the revision.
pub(super) fn add(contents: &mut Context<'_>, revision: i64, number: u32, key: &[u8]) -> Outcome<()> {
    let subkey = [&revision.to_be_bytes()[..], &number.to_be_bytes()].concat();
    Ok(contents.put(Record::Change, &subkey, &[&[SINGLE], key].concat())?)
}

/// Packs the latest changes if that is due. Call it after the last change of each revision.
pub(super) fn complete(contents: &mut Context<'_>, revision: i64) -> Outcome<()> {
    if revision % PACKED_REVISIONS != 0 {
        return Ok(());
    }
    let first = (revision - PACKED_REVISIONS + 1).to_be_bytes();
    let records: Vec<_> =
        contents.view().scan_from(Record::Change, &first).take(PACKED_MAX).collect::<Result<_, _>>()?;
    let mut changes = Vec::with_capacity(records.len());
    for (subkey, stored) in &records {
        decode(subkey, stored, &mut changes).ok_or_else(unreadable)?;
        contents.delete(Record::Change, subkey)?;
    }
    let Some((last, _)) = records.last() else { return Ok(()) };
    Ok(contents.put(Record::Change, last, &encode(&changes))?)
}

/// The changes from a revision on, in their order.
pub(super) fn since<'a>(
    contents: &'a View<'_>,
    first: i64,
) -> impl Iterator<Item = Outcome<Change>> + use<'a> {
    contents.scan_from(Record::Change, &first.to_be_bytes()).flat_map(move |record| {
        let mut changes = Vec::new();
        let error = match record {
            Ok((subkey, stored)) => decode(&subkey, &stored, &mut changes).is_none().then(unreadable),
            Err(fault) => Some(fault.into()),
        };
        let changes = changes.into_iter().filter(move |(revision, _)| *revision >= first);
        error.map(Err).into_iter().chain(changes.map(Ok))
    })
}

/// Removes and returns the oldest changes before a revision, at most `count`.
pub(super) fn take_before(contents: &mut Context<'_>, end: i64, count: usize) -> Outcome<Vec<Change>> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let Some((subkey, stored)) = contents.view().scan(Record::Change).next().transpose()? else { break };
        decode(&subkey, &stored, &mut taken).ok_or_else(unreadable)?;
        let rest = taken.split_off(taken.partition_point(|(revision, _)| *revision < end).min(count));
        if !rest.is_empty() {
            contents.put(Record::Change, &subkey, &encode(&rest))?;
            break;
        }
        contents.delete(Record::Change, &subkey)?;
    }
    Ok(taken)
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
