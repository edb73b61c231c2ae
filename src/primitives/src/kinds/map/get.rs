//! `map get`: returns one entry.

use synod_proto::map::v1::{GetRequest, GetResponse};

use super::transaction;
use crate::engine::bounds;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::item::Item;
use crate::records::purge;

impl Execute for GetRequest {
    type Response = GetResponse;

    /// Rejects with `NotFound` if the key does not exist, and with `Locked` if a transaction might change it.
    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        bounds::key(&view.environment, "key", &self.key)?;
        let found = purge::read(view, self.key.as_bytes())?;
        let change = match found.as_ref().and_then(|item| item.lock).filter(|lock| lock.changes) {
            Some(lock) if !self.ignore_transactions => return Err(transaction::locked(lock.transaction)),
            Some(lock) => transaction::change_of(view, lock.transaction, &self.key)?,
            None => None,
        };
        match found.filter(|item| !item.is_missing()) {
            Some(Item { version, value, .. }) => Ok(GetResponse { version: version.get(), value, change }),
            None if change.is_some() => Ok(GetResponse { change, ..GetResponse::default() }),
            None => Err(super::no_entry()),
        }
    }
}
