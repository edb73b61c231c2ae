//! The requests of all primitive types for the simulator, linearizability tests, determinism tests, fuzzing and benchmarks.
//!
//! - [`Samples::request`]: random requests with few keys, so that they conflict.
//! - [`Samples::command`] and [`Samples::query`]: any operation with any fields, from the descriptors of its messages.
//! - [`Large`]: any operation at the limits.
//! - [`typical`]: writes and reads that succeed.
//!
//! A type needs a file here only if its tests depend on more valid requests than the descriptors give.

mod counter;
mod descriptors;
mod election;
mod keyspace;
mod large;
mod lock;
mod map;
mod plausible;
mod queue;
pub mod random;
mod set;
mod stream;
pub mod typical;
mod value;

use bytes::Bytes;
use synod_types::{FeatureLevel, PrimitiveKind};

pub use self::descriptors::Random;
pub use self::large::Large;
pub use self::plausible::{follow_up, make_plausible};
pub use self::random::SeededRandom;
use crate::primitive::v1::FenceGuard;
use crate::primitive::v1::command::Operation;
use crate::primitive::v1::query::Operation as QueryOperation;
use crate::primitive::v1::scan::Operation as ScanOperation;

/// A request without its target primitive.
#[derive(Clone, Debug)]
pub enum Draft {
    /// A write.
    Command(Operation),
    /// A read.
    Query(QueryOperation),
    /// A listing.
    Scan(ScanOperation),
}

/// The composition of random requests. Ranges include both ends.
#[derive(Clone, Debug)]
pub struct Mix {
    /// The keys of maps and keyspaces, and the elements of sets.
    pub keys: &'static [&'static str],
    /// For maps: write of one key, get, increment, clear, length or listing, transaction.
    pub map_weights: [u64; 6],
    /// For sets: add, remove, contains, clear, length, listing.
    pub set_weights: [u64; 6],
    /// Minimum number of operations in a transaction.
    pub parts_min: u64,
    /// The start of the values that are unique to this generator.
    pub value_prefix: String,
    /// Maximum padding of a value. A command is at most three times as large. `None` for no padding and no limit.
    pub value_bytes_max: Option<u64>,
    /// One in this many values has a TTL. If 0, lock requests have no time limits either.
    pub ttl_one_in: u64,
    /// Range of TTLs.
    pub ttl_ms: (u64, u64),
    /// Range of the leases of locks.
    pub lease_ms: (u64, u64),
    /// Maximum wait time of some lock requests.
    pub wait_ms: u64,
    /// Lock delay of some lock requests.
    pub lock_delay_ms: u64,
    /// The end of every value that has a TTL, and the metadata of every lock request with a maximum wait time.
    pub expiry_mark: &'static str,
    /// Whether all sessions use the same IDs for lock requests.
    pub shares_request_ids: bool,
}

impl Default for Mix {
    fn default() -> Self {
        Self {
            keys: &["a", "ab", "b"],
            map_weights: [11, 5, 1, 1, 1, 1],
            set_weights: [6, 4, 5, 1, 1, 1],
            parts_min: 1,
            value_prefix: String::new(),
            value_bytes_max: None,
            ttl_one_in: 3,
            ttl_ms: (50, 4_000),
            lease_ms: (100, 3_000),
            wait_ms: 500,
            lock_delay_ms: 200,
            expiry_mark: "",
            shares_request_ids: false,
        }
    }
}

/// Generates requests, and reuses versions and fencing tokens from responses.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    mix: Mix,
    seen_versions: Vec<u64>,
    /// The number of lock requests, used for their IDs.
    acquisitions: u64,
    values: u64,
    guards: u64,
    /// `None` for the latest level.
    level: Option<FeatureLevel>,
}

impl Samples {
    /// A generator with this composition.
    pub fn new(mix: Mix) -> Self {
        Self { mix, ..Self::default() }
    }

    /// A generator whose [commands](Samples::command) and options leave out what later feature levels have added.
    pub fn of_level(level: FeatureLevel) -> Self {
        Self { level: Some(level), ..Self::default() }
    }

    fn is_below(&self, level: u32) -> bool {
        self.level.is_some_and(|own| own.get() < level)
    }

    /// Records the version or fencing token of a response, if it has one.
    pub fn learn(&mut self, version: Option<u64>) {
        self.seen_versions.extend(version);
    }

    /// A random request of a session. If `is_restricted`, it neither sets a counter nor forces the release of a lock.
    pub fn request(
        &mut self,
        random: &mut SeededRandom,
        session: u64,
        kind: PrimitiveKind,
        is_restricted: bool,
    ) -> Draft {
        match kind {
            PrimitiveKind::Counter => counter::request(random, is_restricted),
            PrimitiveKind::Value => self.value_request(random),
            PrimitiveKind::Map => self.map_request(random),
            PrimitiveKind::Set => self.set_request(random),
            PrimitiveKind::Lock => self.lock_request(random, session, is_restricted),
            PrimitiveKind::Election => election::request(random),
            PrimitiveKind::Keyspace if !random.one_in(3) => keyspace::request(self, random),
            kind => self.any_request(random, kind),
        }
    }

    /// A random request from the descriptors of its messages.
    pub fn any_request(&self, random: &mut SeededRandom, kind: PrimitiveKind) -> Draft {
        let (reads, index) = (random.one_in(3), self.seen_versions.last().copied().unwrap_or(0));
        let mut number = |bound| random.below(bound);
        if !reads
            && let Some(operation) = self.command(kind, index, &mut number).map(make_plausible)
            && self.mix.value_bytes_max.is_none_or(|max| operation.encoded_len() as u64 <= 3 * max)
        {
            return Draft::Command(operation);
        }
        let describe = || QueryOperation::Describe(Default::default());
        Draft::Query(self.query(kind, index, &mut number).unwrap_or_else(describe))
    }

    /// A fence guard of one of two locks. The tokens grow slowly, so they are often equal to earlier ones, or outdated.
    pub fn guard(&mut self, random: &mut SeededRandom) -> FenceGuard {
        self.guards += 1;
        FenceGuard { lock: random.below(2), fence: self.guards / 8 + random.below(4) }
    }

    fn key(&self, random: &mut SeededRandom) -> String {
        random.pick(self.mix.keys).unwrap_or("a").to_owned()
    }

    fn ttl_ms(&self, random: &mut SeededRandom) -> Option<u64> {
        random.one_in(self.mix.ttl_one_in).then(|| random.between(self.mix.ttl_ms.0, self.mix.ttl_ms.1))
    }

    /// A known version or fencing token, often the latest one, or 0.
    fn known(&self, random: &mut SeededRandom) -> u64 {
        match (self.seen_versions.last(), random.below(4)) {
            (Some(last), 0 | 1) => *last,
            (Some(_), 2) => random.pick(&self.seen_versions).unwrap_or(0),
            _ => 0,
        }
    }

    /// A value unique to this generator, or one that all write, and its TTL. Some values are large.
    fn value(&mut self, random: &mut SeededRandom) -> (Bytes, Option<u64>) {
        let ttl_ms = self.ttl_ms(random);
        let end = if ttl_ms.is_some() { self.mix.expiry_mark } else { "" };
        if random.one_in(4) {
            return (format!("same{end}").into(), ttl_ms);
        }
        self.values += 1;
        let padding_max = self.mix.value_bytes_max.map(|max| if random.one_in(20) { max } else { 80 });
        let padding = "x".repeat(padding_max.map_or(0, |max| random.below(max)) as usize);
        (format!("{}{}{padding}{end}", self.mix.value_prefix, self.values).into(), ttl_ms)
    }
}
