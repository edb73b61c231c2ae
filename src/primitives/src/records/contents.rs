//! Removal of many records at once, without a change that blocks the partition.
//!
//! A primitive that can be cleared stores its records under a number instead of its own ID: the number of its *contents*,
//! which is the index of the command that wrote the first of them. To clear the primitive, it forgets this number. The
//! records are then removed in steps: the first [`AT_ONCE`] by the command itself, the others by timers. Nothing refers to
//! them any more, so they can be removed in any order, also after the primitive was deleted.
//!
//! Chunks that are waiting for their removal are [listed](mark_unused), so that an upload can [have their space](free_chunks) at once.
//!
//! An index is never equal to the ID of a primitive, whose highest bit is set.

use synod_storage::state::{Fault, KeyRange, StateStore, Table};
use synod_types::{Limits, PastFeature, PrimitiveId};

use crate::engine::context::Environment;
use crate::engine::timers::{self, Due};
use crate::records::keys::{self, Record, Timer};

/// What can be discarded, and in which steps. All replicas must use the same numbers.
struct Steps {
    table: Table,
    /// The primitive of the timers that continue a removal. No primitive has this ID.
    continues: PrimitiveId,
    /// How many records one step removes.
    at_once: usize,
    /// Time between steps.
    pause_ms: u64,
}

/// The longest time between two steps.
pub(crate) const PAUSE_MS_MAX: u64 = 10;

const RECORDS: Steps = Steps { table: Table::Data, continues: PrimitiveId(1), at_once: 100, pause_ms: 0 };

/// Each chunk can be a file, and removing files takes longer.
const CHUNKS: Steps =
    Steps { table: Table::Chunks, continues: PrimitiveId(2), at_once: 16, pause_ms: PAUSE_MS_MAX };

const ARCHIVE: Steps = Steps { table: Table::Archive, continues: PrimitiveId(3), ..RECORDS };

const PAYLOADS: Steps = Steps { table: Table::Payloads, continues: PrimitiveId(5), ..RECORDS };

/// How many chunks, and how many bytes of them, one command can remove to get their space. All replicas must use the same
/// numbers.
const FREED_MAX: usize = 512;
const FREED_BYTES_MAX: u64 = 2 << 20;

/// What a new chunk adds to the state at most: a small one stays in memory, as does the record of its upload.
const STATE_BYTES: u64 = 8 << 10;

/// The key that lists unused chunks. They belong to the partition, so to no primitive.
fn unused(prefix: &[u8]) -> Vec<u8> {
    keys::data(PrimitiveId(0), Record::Unused, prefix)
}

/// Lists the chunks with a prefix as unused, until they are [discarded](discard_chunks).
pub(crate) fn mark_unused(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    prefix: &[u8],
) -> Result<(), Fault> {
    if environment.replays_before(PastFeature::ReclaimableChunks) {
        return Ok(());
    }
    store.put(Table::Data, &unused(prefix), &[1]).map(drop)
}

/// Removes unused chunks of any primitive until the partition has space for a chunk of `added_bytes`.
pub(crate) fn free_chunks(
    store: &mut dyn StateStore,
    limits: &Limits,
    added_bytes: u64,
) -> Result<(), Fault> {
    let disk_bytes = store.disk_bytes();
    for _ in 0..FREED_MAX {
        let needs_disk = store.disk_bytes() + added_bytes > limits.object_bytes;
        let needs_state = store.bytes() + STATE_BYTES > limits.state_bytes;
        if !(needs_disk || needs_state) || disk_bytes - store.disk_bytes() >= FREED_BYTES_MAX {
            break;
        }
        let Some(mark) = store.keys(Table::Data, KeyRange::prefix(unused(b""))).next() else { break };
        let chunk = store.keys(Table::Chunks, KeyRange::prefix(keys::subkey(&mark))).next();
        match chunk {
            Some(chunk) => store.delete(Table::Chunks, &chunk)?,
            None => store.delete(Table::Data, &mark)?,
        };
    }
    Ok(())
}

/// Whether [`free_unused_chunks`] has work.
pub fn has_unused_chunks(store: &dyn synod_storage::state::StateRead) -> bool {
    store.keys(Table::Data, KeyRange::prefix(unused(b""))).next().is_some()
}

/// Removes as many unused chunks as four uploads to a full partition would.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn free_unused_chunks(store: &mut dyn StateStore) -> Result<(), Fault> {
    (0..4).try_for_each(|_| free_chunks(store, &Limits { object_bytes: 0, ..Limits::default() }, 1))
}

