//! The timers of transactions. Each transaction has one on every partition that stores something about it.
//!
//! ```text
//!   undecided, begun here ──── timeout ──▶ abort
//!   prepared, begun elsewhere ─ timeout ─▶ ┐ report to the leader, which asks the deciding partition and ends the
//!   committed, begun here ──── 5 s ──────▶ ┘ transaction; fire again later
//! ```
//!
//! Everything that the leader needs is in the state, so a new leader continues after the next timer.

use synod_proto::map::v1::Transaction;

use super::{Prepared, begun_here, end};
use crate::engine::context::{Context, Outcome};
use crate::records::keys::{Record, Timer};

/// The first byte in the subkey of a timer. No key contains it, because keys are UTF-8.
const MARK: u8 = 0xFF;

/// How long a client has to end a committed transaction on all partitions.
const DECIDED_MS: u64 = 5_000;

/// Time until a transaction is reported again. Doubles after each report, at most `DOUBLINGS_MAX` times.
const RETRY_MS: u64 = 5_000;
const DOUBLINGS_MAX: u8 = 12;

/// The purpose of a timer, as its subkey describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kinds::map) struct Purpose {
    transaction: Transaction,
    /// How often the transaction was reported to the leader.
    reports: u8,
}

impl Purpose {
    /// The purpose of the first timer of a transaction on this partition.
    pub(super) const fn of(transaction: Transaction) -> Self {
        Self { transaction, reports: 0 }
    }

    /// Layout: 255 partition(4) index(8) reports(1).
    pub(super) fn subkey(self) -> Vec<u8> {
        [&[MARK][..], &super::subkey(self.transaction), &[self.reports]].concat()
    }

    /// The purpose of a timer with this subkey, if it belongs to a transaction.
    pub(in crate::kinds::map) fn parse(subkey: &[u8]) -> Option<Self> {
        let (reports, transaction) = subkey.strip_prefix(&[MARK])?.split_last()?;
        Some(Self { transaction: super::parse(transaction)?, reports: *reports })
    }
}

/// Sets the timer of a transaction that has committed here.
pub(super) fn set_after_decision(context: &mut Context<'_>, transaction: Transaction) -> Outcome<Timer> {
    let deadline = context.now().plus_ms(DECIDED_MS);
    Ok(context.set_timer(deadline, &Purpose::of(transaction).subkey())?)
}

/// Aborts a transaction that is undecided here. Reports one that the client should have ended.
pub(in crate::kinds::map) fn fired(context: &mut Context<'_>, purpose: Purpose) -> Outcome<()> {
    let Purpose { transaction, reports } = purpose;
    let view = context.view();
    let is_prepared = Prepared::read(&view, transaction)?.is_some();
    let decides = transaction == begun_here(&view, transaction.begun_at);
    if is_prepared && decides {
        return end(context, transaction, false);
    }
    let has_committed = decides && view.get(Record::Decision, &transaction.begun_at.to_be_bytes())?.is_some();
    if is_prepared || has_committed {
        // The end of the transaction does not cancel this timer: it then fires without effect.
        let deadline = context.now().plus_ms(RETRY_MS << reports.min(DOUBLINGS_MAX));
        context.set_timer(deadline, &Purpose { transaction, reports: reports.saturating_add(1) }.subkey())?;
        context.report_unfinished(transaction);
    }
    Ok(())
}

/// Forgets a decision of a deleted map when its timer fires. Until then, other partitions on which the map still exists can read
/// the decision.
pub(crate) fn fired_after_deletion(context: &mut Context<'_>, subkey: &[u8]) -> Outcome<()> {
    if let Some(Purpose { transaction, .. }) = Purpose::parse(subkey) {
        context.delete(Record::Decision, &transaction.begun_at.to_be_bytes())?;
    }
    Ok(())
}
