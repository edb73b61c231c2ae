//! Writes in flight: queued, batched into entries, and answered when the entry is applied.
//!
//! ```text
//!   push ──► queue ──┐
//!                    ├─► next_batch ──► proposed ──► applied
//!   push_own ──► own ┘        └───────► rejected
//! ```
//!
//! Each write leaves exactly once, with its [`Waiter`]: by the path above, as a write that the queue refuses or removes, or by
//! [`Proposals::take_all`] when the leadership is lost.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::log::v1::{Batch, Proposal};
use synod_types::{Error, LogIndex, Monotonic, PrimitiveId, SessionId, Term};

use super::queue::{Class, Queue, Subject, Write};
use super::window::Window;
use crate::event::{ClientId, Options, Tag};
use crate::machine::Machine;

/// An overload is reported for this long, so that a status does not change with each gap in it.
const OVERLOAD_LINGER: Duration = Duration::from_secs(5);

/// How many earlier entries of its flush count a new entry. This bounds the work if entries are tiny.
const SHARED_MAX: usize = 64;

/// Each entry has a fixed cost on every member. So if this many wait for their commit, at most as many follow during each sync.
const ENTRIES_PER_SYNC: u32 = 16;

/// The requester that waits for the outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiter {
    /// A client that sent a write or closed its session.
    Client(ClientId, Tag),
    /// A client that opened a session.
    Opener(ClientId, Tag),
    /// No client: the leader closes an expired session.
    Expiry(SessionId),
    /// No client: the leader evicts entries of this cache.
    Eviction(PrimitiveId),
    /// No client: the leader sets the first revision of a keyspace.
    FirstRevision,
    /// An administrative request.
    Admin(u64),
}

impl Waiter {
    /// The request, if it is that of a client.
    pub(super) const fn request(self) -> Option<(ClientId, Tag)> {
        match self {
            Self::Client(client, tag) | Self::Opener(client, tag) => Some((client, tag)),
            Self::Expiry(_) | Self::Eviction(_) | Self::FirstRevision | Self::Admin(_) => None,
        }
    }
}

/// An entry that waits for its commit.
#[derive(Debug)]
struct Proposed {
    term: Term,
    at: Monotonic,
    bytes: usize,
    /// The size of all entries that waited at the end of the flush that proposed it.
    waiting_bytes: usize,
    waiters: Vec<Waiter>,
    /// The keyspaces whose Auth it might enable.
    enables_auth: Vec<u64>,
}

/// The writes of a replica that has lost its leadership.
pub(crate) struct Abandoned {
    /// They never reached the log.
    pub(crate) queued: Vec<Waiter>,
    /// Another leader can still commit them.
    pub(crate) proposed: Vec<Waiter>,
}

/// Writes that have not been answered yet.
#[derive(Debug)]
pub(crate) struct Proposals {
    /// Administrative commands and evictions. They go before the writes of clients, so that an operator can change the limits of
    /// an overloaded partition, and caches hold their limits.
    own: VecDeque<(Proposal, Waiter)>,
    queue: Queue,
    window: Window,
    /// The entries that the protocol has accepted, until they are applied.
    proposed: BTreeMap<LogIndex, Proposed>,
    /// The size of the entries in `proposed`.
    proposed_bytes: usize,
    /// The number of writes in `own`, in `proposed`, and in a batch on its way there.
    writes_outside_queue: usize,
    /// When a standing queue was last seen, and its heaviest application.
    overload: Option<(Monotonic, Arc<str>)>,
    /// The keyspaces whose Auth the latest batch might enable.
    batch_enables_auth: Vec<u64>,
    /// False if no write in flight might enable Auth. That saves the search for one.
    has_seen_auth: bool,
}

