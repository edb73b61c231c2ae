//! The fencing tokens of a guarded primitive in a backup.
//!
//! They reject the clients that have lost a lock before the backup. But those of another group can be above the token of a
//! current holder. So the client first raises the index of all partitions, which puts every later grant above the backup. Then it
//! asks which tokens are held, and sends none that is higher.

use synod_proto::election::v1::GetRequest;
use synod_proto::primitive::v1::{FenceGuard, undo};
use synod_storage::state::Table;
use synod_types::PrimitiveKind;

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::registry;
use crate::features::fences;
use crate::records::keys::{self, Record};

/// The record with which a copy has a token.
pub fn token_record(FenceGuard { lock, fence }: FenceGuard) -> undo::Record {
    let key = keys::tagged(Record::Fence as u8, lock).to_vec().into();
    undo::Record { table: Table::Data as u32, in_contents: false, key, value: fences::encode(fence).into() }
}

/// The tokens among the records of a primitive.
pub(super) fn stored(view: &View<'_>) -> Outcome<Vec<FenceGuard>> {
    let mut tokens = Vec::new();
    for pair in view.scan(Record::Fence) {
        let (lock, stored) = pair?;
        if let Some(lock) = keys::subkey_number(&lock) {
            tokens.push(FenceGuard { lock, fence: fences::decode(&stored)? });
        }
    }
    Ok(tokens)
}

/// The lowest token with which the lock, semaphore or election of a view is held. 0 if there is none.
pub(super) fn lowest_held(view: &View<'_>) -> Outcome<u64> {
    Ok(match registry::kind_of(view.store, view.primitive)? {
        Some(PrimitiveKind::Lock | PrimitiveKind::Semaphore) => {
            let first =
                view.store.keys(Table::Data, keys::data_range(view.primitive, Record::Holder, b"")).next();
            first.and_then(|key| keys::subkey_number(keys::subkey(&key))).unwrap_or(0)
        }
        Some(PrimitiveKind::Election) => GetRequest::default().execute(view)?.term.map_or(0, |term| term.id),
        _ => 0,
    })
}
