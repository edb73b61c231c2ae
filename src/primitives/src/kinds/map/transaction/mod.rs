//! Transactions over several partitions: two-phase commit, with the decision in the log of the partition that begins.
//!
//! ```text
//!   client                  partition 2 (decides)            partition 5
//!     ├── Prepare a ─────────▶ check and lock a
//!     ├── Prepare b ──────────────────────────────────────────▶ check and lock b
//!     ├── Decide commit ─────▶ record the decision, write a
//!     ├── Resolve ────────────────────────────────────────────▶ write b
//!     └── Forget ────────────▶ remove the decision
//! ```
//!
//! The ID of a transaction is the index of its first command, so it is never used again. A transaction is *undecided* while
//! its first partition has it prepared, *committed* while there is a decision, and otherwise *aborted*. So nothing must remember
//! aborted transactions. The client prepares the partitions in ascending order, and waits for locks only in this order, so there
//! are no deadlocks.
//!
//! If the client crashes, a timer aborts the undecided transaction. On each other partition, and after the decision, a timer tells
//! the leader, which ends the transaction in place of the client. See [`timer`].
//!
//! A request that finds a lock asks the deciding partition. A write waits for the decision, applies it with `Resolve`, and
//! retries. A read does not wait for a decision: an undecided transaction has not happened yet. After a commit, the lock contains
//! the new value. The read applies it before it returns it, so that later reads cannot return less.
//!
//! With locks, the other operations do this:
//! - **Versions**: an entry gets the version of its `Prepare`, so the results are known before the decision.
//! - **Watches**: the event is emitted when the change is applied, at the index of that command.
//! - **Lengths, listings**: rejected while a transaction might change what they return. Sequential ones, and those of a watch,
//!   first apply what has committed. They then return the entries without the changes of undecided transactions.
//! - **Clear**: rejected while there are locks. **Delete**: removes them, and so aborts undecided transactions that began here.
//!   Decisions stay until their timers fire, because the map might still exist on other partitions.
//! - **TTL**: starts when the change is applied. A locked entry does not expire before the transaction has ended.
//! - **Fencing tokens**: checked by `Prepare` and `Decide`, never by `Resolve`.
//! - **Sessions**: a transaction does not end with its session, only with its timeout.
//! - **Full partition**: rejects a `Prepare` that writes values, and nothing after it.
//!
//! Record `Transaction`: the prepared changes of a transaction. Record `Decision`: a committed transaction.

mod decide;
mod locks;
mod prepare;
mod resolve;
mod timer;

#[cfg(test)]
mod abandoned;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

pub(super) use locks::{expect_no_change, expect_none};
pub(crate) use timer::fired_after_deletion;
pub(super) use timer::{Purpose, fired};

use synod_proto::map::v1::{PreparedChange, Transaction, Versioned};
use synod_storage::state::Blob;
use synod_types::{ErrorCode, Index, LogTime, PartitionId, Version};

use super::{Reason, Write};
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::features::stages::{parse, subkey};
use crate::records::item::Item;
use crate::records::keys::{Record, Timer};
use crate::records::purge;

/// The prepared changes of a transaction on this partition. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Prepared {
    /// The version of the entries that the transaction writes.
    #[prost(uint64, tag = "1")]
    version: u64,
    /// When the timer fires.
    #[prost(uint64, tag = "2")]
    deadline_ms: u64,
    #[prost(message, repeated, tag = "3")]
    changes: Vec<Change>,
}

/// What a transaction does with a key that it has locked. By default, it only keeps others from changing the entry.
#[derive(Clone, PartialEq, prost::Message)]
struct Change {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    write: Option<Write>,
    #[prost(bool, tag = "3")]
    removes: bool,
}

/// A committed transaction that began on this partition.
#[derive(Clone, PartialEq, prost::Message)]
struct Decision {
    #[prost(uint32, repeated, tag = "1")]
    participants: Vec<u32>,
    #[prost(message, optional, tag = "2")]
    timer: Option<StoredTimer>,
}