impl Proposals {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            own: VecDeque::new(),
            queue: Queue::default(),
            window: Window::new(options.batch_bytes_max),
            proposed: BTreeMap::new(),
            proposed_bytes: 0,
            writes_outside_queue: 0,
            overload: None,
            batch_enables_auth: Vec::new(),
            has_seen_auth: false,
        }
    }

    /// Number of writes in flight.
    pub(crate) const fn in_flight(&self) -> usize {
        self.queue.len() + self.writes_outside_queue
    }

    /// Total size of the writes that wait to be proposed.
    pub(crate) const fn queued_bytes(&self) -> usize {
        self.queue.bytes()
    }

    /// Total size of the proposed entries that have not been applied yet.
    pub(crate) const fn proposed_bytes(&self) -> usize {
        self.proposed_bytes
    }

    /// Whether the log has as many waiting bytes as it can commit in time.
    pub(crate) const fn is_window_full(&self) -> bool {
        self.proposed_bytes >= self.window.bytes()
    }

    /// Whether writes wait to be proposed.
    pub(crate) fn has_queued(&self) -> bool {
        self.queue.len() > 0 || !self.own.is_empty()
    }

    /// Whether a proposed entry has not been applied yet.
    pub(crate) fn has_proposed(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Whether a further entry would keep to [`ENTRIES_PER_SYNC`], if a sync takes this long.
    pub(crate) fn is_paced(&self, now: Monotonic, sync: Duration) -> bool {
        if self.proposed.len() < ENTRIES_PER_SYNC as usize {
            return true;
        }
        let Some((_, last)) = self.proposed.last_key_value() else { return true };
        now.since(last.at) >= sync / ENTRIES_PER_SYNC
    }

    /// The application that writes most, if more writes arrive than the partition can store.
    pub(crate) fn overload(&self, now: Monotonic) -> Option<&str> {
        let (seen_at, application) = self.overload.as_ref()?;
        if now.since(*seen_at) < OVERLOAD_LINGER { Some(application) } else { None }
    }

    /// Whether a write that might enable the Auth of a keyspace is queued, or proposed and not applied yet.
    pub(crate) fn might_enable_auth(&mut self, keyspace: PrimitiveId) -> bool {
        if !self.has_seen_auth {
            return false;
        }
        let queued =
            self.queue.writes().map(|write| write.subject).filter(|subject| subject.might_enable_auth);
        let proposed = self.proposed.values().flat_map(|entry| entry.enables_auth.iter().copied());
        let keyspaces = Vec::from_iter(queued.map(|subject| subject.primitive).chain(proposed));
        self.has_seen_auth = !keyspaces.is_empty();
        keyspaces.contains(&keyspace.get())
    }

    /// Queues a proposal of the leader or of an administrator.
    pub(crate) fn push_own(&mut self, proposal: Proposal, waiter: Waiter) {
        self.writes_outside_queue += 1;
        self.own.push_back((proposal, waiter));
    }

    /// Queues the write of a client.
    pub(crate) fn push(&mut self, proposal: Proposal, waiter: Waiter, subject: Subject, now: Monotonic) {
        self.has_seen_auth |= subject.might_enable_auth;
        self.queue.push(Write { bytes: len_in_batch(&proposal), proposal, waiter, since: now, subject });
    }

    /// Queues the end of a session that has expired. It waits for none of its writes.
    pub(crate) fn push_expiry(&mut self, proposal: Proposal, session: SessionId, now: Monotonic) {
        let subject = Subject { class: Class::Renewal, ..Subject::default() };
        self.push(proposal, Waiter::Expiry(session), subject, now);
    }

    /// See [`Queue::make_room`].
    pub(crate) fn make_room(
        &mut self,
        now: Monotonic,
        machine: &Machine,
        options: &Options,
        lacks_bytes: bool,
    ) -> bool {
        self.queue.make_room(now, machine, self.entry_bytes(options), lacks_bytes)
    }

    /// See [`Queue::cancel`].
    pub(crate) fn cancel(&mut self, client: ClientId, tag: Tag) {
        self.queue.cancel(client, tag);
    }

    /// The size from which on an entry is complete. Two fit into the window, so that followers store one while the leader stores the next.
    fn entry_bytes(&self, options: &Options) -> usize {
        options.batch_bytes_max.min(self.window.bytes() / 2)
    }

    /// Admits or refuses the writes that have arrived, if there is a backlog.
    pub(crate) fn sort_backlog(&mut self, now: Monotonic, machine: &Machine, options: &Options) {
        let entry_bytes = self.entry_bytes(options);
        self.queue.sort_backlog(now, machine, entry_bytes);
        if let Some(application) = self.queue.heaviest(now, entry_bytes) {
            self.overload = Some((now, application));
        }
    }

    /// Takes the writes that will not be proposed, with their errors.
    pub(crate) fn take_refused(&mut self) -> Vec<(Waiter, Error)> {
        std::mem::take(&mut self.queue.refused)
    }

    /// Removes the matching writes from the queue, and returns their waiters.
    pub(crate) fn remove_queued(&mut self, matches: impl Fn(&Proposal) -> bool) -> Vec<Waiter> {
        self.queue.take(matches)
    }

    /// Takes a batch from the queue: as many writes as fit, but at least one. `shorten` can make each one smaller.
    pub(crate) fn next_batch(
        &mut self,
        mut batch: Batch,
        now: Monotonic,
        options: &Options,
        is_connected: impl Fn(ClientId) -> bool,
        shorten: impl Fn(&mut Proposal),
    ) -> (Bytes, Vec<Waiter>) {
        self.debug_check_counts();
        let entry_bytes = self.entry_bytes(options);
        let mut bytes = batch.encoded_len();
        let mut waiters = Vec::new();
        self.batch_enables_auth.clear();
        while waiters.is_empty() || bytes < entry_bytes {
            // The first write always fits, or a large one would never leave the queue.
            let bytes_max =
                if waiters.is_empty() { usize::MAX } else { options.batch_bytes_max.saturating_sub(bytes) };
            let next = if self.own.is_empty() {
                self.pop_queued(now, bytes_max, &is_connected)
            } else {
                self.pop_own(bytes_max)
            };
            let Some((mut proposal, waiter, proposal_bytes)) = next else { break };
            bytes += proposal_bytes;
            shorten(&mut proposal);
            // The outcomes of an entry find their waiters by this common position.
            batch.proposals.push(proposal);
            waiters.push(waiter);
        }
        (batch.encode_to_vec().into(), waiters)
    }

    /// The next write of a client and its size, if it fits.
    fn pop_queued(
        &mut self,
        now: Monotonic,
        bytes_max: usize,
        is_connected: &impl Fn(ClientId) -> bool,
    ) -> Option<(Proposal, Waiter, usize)> {
        let write = self.queue.pop(now, bytes_max, is_connected)?;
        self.writes_outside_queue += 1;
        if write.subject.might_enable_auth {
            self.batch_enables_auth.push(write.subject.primitive);
        }
        Some((write.proposal, write.waiter, write.bytes))
    }

    /// The next proposal of the leader or of an administrator and its size, if it fits.
    fn pop_own(&mut self, bytes_max: usize) -> Option<(Proposal, Waiter, usize)> {
        let (proposal, waiter) =
            self.own.pop_front_if(|(proposal, _)| len_in_batch(proposal) <= bytes_max)?;
        let bytes = len_in_batch(&proposal);
        Some((proposal, waiter, bytes))
    }

    /// Records that the protocol has accepted the last batch as this entry.
    pub(crate) fn proposed(
        &mut self,
        index: LogIndex,
        term: Term,
        now: Monotonic,
        bytes: usize,
        waiters: Vec<Waiter>,
    ) {
        debug_assert!(
            self.proposed.last_key_value().is_none_or(|(last, entry)| *last < index && entry.term == term),
            "the entries in flight are of one term, and in the order of the log"
        );
        debug_assert!(self.own.len() + waiters.len() <= self.writes_outside_queue, "the batch is counted");
        self.proposed_bytes += bytes;
        let waiting_bytes = self.proposed_bytes;
        // The entries of one flush share a write to the disk, so the first one takes as long as the last.
        let of_this_flush = self.proposed.values_mut().rev().take_while(|earlier| earlier.at == now);
        for earlier in of_this_flush.take(SHARED_MAX) {
            earlier.waiting_bytes = waiting_bytes;
        }
        let enables_auth = std::mem::take(&mut self.batch_enables_auth);
        self.proposed.insert(index, Proposed { term, at: now, bytes, waiting_bytes, waiters, enables_auth });
    }

    /// Records that the protocol has not accepted the last batch.
    pub(crate) fn rejected(&mut self, waiters: &[Waiter], now: Monotonic) {
        self.queue.ended(waiters, now, |_| true);
        self.writes_outside_queue -= waiters.len();
        self.debug_check_counts();
    }

    /// Takes the waiters of an entry that is being applied. Returns none if another leader proposed the entry.
    pub(crate) fn applied(
        &mut self,
        index: LogIndex,
        term: Term,
        now: Monotonic,
        is_connected: impl Fn(ClientId) -> bool,
    ) -> Vec<Waiter> {
        let Some(entry) = self.proposed.remove(&index) else { return Vec::new() };
        self.writes_outside_queue -= entry.waiters.len();
        self.proposed_bytes -= entry.bytes;
        self.debug_check_counts();
        self.queue.ended(&entry.waiters, now, is_connected);
        self.window.committed(now.since(entry.at), entry.bytes, entry.waiting_bytes, entry.waiters.len());
        // An entry of another term has replaced this one, so its outcomes belong to other writes.
        if entry.term == term { entry.waiters } else { Vec::new() }
    }

    /// Clears all writes after leadership was lost.
    pub(crate) fn take_all(&mut self) -> Abandoned {
        self.writes_outside_queue = 0;
        self.proposed_bytes = 0;
        self.overload = None;
        let mut queued: Vec<_> = self.own.drain(..).map(|(_, waiter)| waiter).collect();
        queued.extend(self.queue.take(|_| true));
        let entries = std::mem::take(&mut self.proposed).into_values();
        let proposed = entries.flat_map(|entry| entry.waiters).collect();
        Abandoned { queued, proposed }
    }

    /// A count that drifts would reject writes permanently, or let them exceed the limits. No batch must be on its way.
    fn debug_check_counts(&self) {
        debug_assert!(self.writes_outside_queue >= self.own.len(), "the leader's own proposals are counted");
        if self.proposed.is_empty() {
            debug_assert_eq!(self.writes_outside_queue, self.own.len(), "only entries in flight have writes");
            debug_assert_eq!(self.proposed_bytes, 0, "only entries in flight have bytes");
        }
    }
}

/// The size that a proposal adds to an encoded batch: its length prefix, one byte for the field number, and itself.
pub(super) fn len_in_batch(proposal: &Proposal) -> usize {
    let bytes = proposal.encoded_len();
    1 + prost::length_delimiter_len(bytes) + bytes
}
