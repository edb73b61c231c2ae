//! Finds the transactions that have locked keys.

use synod_proto::map::v1::{LocksRequest, LocksResponse, Transaction};

use super::{Change, Prepared, locked, parse};
use crate::engine::bounds;
use crate::engine::context::{Failure, Outcome, View, decode};
use crate::engine::query::Execute;
use crate::records::keys::Record;
use crate::records::purge;

/// How many transactions are examined. Those after them count as if they had locked every key.
const EXAMINED_MAX: usize = 100;

/// The transactions with a change for which `is_wanted` returns true.
fn find(view: &View<'_>, is_wanted: impl Fn(&Change) -> bool) -> Outcome<Vec<Transaction>> {
    let cleared_before = purge::cleared_before(view)?;
    let mut found = Vec::new();
    for (number, pair) in view.scan(Record::Transaction).take(EXAMINED_MAX + 1).enumerate() {
        let (subkey, stored) = pair?;
        let prepared: Prepared = decode(stored, "transaction")?;
        let is_cleared = prepared.version < cleared_before;
        if number == EXAMINED_MAX || (!is_cleared && prepared.changes.iter().any(&is_wanted)) {
            found.push(parse(&subkey).ok_or_else(|| Failure::unreadable("transaction"))?);
        }
    }
    Ok(found)
}

fn expect_nothing(found: &[Transaction]) -> Outcome<()> {
    found.first().map_or(Ok(()), |transaction| Err(locked(*transaction)))
}

/// Rejects with `Locked` while a transaction might change an entry whose key has this prefix.
pub(in crate::kinds::map) fn expect_no_change(view: &View<'_>, prefix: &str) -> Outcome<()> {
    expect_nothing(&find(view, |change| change.is_change() && change.key.starts_with(prefix))?)
}

/// Rejects with `Locked` while a transaction has locked a key.
pub(in crate::kinds::map) fn expect_none(view: &View<'_>) -> Outcome<()> {
    expect_nothing(&find(view, |_| true)?)
}

impl Execute for LocksRequest {
    type Response = LocksResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<LocksResponse> {
        if self.keys.is_empty() {
            let transactions = find(view, |change| change.key.starts_with(&self.prefix))?;
            return Ok(LocksResponse { transactions });
        }
        bounds::count("keys", self.keys.len(), view.limits().transaction_operations)?;
        let mut transactions = Vec::new();
        for key in &self.keys {
            let lock = purge::read(view, key.as_bytes())?.and_then(|item| item.lock);
            transactions.extend(lock.map(|lock| lock.transaction).filter(|it| !transactions.contains(it)));
        }
        Ok(LocksResponse { transactions })
    }
}