/// Removes the records of the table `Data` whose keys start with `prefix`. Sets a timer if there are more than one step can
/// remove.
pub(crate) fn discard(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    prefix: Vec<u8>,
) -> Result<(), Fault> {
    step(store, environment, &RECORDS, prefix)
}

/// As [`discard`], for the table `Chunks`.
pub(crate) fn discard_chunks(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    prefix: Vec<u8>,
) -> Result<(), Fault> {
    step(store, environment, &CHUNKS, prefix)
}

/// As [`discard`], for the table `Archive`.
pub(crate) fn discard_archived(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    prefix: Vec<u8>,
) -> Result<(), Fault> {
    step(store, environment, &ARCHIVE, prefix)
}

/// As [`discard`], for the table `Payloads`.
pub(crate) fn discard_payloads(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    prefix: Vec<u8>,
) -> Result<(), Fault> {
    if environment.replays_before(PastFeature::PayloadsOnDisk) {
        return Ok(());
    }
    step(store, environment, &PAYLOADS, prefix)
}

/// Lets timers remove the records of contents from all tables.
pub(crate) fn discard_later(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    contents: u64,
) -> Result<(), Fault> {
    let timer = Timer { deadline: environment.now, index: environment.index };
    let prefix = contents.to_be_bytes();
    for steps in [RECORDS, CHUNKS, ARCHIVE, PAYLOADS] {
        if store.keys(steps.table, KeyRange::prefix(prefix)).next().is_some() {
            timers::set(store, timer, steps.continues, &prefix)?;
        }
    }
    Ok(())
}

fn steps_of(primitive: PrimitiveId) -> Option<&'static Steps> {
    [&RECORDS, &CHUNKS, &ARCHIVE, &PAYLOADS].into_iter().find(|steps| steps.continues == primitive)
}

/// Whether the timers of this primitive continue removals.
pub(crate) fn is_removal(primitive: PrimitiveId) -> bool {
    steps_of(primitive).is_some()
}

/// Continues a removal if `timer` belongs to one. Returns whether it does.
pub(crate) fn timer_fired(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    timer: &Due,
) -> Result<bool, Fault> {
    let Some(steps) = steps_of(timer.primitive) else { return Ok(false) };
    step(store, environment, steps, timer.subkey.clone())?;
    Ok(true)
}

fn step(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    steps: &Steps,
    prefix: Vec<u8>,
) -> Result<(), Fault> {
    let keys = store.keys(steps.table, KeyRange::prefix(&*prefix)).take(steps.at_once);
    let discarded: Vec<_> = keys.collect();
    for key in &discarded {
        store.delete(steps.table, key)?;
    }
    let is_done = discarded.len() < steps.at_once;
    if steps.table == Table::Chunks {
        if is_done {
            discard(store, environment, unused(&prefix))?;
        } else {
            mark_unused(store, environment, &prefix)?;
        }
    }
    if is_done {
        return Ok(());
    }
    let timer = Timer { deadline: environment.now.plus_ms(steps.pause_ms), index: environment.index };
    timers::set(store, timer, steps.continues, &prefix)
}

#[cfg(test)]
mod tests {
    use synod_storage::state::StateRead as _;

    use super::*;
    use crate::testing::Machine;

    #[test]
    fn chunks_are_removed_in_steps_with_pauses() {
        let mut machine = Machine::new();
        for number in 0..40_u32 {
            machine.store.put(Table::Chunks, &number.to_be_bytes(), b"x").unwrap();
        }
        let environment = machine.environment();
        discard_chunks(&mut machine.store, &environment, Vec::new()).unwrap();
        assert_eq!(machine.advance_ms(9), 0);
        assert_eq!(
            (machine.advance_ms(1), machine.store.len()),
            (1, 10),
            "8 chunks, their mark and the timer"
        );
        assert_eq!(machine.advance_ms(10), 1);
        assert!(machine.is_empty());
    }

    #[test]
    fn discard_removes_all_records_with_the_prefix_in_steps() {
        let mut machine = Machine::new();
        for number in 0..250_u32 {
            let key = [&b"a"[..], &number.to_be_bytes()].concat();
            machine.store.put(Table::Data, &key, b"").unwrap();
        }
        machine.store.put(Table::Data, b"b", b"").unwrap();
        let environment = machine.environment();
        discard(&mut machine.store, &environment, b"a".to_vec()).unwrap();
        assert_eq!(machine.store.len(), 152, "the work of one command is bounded");
        assert_eq!(machine.advance_ms(0), 2);
        assert_eq!(machine.store.len(), 1);
    }
}
