//! Chooses the entries that a cache evicts.
//!
//! A hand goes around the entries in the order of their keys, page by page, as in the CLOCK algorithm (Corbató, 1968). It takes
//! those that belong to the lowest quarter of all entries, by the order of the policy. It has learned the bound of this quarter
//! from a sample of the last round. So the choice is exact for a cache that fits into one page, and approximate for larger ones.
//!
//! The entries that it takes and does not need yet wait for the next command, unless they are used in the meantime. It skips
//! entries that a transaction has locked.

use synod_primitives::{CacheEntries, CacheEntry};
use synod_proto::primitive::v1::eviction::Policy;
use synod_storage::state::Fault;
use synod_types::PrimitiveId;

use super::Victims;
use super::uses::{Moment, Uses};

/// Number of entries in a page.
const PAGE: usize = 1_024;

/// Number of entries in a sample, approximately.
const SAMPLE: u64 = 1_024;

/// Maximum number of entries that wait for the next command.
const WAITING_MAX: usize = 128;

/// Entries with a smaller rank are evicted first: the frequency of reads, then the last use.
type Rank = (u8, Moment);

/// The progress of the hand around one cache.
#[derive(Debug, Default)]
pub(super) struct Hand {
    next: Vec<u8>,
    /// Number of entries that the hand has passed in this round.
    passed: u64,
    /// The ranks of some of them.
    sample: Vec<Rank>,
    /// The greatest rank of the lowest quarter. Not known in the first round.
    bound: Option<Rank>,
    /// Entries to evict next, in descending order.
    waiting: Vec<(Rank, CacheEntry)>,
    /// Whether the hand has taken an entry in this round.
    has_taken: bool,
    /// Whether it has taken none in the last round: then the next one would be useless, too.
    pub(super) is_idle: bool,
}

fn rank(policy: Policy, cache: PrimitiveId, entry: &CacheEntry, uses: &Uses) -> Rank {
    let written = Moment::of_write(entry.version);
    let used = || uses.last_read(cache, &entry.key).max(written);
    match policy {
        Policy::Oldest => (0, written),
        Policy::LeastRecentlyUsed => (0, used()),
        Policy::LeastFrequentlyUsed => (uses.frequency(cache, &entry.key), used()),
    }
}

impl Hand {
    /// Chooses entries until there are enough, the round ends, or no more pages can be read.
    pub(super) fn choose(
        &mut self,
        cache: PrimitiveId,
        victims: &mut Victims,
        uses: &Uses,
        pages: &mut usize,
        read: impl Fn(&[u8], usize) -> Result<CacheEntries, Fault>,
    ) -> Result<(), Fault> {
        let policy = victims.wanted.policy;
        loop {
            while !victims.is_complete()
                && let Some((known, entry)) = self.waiting.pop()
            {
                if rank(policy, cache, &entry, uses) == known {
                    victims.add(entry);
                }
            }
            // The next round would find the same entries again.
            let is_round_complete = self.next.is_empty() && !victims.chosen.is_empty();
            if victims.is_complete() || is_round_complete || *pages == 0 {
                break;
            }
            *pages -= 1;
            let page = read(&self.next, PAGE)?;
            let wanted = victims.wanted.entries;
            let ranked = page.entries.into_iter().map(|entry| (rank(policy, cache, &entry, uses), entry));
            self.pass(ranked.collect(), page.next, policy, (wanted, victims.wanted.total));
        }
        let surplus = self.waiting.len().saturating_sub(WAITING_MAX);
        self.waiting.drain(..surplus);
        Ok(())
    }

    /// Passes a page of entries, and takes the lowest.
    fn pass(
        &mut self,
        mut page: Vec<(Rank, CacheEntry)>,
        next: Option<Vec<u8>>,
        policy: Policy,
        (wanted, total): (u64, u64),
    ) {
        let is_whole = self.next.is_empty() && next.is_none();
        page.retain(|(_, entry)| !entry.is_locked);
        let interval = total / SAMPLE + 1;
        for (rank, _) in &page {
            if self.passed.is_multiple_of(interval) {
                self.sample.push(*rank);
            }
            self.passed += 1;
        }
        let is_last = next.is_none();
        if is_last {
            self.sample.sort_unstable();
            self.bound = self.sample.get(self.sample.len() / 4).copied();
            (self.passed, self.sample) = (0, Vec::new());
        }
        self.next = next.unwrap_or_default();
        // A new entry has had no chance to be read. So the newest one of a page comes last.
        let newest = page.iter().map(|(_, entry)| entry.version).max().unwrap_or(0);
        let is_newest = |entry: &CacheEntry| policy == Policy::LeastFrequentlyUsed && entry.version == newest;
        page.sort_by_cached_key(|(rank, entry)| (is_newest(entry), *rank));
        let taken = match self.bound {
            _ if is_whole => page.len().div_ceil(4).max(usize::try_from(wanted).unwrap_or(usize::MAX)),
            Some(bound) => page.partition_point(|(rank, entry)| !is_newest(entry) && *rank <= bound),
            None => page.len().div_ceil(16),
        };
        page.truncate(taken);
        page.reverse();
        self.has_taken |= !page.is_empty();
        if is_last {
            self.is_idle = !std::mem::take(&mut self.has_taken);
        }
        self.waiting = page;
    }
}
