//! The meter: counts the work of every command, timer and query.
//!
//! Work is counted where the state is accessed, in [`Metered`](super::metered::Metered), so no operation can forget it. Only
//! computation that grows faster than the bytes that it reads, such as a sort, adds its own [charge](Meter::charge). A unit is
//! at most about a nanosecond of an optimized program.
//!
//! | work of one operation | effect |
//! |---|---|
//! | above [`Meter::SHARE`] | a loop that can continue later [ends](Meter::is_exhausted): a page, or a step of a timer |
//! | above [`Meter::BUDGET`] | a command or query is aborted, undone and rejected |
//!
//! The budget stops commands that multiply work. One that is only large must succeed: it continues in timers if its type can hide
//! the steps, and otherwise [earns](Meter::earn) a larger budget with the data that it changes.
//!
//! Work decides results. So **all replicas must count the same work**: within a feature level, neither the costs nor the accesses
//! of a command can change. The test `work_of_each_level_is_fixed` notices that. At the first level, commands and timers are
//! counted, but not limited.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, PoisonError};

use synod_types::{Error, ErrorCode};

use crate::engine::deferred::Deferred;

/// The most work that a command can add to its budget.
const EARNED_MAX: u64 = 19 * Meter::BUDGET;

/// Counts work. Only one thread uses it: the fields are atomic because a store must be `Send`.
#[derive(Debug, Default)]
pub struct Meter {
    total: AtomicU64,
    /// The total when the current operation began.
    start: AtomicU64,
    has_share: AtomicBool,
    has_budget: AtomicBool,
    /// The work for each byte that the current operation reads, in addition to that of the access.
    decoding: AtomicU64,
    /// Whether the current command has turned out to add data.
    adds_data: AtomicBool,
    /// Whether the current command can add to its budget, and how much it has.
    can_earn: AtomicBool,
    earned: AtomicU64,
    /// Whether the current entry says that the volume is full.
    is_volume_full: AtomicBool,
    /// How much of the limit of the state the current entry assigns to other partitions.
    neighbor_bytes: AtomicU64,
    /// The limit of the stored bytes of each application, or 0.
    application_limit: AtomicU64,
    /// `None` if operations must do everything themselves.
    deferred: Option<Mutex<Deferred>>,
    has_deferred: AtomicBool,
}

impl Meter {
    /// The most work of one command or query.
    pub const BUDGET: u64 = 100_000_000;

    /// The work after which an operation leaves the rest to a later one, if it can.
    pub const SHARE: u64 = Self::BUDGET / 5;

    pub(crate) fn is_volume_full(&self) -> bool {
        self.is_volume_full.load(Relaxed)
    }

    pub(crate) fn neighbor_bytes(&self) -> u64 {
        self.neighbor_bytes.load(Relaxed)
    }

    pub(crate) fn application_limit(&self) -> u64 {
        self.application_limit.load(Relaxed)
    }

    /// Whether operations can leave work to the caller.
    pub(crate) const fn defers(&self) -> bool {
        self.deferred.is_some()
    }

    pub(crate) fn defer(&self, note: impl FnOnce(&mut Deferred)) {
        if let Some(deferred) = &self.deferred {
            note(&mut deferred.lock().unwrap_or_else(PoisonError::into_inner));
            self.has_deferred.store(true, Relaxed);
        }
    }

    /// Drops the references of a response that is not the result.
    pub(crate) fn forget_result(&self) {
        if self.has_deferred.load(Relaxed) {
            self.defer(|deferred| deferred.result = None);
        }
    }

    /// Lets the current command [earn](Meter::earn).
    pub(crate) fn allow_earning(&self) {
        self.can_earn.store(true, Relaxed);
    }

    /// Adds to the budget of the current command, for work that grows only with the data that it changes.
    pub(crate) fn earn(&self, work: u64) {
        if self.can_earn.load(Relaxed) {
            self.earned.store(self.earned.load(Relaxed).saturating_add(work).min(EARNED_MAX), Relaxed);
        }
    }

    /// All work so far.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    /// Adds work.
    pub fn charge(&self, work: u64) {
        self.total.store(self.total().wrapping_add(work), Relaxed);
    }

    /// The work since the total was `earlier`.
    pub fn since(&self, earlier: u64) -> u64 {
        self.total().wrapping_sub(earlier)
    }

    /// Begins an operation. Only one that can be rejected has a budget.
    pub(crate) fn begin(&self, is_limited: bool, can_be_rejected: bool) {
        self.start.store(self.total(), Relaxed);
        self.has_share.store(is_limited, Relaxed);
        self.has_budget.store(is_limited && can_be_rejected, Relaxed);
        self.set_decoding(0);
        self.adds_data.store(false, Relaxed);
        self.can_earn.store(false, Relaxed);
        self.earned.store(0, Relaxed);
    }

    /// Records that the current command adds data, which its [quota](super::quota) must not take from the reserve.
    pub(crate) fn note_added_data(&self) {
        self.adds_data.store(true, Relaxed);
    }

    pub(crate) fn has_added_data(&self) -> bool {
        self.adds_data.load(Relaxed)
    }

    /// Lets the current operation exceed the budget. Only if it cannot be split, and an earlier command has bounded its work.
    pub(crate) fn waive_budget(&self) {
        self.has_budget.store(false, Relaxed);
    }

    /// Sets the work for each byte that the current operation reads from now on.
    pub(crate) fn set_decoding(&self, work_per_byte: u64) {
        self.decoding.store(work_per_byte, Relaxed);
    }

    /// The work of decoding bytes that were read.
    pub(crate) fn decoding(&self, bytes: u64) -> u64 {
        self.decoding.load(Relaxed) * bytes
    }

    /// Whether the current operation is limited, and has done more than this work.
    pub(crate) fn is_above(&self, work: u64) -> bool {
        self.has_share.load(Relaxed) && self.since(self.start.load(Relaxed)) > work
    }

    /// Whether the current operation has used its share. Never true before its first access.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_above(Self::SHARE)
    }

    /// Whether the current operation must be rejected.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.has_budget.load(Relaxed) && self.is_above(Self::BUDGET + self.earned.load(Relaxed))
    }

    /// A meter whose operations can [leave work](Meter::take_deferred) to the caller.
    pub fn deferring() -> Self {
        Self { deferred: Some(Mutex::default()), ..Self::default() }
    }

    /// Takes the payloads to read and the late results that operations have left to the caller. Call it after each operation.
    pub fn take_deferred(&self) -> Option<Deferred> {
        let deferred = self.deferred.as_ref().filter(|_| self.has_deferred.load(Relaxed))?;
        self.has_deferred.store(false, Relaxed);
        Some(std::mem::take(&mut deferred.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    /// Sets whether the following commands find the volume full.
    pub fn set_volume_full(&self, is_full: bool) {
        self.is_volume_full.store(is_full, Relaxed);
    }

    /// Sets the limit of each application for the following commands and timers. 0: no limit.
    pub fn set_application_limit(&self, bytes: u64) {
        self.application_limit.store(bytes, Relaxed);
    }

    /// Sets how much of the limit of the state the following commands must leave to other partitions.
    pub fn set_neighbor_bytes(&self, bytes: u64) {
        self.neighbor_bytes.store(bytes, Relaxed);
    }
}

/// The rejection of an operation that is over its budget.
pub(crate) fn over_budget() -> Error {
    let message = "the request needs too much work for one step of the partition, and has changed nothing: split it into \
                   requests with fewer or smaller items, ranges or filters";
    Error::new(ErrorCode::ResourceExhausted, message)
}
