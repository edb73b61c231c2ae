//! Hash of a keyspace that is updated with every write.

use std::fmt;

use xxhash_rust::xxh3::{Xxh3Default, xxh3_64_with_seed, xxh3_128_with_seed};

use super::Table;

/// A 128-bit hash of a set of (table, key, value): the wrapping sum of the XXH3-128 of each value. Its seed is the
/// XXH3-64 of the key, whose seed is the table. In [`Table::Archive`] and [`Table::Payloads`], the hash of a value is its
/// XXH3-64, because each hash stays in memory.
///
/// The sum does not depend on the order of writes, and a change costs one hash and one addition. It detects differences
/// between replicas. It does not protect against an attacker who chooses content that collides.
///
/// Persisted in snapshots: the definition never changes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct StateHash(u128);

impl StateHash {
    /// Creates a hash from its numeric value.
    pub const fn from_u128(bits: u128) -> Self {
        Self(bits)
    }

    /// Returns the numeric value.
    pub const fn as_u128(self) -> u128 {
        self.0
    }

    /// Adds a pair.
    pub fn add(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.add_hash(pair(table, key, value));
    }

    /// Adds a pair as version 1 of the snapshot format defines it.
    pub(crate) fn add_as_first_version(&mut self, table: Table, key: &[u8], value: &[u8]) {
        let mut hasher = Xxh3Default::new();
        for part in [&[table as u8][..], &(key.len() as u64).to_le_bytes(), key, value] {
            hasher.update(part);
        }
        self.add_hash(hasher.digest128());
    }

    /// Adds a pair with this hash.
    pub(crate) const fn add_hash(&mut self, pair: u128) {
        self.0 = self.0.wrapping_add(pair);
    }

    /// Removes a pair with this hash.
    pub(super) const fn remove_hash(&mut self, pair: u128) {
        self.0 = self.0.wrapping_sub(pair);
    }

    /// Removes a pair.
    pub fn remove(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.remove_hash(pair(table, key, value));
    }
}

/// The hash of one pair.
pub(super) fn pair(table: Table, key: &[u8], value: &[u8]) -> u128 {
    let seed = xxh3_64_with_seed(key, table as u64);
    match table {
        Table::Archive | Table::Payloads => xxh3_64_with_seed(value, seed).into(),
        _ => xxh3_128_with_seed(value, seed),
    }
}

impl fmt::Display for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
