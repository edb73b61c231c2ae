//! The waiting writes of one application, and how long they can wait.

use std::collections::VecDeque;
use std::time::Duration;

use synod_types::Monotonic;

use super::queue::{Class, Sorted, Write};
use crate::event::ClientId;

/// A shorter wait is no backlog. The write then reaches the log even if its caller has gone.
pub(super) const BRIEF: Duration = Duration::from_millis(250);

/// Writes that have waited this long without a break are a standing queue, and no longer a burst.
const STANDING: Duration = Duration::from_secs(1);

/// The longest wait that a standing queue admits. It is the timeout of a request in etcd.
const WAIT_MAX: Duration = Duration::from_secs(7);

/// Rates are those of about this time.
const PERIOD: Duration = Duration::from_secs(2);

/// The cost of a write in addition to its size: a partition applies a small write in the time in which a disk stores this much.
const WRITE_COST: u64 = 1 << 10;

/// Fewer abandoned writes say nothing about the patience of the other callers.
const ABANDONED_MIN: u32 = 8;

/// More releases are a flood, if they are most of a flow.
const FEW_RELEASES: usize = 32;

#[derive(Debug)]
pub(super) struct Flow {
    writes: VecDeque<Sorted>,
    cost: u64,
    releases: usize,
    /// The virtual time of its next turn.
    pub(super) turn: u64,
    began: Monotonic,
    /// The cost and the number of the writes that were served since `measured`, and the number of abandoned ones.
    measured: Monotonic,
    served: (u64, u32),
    abandoned: u32,
    /// The client whose end has abandoned a write most recently.
    last_gone: Option<ClientId>,
    /// The time after which its callers give up, if many have done so. It holds until the flow is empty.
    patience: Option<Duration>,
}

impl Flow {
    pub(super) const fn new(turn: u64, now: Monotonic) -> Self {
        Self {
            writes: VecDeque::new(),
            cost: 0,
            releases: 0,
            turn,
            began: now,
            measured: now,
            served: (0, 0),
            abandoned: 0,
            last_gone: None,
            patience: None,
        }
    }

    pub(super) const fn cost_of(bytes: usize) -> u64 {
        bytes as u64 + WRITE_COST
    }

    pub(super) const fn cost(&self) -> u64 {
        self.cost
    }

    pub(super) fn bytes(&self) -> u64 {
        self.cost - self.writes.len() as u64 * WRITE_COST
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(super) fn first(&self) -> Option<&Sorted> {
        self.writes.front()
    }

    pub(super) fn find(&mut self, number: u64) -> Option<&mut Write> {
        let at = self.writes.binary_search_by_key(&number, |it| it.number).ok()?;
        self.writes.get_mut(at).map(|it| &mut it.write)
    }

    pub(super) fn writes(&self) -> impl Iterator<Item = &Write> {
        self.writes.iter().map(|it| &it.write)
    }

    pub(super) fn into_sorted(self) -> VecDeque<Sorted> {
        self.writes
    }

    pub(super) fn push(&mut self, sorted: Sorted) {
        self.cost += Self::cost_of(sorted.write.bytes);
        self.releases += usize::from(sorted.write.subject.class == Class::Release);
        self.writes.push_back(sorted);
    }

    /// The position of the write that gives up its room first: the last one that is no release, unless those are a flood.
    pub(super) fn next_to_drop(&self) -> Option<usize> {
        let is_flood = self.releases > FEW_RELEASES.max(self.writes.len() / 2);
        self.writes.iter().rposition(|it| is_flood || it.write.subject.class != Class::Release)
    }

    pub(super) fn remove(&mut self, position: usize) -> Option<Sorted> {
        let sorted = self.writes.remove(position)?;
        self.cost -= Self::cost_of(sorted.write.bytes);
        self.releases -= usize::from(sorted.write.subject.class == Class::Release);
        Some(sorted)
    }

    /// Counts a write that goes to the log, and returns its cost.
    pub(super) fn served(&mut self, bytes: usize, now: Monotonic) -> u64 {
        let measured_for = now.since(self.measured);
        if measured_for >= 2 * PERIOD {
            self.measured = self.measured + measured_for / 2;
            self.served = (self.served.0 / 2, self.served.1 / 2);
            self.abandoned /= 2;
        }
        self.served = (self.served.0 + Self::cost_of(bytes), self.served.1.saturating_add(1));
        Self::cost_of(bytes)
    }

    /// Counts a write whose caller has given up. If most do, the first write of the queue is always about to be given up, too. So
    /// each one that reaches the log would be too late. A client that has `gone` gives up once, however many writes it had.
    pub(super) fn abandoned(&mut self, waited: Duration, gone: Option<ClientId>) {
        if gone.is_some() && std::mem::replace(&mut self.last_gone, gone) == gone {
            return;
        }
        self.abandoned = self.abandoned.saturating_add(1);
        if self.abandoned >= ABANDONED_MIN.max(self.served.1 / 8) {
            self.abandoned = 0;
            self.patience = Some(self.patience.map_or(waited, |it| it.min(waited)).max(2 * BRIEF));
        }
    }

    /// Whether the caller of a write would probably give up before its commit.
    pub(super) fn is_too_late(&self, waited: Duration) -> bool {
        self.patience.is_some_and(|patience| waited > patience * 3 / 4)
    }

    /// Whether it has long had writes, and more than an entry of this size takes. Otherwise the cause of a wait is not its load.
    pub(super) fn is_standing(&self, now: Monotonic, entry_bytes: usize) -> bool {
        now.since(self.began) >= STANDING && self.writes.len() > 1 && self.cost > entry_bytes as u64
    }

    /// The time that a new write would wait, if that is too long.
    pub(super) fn excessive_wait(&self, now: Monotonic, entry_bytes: usize) -> Option<Duration> {
        let measured_ms = now.since(self.measured).as_millis();
        let wait_ms = (u128::from(self.cost) * measured_ms).checked_div(self.served.0.into())?;
        let wait = Duration::from_millis(u64::try_from(wait_ms).unwrap_or(u64::MAX));
        let wait_max = self.patience.map_or(WAIT_MAX, |patience| patience / 2);
        (wait > wait_max && self.is_standing(now, entry_bytes)).then_some(wait)
    }
}
