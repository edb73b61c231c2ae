//! Eviction: the leader chooses the entries that caches remove when they exceed a limit, and proposes to remove them.
//!
//! ```text
//!   reads ──► Uses ──┐
//!                    ├──► Hand: which entries to evict ──► Evict command ──► state machine
//!   state: versions ─┘
//! ```
//!
//! What this module knows about reads is not replicated. A new leader knows only its own sequential reads, and otherwise
//! continues with the order of the writes.
//!
//! There is at most one `Evict` command in flight for each cache. It goes before the writes of clients. If nothing can be evicted,
//! because transactions have locked the entries, the leader leaves the cache alone for a moment.

mod hand;
mod uses;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::{self as primitives, CacheExcess};
use synod_proto::log::v1::Proposal;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::evict::Victim;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Evict, EvictResponse, Query, StatsResponse};
use synod_storage::state::Fault;
use synod_types::{Error, Monotonic, PrimitiveId};

use self::hand::Hand;
pub(crate) use self::uses::Uses;
use crate::machine::Machine;
use crate::writes::proposals::{Proposals, Waiter};

/// Maximum number of caches for which one call chooses entries.
const CACHES_AT_ONCE: usize = 64;

/// How many pages of entries one call reads. A page takes less than a millisecond.
const PAGES_AT_ONCE: usize = 4;

/// Maximum number of entries in a command. The state machine accepts no more.
const VICTIMS_MAX: usize = 1_000;

/// How long the leader leaves a cache alone after it could evict nothing.
const PAUSE: Duration = Duration::from_millis(100);

/// Encoded size of a victim in addition to its key.
const VICTIM_OVERHEAD_BYTES: usize = 24;

/// The eviction of a leader.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    hands: BTreeMap<PrimitiveId, Hand>,
    /// The caches with a command in flight.
    in_flight: BTreeSet<PrimitiveId>,
    /// The caches that the leader leaves alone, and until when.
    paused: BTreeMap<PrimitiveId, Monotonic>,
    /// Whether there was more to do than one call does.
    is_due: bool,
}

impl Eviction {
    /// Records that a command was not added to the log.
    pub(crate) fn rejected(&mut self, cache: PrimitiveId) {
        self.in_flight.remove(&cache);
    }

    /// Records the result of a command.
    pub(crate) fn done(&mut self, cache: PrimitiveId, result: Result<Bytes, Error>, now: Monotonic) {
        self.in_flight.remove(&cache);
        let response = result.ok().and_then(|response| EvictResponse::decode(response).ok());
        if response.unwrap_or_default().evicted == 0 {
            self.paused.insert(cache, now + PAUSE);
        }
    }

    /// When the leader must evict entries again, even without another write.
    pub(crate) fn deadline(&self, now: Monotonic) -> Option<Monotonic> {
        if self.is_due { Some(now) } else { self.paused.values().min().copied() }
    }

    /// The hand of a cache. Forgets that of another one if there are too many.
    fn hand(&mut self, cache: PrimitiveId) -> &mut Hand {
        if self.hands.len() >= CACHES_AT_ONCE && !self.hands.contains_key(&cache) {
            self.hands.pop_first();
        }
        self.hands.entry(cache).or_default()
    }

    /// Proposes to evict entries of the caches that exceed a limit.
    pub(crate) fn evict(
        &mut self,
        now: Monotonic,
        machine: &Machine,
        uses: &Uses,
        proposals: &mut Proposals,
    ) -> Result<(), Fault> {
        self.is_due = false;
        self.paused.retain(|_, until| *until > now);
        if machine.caches().is_empty() {
            return Ok(());
        }
        let store = machine.store();
        let mut pages = PAGES_AT_ONCE;
        let skipped = self.in_flight.len() + self.paused.len();
        for cache in primitives::crowded_caches(store, CACHES_AT_ONCE + skipped)? {
            if self.in_flight.contains(&cache) || self.paused.contains_key(&cache) {
                continue;
            }
            let Some(excess) = primitives::cache_excess(store, cache)? else { continue };
            let environment = machine.query_environment();
            let bytes_max = usize::try_from(environment.limits.request_bytes / 2).unwrap_or(usize::MAX);
            let mut victims = Victims { wanted: excess, bytes_max, chosen: Vec::new() };
            let read = |from: &[u8], max| primitives::cache_entries(store, environment, cache, from, max);
            let hand = self.hand(cache);
            hand.choose(cache, &mut victims, uses, &mut pages, read)?;
            if victims.chosen.is_empty() {
                if hand.is_idle {
                    self.paused.insert(cache, now + PAUSE);
                } else {
                    self.is_due = true;
                }
                continue;
            }
            self.in_flight.insert(cache);
            let operation = Some(Operation::Evict(Evict { victims: victims.chosen }));
            let command = Command { primitive: cache.get(), operation, ..Command::default() };
            let body = Some(Body::Command(command.encode_to_vec().into()));
            proposals.push_own(Proposal { body, ..Proposal::default() }, Waiter::Eviction(cache));
        }
        Ok(())
    }
}

impl Uses {
    /// Records the read of a key of a cache, and adds the reads to its statistics.
    pub(crate) fn count_read(
        &mut self,
        machine: &Machine,
        query: &Query,
        result: Result<Bytes, Error>,
    ) -> Result<Bytes, Error> {
        let cache = PrimitiveId(query.primitive);
        let Some(operation) = query.operation.as_ref().filter(|_| machine.caches().contains(&cache)) else {
            return result;
        };
        if let Read::MapStats(_) | Read::HashStats(_) = operation {
            let (hits, misses) = self.reads_of(cache);
            let with_reads = |stats| StatsResponse { hits, misses, ..stats };
            return result.map(|stats| {
                StatsResponse::decode(stats.clone())
                    .map_or(stats, |stats| with_reads(stats).encode_to_vec().into())
            });
        }
        let key = primitives::key_of_query(operation);
        if !key.is_empty() {
            // A missing key is an error or an empty list of fields.
            let is_hit = result.as_ref().is_ok_and(|found| !found.is_empty());
            self.read(machine.caches(), cache, key.as_bytes(), is_hit, machine.applied().index);
        }
        result
    }
}

/// The entries that one command will remove.
struct Victims {
    /// By how much the cache exceeds its limits, without the chosen entries.
    wanted: CacheExcess,
    /// Remaining size of the command.
    bytes_max: usize,
    chosen: Vec<Victim>,
}

impl Victims {
    /// Whether to choose more entries.
    fn is_complete(&self) -> bool {
        (self.wanted.entries == 0 && self.wanted.bytes == 0)
            || self.chosen.len() >= VICTIMS_MAX
            || (self.bytes_max == 0 && !self.chosen.is_empty())
    }

    fn add(&mut self, entry: primitives::CacheEntry) {
        self.wanted.entries = self.wanted.entries.saturating_sub(1);
        self.wanted.bytes = self.wanted.bytes.saturating_sub(entry.bytes);
        self.bytes_max = self.bytes_max.saturating_sub(entry.key.len() + VICTIM_OVERHEAD_BYTES);
        self.chosen.push(Victim { key: entry.key.into(), version: entry.version });
    }
}
