//! Versions: those of a key increase, are unique and have no gaps, and no update is lost.
//!
//! A version is the index of the command that wrote the item. Versions therefore order writes, even across keys. A
//! write that returns the version it replaced is linked to the previous write. If two writes replaced the same version,
//! the chain forks: one of them was lost.

use std::collections::BTreeMap;

use synod_types::Monotonic;

use super::RunningAggregate;

/// An acknowledged write of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write<K> {
    /// The key.
    pub key: K,
    /// The new version.
    pub version: u64,
    /// The replaced version, 0 for none; `None` if the reply does not contain it.
    pub previous: Option<u64>,
    /// No later than the first time the request was sent.
    pub invoked_at: Monotonic,
    /// When the reply arrived.
    pub returned_at: Monotonic,
}

/// A linearizable read that found an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read<K> {
    /// The key.
    pub key: K,
    /// The version that was read.
    pub version: u64,
    /// When the read was sent.
    pub invoked_at: Monotonic,
    /// When the reply arrived.
    pub returned_at: Monotonic,
}

/// The writes and reads of one partition, each in any order. Writes of one transaction share their version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History<K> {
    /// The writes. A write that changed nothing counts as a read.
    pub writes: Vec<Write<K>>,
    /// The reads.
    pub reads: Vec<Read<K>>,
    /// Whether all writes were acknowledged. Then every version that was seen must belong to a recorded write.
    pub is_complete: bool,
}

/// A violation. Writes and reads are identified by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// Two writes of one key have the same version.
    #[error("writes #{first} and #{second} of one key both have version {version}")]
    SameVersion {
        /// The index of one write.
        first: usize,
        /// The index of the other write.
        second: usize,
        /// The version of both.
        version: u64,
    },
    /// The version of a write is not greater than one that was seen before the write was sent.
    #[error("write #{write} has version {version}, although {seen} was seen before it was sent")]
    WriteWentBack {
        /// The index of the write.
        write: usize,
        /// The version of the write.
        version: u64,
        /// The highest version seen before, of any key.
        seen: u64,
    },
    /// A read returned an older version than one that was seen before the read was sent.
    #[error("read #{read} returned version {version}, although {seen} was seen before it was sent")]
    ReadWentBack {
        /// The index of the read.
        read: usize,
        /// The version that was read.
        version: u64,
        /// The highest version of this key seen before.
        seen: u64,
    },
    /// A write is not newer than the version it replaced.
    #[error("write #{write} with version {version} replaced version {previous}, which is not older")]
    NotNewer {
        /// The index of the write.
        write: usize,
        /// The version of the write.
        version: u64,
        /// The replaced version.
        previous: u64,
    },
    /// Two writes replaced the same version.
    #[error("writes #{first} and #{second} both replaced version {previous}: an update is lost")]
    LostUpdate {
        /// The index of one write.
        first: usize,
        /// The index of the other write.
        second: usize,
        /// The version that both replaced.
        previous: u64,
    },
    /// A version was seen that no write created.
    #[error("version {version} was seen by {seen_by} #{index}, but no write created it")]
    Phantom {
        /// The version.
        version: u64,
        /// `read` or `write`, depending on which one saw the version.
        seen_by: &'static str,
        /// The index of that read or write.
        index: usize,
    },
}

/// Finds all violations in the versions of one partition, in O(n log n).
pub fn violations<K: Ord>(history: &History<K>) -> Vec<Violation> {
    let mut violations = Vec::new();
    chains(history, &mut violations);
    let seen_of_any = RunningAggregate::new(sightings(history).map(|(_, sighting)| sighting), 0, u64::max);
    for (write, Write { version, invoked_at, .. }) in history.writes.iter().enumerate() {
        let (version, seen) = (*version, seen_of_any.earlier_than(*invoked_at).unwrap_or(0));
        if version <= seen {
            violations.push(Violation::WriteWentBack { write, version, seen });
        }
    }
    let mut of_key: BTreeMap<&K, Vec<Sighting>> = BTreeMap::new();
    for (key, sighting) in sightings(history) {
        of_key.entry(key).or_default().push(sighting);
    }
    let seen_of: BTreeMap<_, _> = of_key
        .into_iter()
        .map(|(key, sightings)| (key, RunningAggregate::new(sightings.into_iter(), 0, u64::max)))
        .collect();
    for (read, Read { key, version, invoked_at, .. }) in history.reads.iter().enumerate() {
        let (version, seen) = (*version, seen_of.get(key).and_then(|seen| seen.earlier_than(*invoked_at)));
        if let Some(seen) = seen.filter(|seen| version < *seen) {
            violations.push(Violation::ReadWentBack { read, version, seen });
        }
    }
    violations
}

/// When a client saw a version, and the version.
type Sighting = (Monotonic, u64);

fn sightings<K>(history: &History<K>) -> impl Iterator<Item = (&K, Sighting)> {
    let writes = history.writes.iter().map(|write| (&write.key, (write.returned_at, write.version)));
    let reads = history.reads.iter().map(|read| (&read.key, (read.returned_at, read.version)));
    writes.chain(reads)
}

/// Checks the chain of writes of each key.
fn chains<K: Ord>(history: &History<K>, violations: &mut Vec<Violation>) {
    let mut made: BTreeMap<(&K, u64), usize> = BTreeMap::new();
    let mut replaced: BTreeMap<(&K, u64), usize> = BTreeMap::new();
    for (second, Write { key, version, previous, .. }) in history.writes.iter().enumerate() {
        let first = *made.entry((key, *version)).or_insert(second);
        if first != second {
            violations.push(Violation::SameVersion { first, second, version: *version });
        }
        let Some(previous) = previous.filter(|previous| *previous != 0) else { continue };
        if previous >= *version {
            violations.push(Violation::NotNewer { write: second, version: *version, previous });
        }
        let first = *replaced.entry((key, previous)).or_insert(second);
        if first != second {
            violations.push(Violation::LostUpdate { first, second, previous });
        }
    }
    if !history.is_complete {
        return;
    }
    let reads =
        history.reads.iter().enumerate().map(|(index, read)| ("read", index, &read.key, read.version));
    let writes = history.writes.iter().enumerate().filter_map(|(index, write)| {
        write
            .previous
            .filter(|previous| *previous != 0)
            .map(|previous| ("write", index, &write.key, previous))
    });
    for (seen_by, index, key, version) in reads.chain(writes) {
        if !made.contains_key(&(key, version)) {
            violations.push(Violation::Phantom { version, seen_by, index });
        }
    }
}