impl Prepared {
    /// The prepared changes; `None` if the transaction has ended here or was not prepared, or the map was deleted since.
    fn read(view: &View<'_>, transaction: Transaction) -> Outcome<Option<Self>> {
        let Some(prepared) = Self::stored(view, transaction)? else { return Ok(None) };
        let is_cleared = prepared.version < purge::cleared_before(view)?;
        Ok((!is_cleared).then_some(prepared))
    }

    fn stored(view: &View<'_>, transaction: Transaction) -> Outcome<Option<Self>> {
        view.read(Record::Transaction, &subkey(transaction), "transaction")
    }

    /// Removes the record and its timer.
    fn remove(&self, context: &mut Context<'_>, transaction: Transaction) -> Outcome<()> {
        // The command that has prepared the transaction has set the timer.
        let timer = Timer { deadline: LogTime(self.deadline_ms), index: Index(self.version) };
        context.cancel_timer(timer, &Purpose::of(transaction).subkey())?;
        Ok(context.delete(Record::Transaction, &subkey(transaction))?)
    }
}

impl Change {
    /// Whether a commit changes the entry.
    const fn is_change(&self) -> bool {
        self.write.is_some() || self.removes
    }
}

/// A transaction that began on this partition.
const fn begun_here(view: &View<'_>, begun_at: u64) -> Transaction {
    Transaction { decided_by: view.environment.placement.partition.get(), begun_at }
}

/// The other partitions in a stored decision.
pub(crate) fn participants_of(decision: Blob) -> Outcome<Vec<u32>> {
    Ok(decode::<Decision>(decision, "decision")?.participants)
}

/// Ends a transaction on this partition. Does nothing if it has ended.
fn end(context: &mut Context<'_>, transaction: Transaction, commit: bool) -> Outcome<()> {
    let Some(prepared) = Prepared::read(&context.view(), transaction)? else { return Ok(()) };
    prepared.remove(context, transaction)?;
    for change in prepared.changes {
        // The lock has kept the entry as it was when the change was prepared.
        let Some(item) = purge::read(&context.view(), change.key.as_bytes())? else { continue };
        match change {
            Change { key, write: Some(write), .. } if commit => {
                let found = Some(item).filter(|item| !item.is_missing());
                super::write(context, Version(prepared.version), key, write, found)?;
            }
            Change { key, removes: true, .. } if commit => {
                drop(super::remove(context, key, item, Reason::Request)?)
            }
            Change { key, .. } => unlock(context, key, item)?,
        }
    }
    Ok(())
}

/// Removes the lock of an entry that does not change.
fn unlock(context: &mut Context<'_>, key: String, item: Item) -> Outcome<()> {
    if item.is_missing() {
        return Ok(context.delete(Record::Item, key.as_bytes())?);
    }
    if item.deadline.is_some_and(|deadline| deadline <= context.now()) {
        return super::remove(context, key, item, Reason::Expired).map(drop);
    }
    Item { lock: None, ..item }.store(context, key.as_bytes())
}

/// Forgets a transaction because the map was deleted, and one of its items is removed.
pub(super) fn discard(context: &mut Context<'_>, transaction: Transaction) -> Outcome<()> {
    match Prepared::stored(&context.view(), transaction)? {
        Some(prepared) => prepared.remove(context, transaction),
        None => Ok(()),
    }
}

/// What a transaction does with an entry if it commits.
pub(super) fn change_of(
    view: &View<'_>,
    transaction: Transaction,
    key: &str,
) -> Outcome<Option<PreparedChange>> {
    let prepared = Prepared::read(view, transaction)?.ok_or_else(|| Failure::unreadable("lock of a map"))?;
    let change = prepared.changes.into_iter().find(|change| change.key == key);
    let write = change.and_then(|change| change.write);
    let value = write.map(|write| Versioned { value: write.value, version: prepared.version });
    Ok(Some(PreparedChange { transaction: Some(transaction), value }))
}

/// The rejection of a command or query because of a lock.
pub(super) fn locked(Transaction { decided_by, begun_at }: Transaction) -> Failure {
    let message = format!(
        "transaction {begun_at} of partition {} is in progress: retry after it has ended",
        PartitionId(decided_by)
    );
    Failure::rejected(ErrorCode::Locked, message)
}
