//! Writes in flight: queued, batched into entries, and answered when the entry is applied.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use synod_proto::log::v1::{Batch, Proposal};
use synod_types::{LogIndex, PrimitiveId, SessionId, Term};

use crate::event::{ClientId, Options, Tag};
use crate::leader::NextEntry;
use crate::legacy::LegacyWrite;

/// The requester that waits for the outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// A client that sent a write or closed its session.
    Client(ClientId, Tag),
    /// A client whose write has a legacy ID.
    Legacy(ClientId, Tag, LegacyWrite),
    /// A client that opened a session.
    Opener(ClientId, Tag),
    /// No client: the leader closes an expired session.
    Expiry(SessionId),
    /// No client: the leader evicts entries of this cache.
    Eviction(PrimitiveId),
    /// An administrative request.
    Admin(u64),
}

/// Writes that have not been answered yet.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// The writes that were not proposed yet, each with its size in a batch.
    queued: VecDeque<(Proposal, Waiter, usize)>,
    queued_bytes: usize,
    /// By log entry: the term in which it was proposed, its size, and the waiting requesters in order.
    proposed: BTreeMap<LogIndex, (Term, usize, Vec<Waiter>)>,
    proposed_bytes: usize,
    in_flight: usize,
}

impl Proposals {
    /// Number of writes in flight.
    pub(crate) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Total size of the writes that wait to be proposed.
    pub(crate) const fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Total size of the proposed entries that have not been applied yet.
    pub(crate) const fn proposed_bytes(&self) -> usize {
        self.proposed_bytes
    }

    /// Whether writes wait to be proposed.
    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Whether a proposed entry has not been applied yet.
    pub(crate) fn has_proposed(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Queues a write. Administrative commands and evictions go before the writes of clients, so that an operator can change
    /// the limits of an overloaded partition, and caches hold their limits. Otherwise, the order is kept.
    pub(crate) fn push(&mut self, proposal: Proposal, waiter: Waiter) {
        let bytes = len_in_batch(&proposal);
        self.in_flight += 1;
        self.queued_bytes += bytes;
        let is_urgent = |waiter: &Waiter| matches!(waiter, Waiter::Admin(_) | Waiter::Eviction(_));
        let position = if is_urgent(&waiter) {
            self.queued.iter().take_while(|(_, queued, _)| is_urgent(queued)).count()
        } else {
            self.queued.len()
        };
        self.queued.insert(position, (proposal, waiter, bytes));
    }

    /// Removes the matching writes from the queue, and returns their waiters.
    pub(crate) fn remove_queued(&mut self, matches: impl Fn(&Proposal) -> bool) -> Vec<Waiter> {
        let mut removed = Vec::new();
        self.queued.retain(|(proposal, waiter, bytes)| {
            let is_removed = matches(proposal);
            if is_removed {
                self.queued_bytes -= bytes;
                removed.push(*waiter);
            }
            !is_removed
        });
        self.in_flight -= removed.len();
        removed
    }

    /// Takes a batch from the queue: as many writes as fit, but at least one. `shorten` can make each one smaller.
    pub(crate) fn next_batch(
        &mut self,
        entry: NextEntry,
        volume_full: bool,
        neighbor_bytes: u64,
        options: &Options,
        shorten: impl Fn(&mut Proposal),
    ) -> (Bytes, Vec<Waiter>) {
        let mut batch = Batch {
            time_ms: entry.time.get(),
            leader_change: entry.announces,
            proposals: Vec::new(),
            timers_max: options.timers_per_entry_max,
            wall_offset_ms: entry.wall_offset_ms,
            volume_full,
            neighbor_bytes,
        };
        let (bytes_max, mut bytes, mut waiters) = (options.batch_bytes_max, batch.encoded_len(), Vec::new());
        while let Some((mut proposal, waiter, proposal_bytes)) = self
            .queued
            .pop_front_if(|(_, _, proposal_bytes)| waiters.is_empty() || bytes + *proposal_bytes <= bytes_max)
        {
            bytes += proposal_bytes;
            self.queued_bytes -= proposal_bytes;
            shorten(&mut proposal);
            batch.proposals.push(proposal);
            waiters.push(waiter);
        }
        (batch.encode_to_vec().into(), waiters)
    }

    /// Records that a batch was proposed as this entry.
    pub(crate) fn proposed(&mut self, index: LogIndex, term: Term, bytes: usize, waiters: Vec<Waiter>) {
        self.proposed_bytes += bytes;
        self.proposed.insert(index, (term, bytes, waiters));
    }

    /// Takes the waiters of an entry that is being applied. Returns none if another leader proposed the entry.
    pub(crate) fn applied(&mut self, index: LogIndex, term: Term) -> Vec<Waiter> {
        let Some((proposed_in, bytes, waiters)) = self.proposed.remove(&index) else { return Vec::new() };
        self.in_flight -= waiters.len();
        self.proposed_bytes -= bytes;
        if proposed_in == term { waiters } else { Vec::new() }
    }

    /// Clears all writes after leadership was lost. Returns first the waiters whose write was never proposed, then the
    /// waiters whose write might still be committed.
    pub(crate) fn take_all(&mut self) -> (Vec<Waiter>, Vec<Waiter>) {
        (self.in_flight, self.queued_bytes, self.proposed_bytes) = (0, 0, 0);
        let queued = self.queued.drain(..).map(|(_, waiter, _)| waiter).collect();
        let proposed = std::mem::take(&mut self.proposed).into_values().flat_map(|(.., waiters)| waiters);
        (queued, proposed.collect())
    }

    /// Removes writes that were taken from the queue but could not be proposed.
    pub(crate) fn rejected(&mut self, waiters: &[Waiter]) {
        self.in_flight -= waiters.len();
    }
}

/// The size that a proposal adds to an encoded batch: its length prefix, one byte for the field number, and itself.
fn len_in_batch(proposal: &Proposal) -> usize {
    let bytes = proposal.encoded_len();
    1 + prost::length_delimiter_len(bytes) + bytes
}
