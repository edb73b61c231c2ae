//! The fencing tokens of a guarded primitive in a backup.
//!
//! They reject the clients that have lost a lock before the backup. But those of another group can be above the token of a
//! current holder. So the client first raises the index of all partitions, which puts every later grant above the backup. Then it
//! asks which tokens are held, and sends none that is higher.

use synod_proto::election::v1::GetRequest;
use synod_proto::primitive::v1::undo_response::Token;
use synod_proto::primitive::v1::{FenceGuard, undo};
use synod_storage::state::Table;
use synod_types::{PrimitiveId, PrimitiveKind};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::registry;
use crate::features::fences;
use crate::records::keys::{self, Record};

/// The types that issue tokens, in the order of their IDs.
const ISSUERS: [PrimitiveKind; 3] = [PrimitiveKind::Lock, PrimitiveKind::Election, PrimitiveKind::Semaphore];

/// How many of those one page examines. All replicas must use the same number.
const AT_ONCE: usize = 500;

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

/// A page of the tokens that are held on this partition, from a primitive on, and where the next one begins.
///
/// A guard has the ID of the lock with a name, also if a semaphore or an election with that name has issued its token. The ID is a
/// hash, so those can only be found by their names.
pub(super) fn held(view: &View<'_>, from: PrimitiveId) -> Outcome<(Vec<Token>, Option<u64>)> {
    let issuers = ISSUERS.into_iter().flat_map(|kind| {
        let range =
            keys::registry_ids().starting_at(keys::registry_id(from.max(PrimitiveId::first_of(kind))));
        let all = view.store.keys(Table::Registry, range);
        let ids = all.filter_map(|key| key.last_chunk().copied().map(u64::from_be_bytes));
        ids.take_while(move |id| PrimitiveId(*id).has_kind(kind)).map(move |id| (kind, id))
    });
    let mut tokens = Vec::new();
    for (examined, (kind, id)) in issuers.enumerate() {
        if examined == AT_ONCE || (examined > 0 && view.is_exhausted()) {
            return Ok((tokens, Some(id)));
        }
        if let Some(fence) = lowest_held(&view.within(id), kind)?
            && let Some(found) = registry::description_of(view.store, PrimitiveId(id))?
        {
            let lock = PrimitiveId::of(&found.application, PrimitiveKind::Lock, &found.name).get();
            tokens.push(Token { lock, fence });
        }
    }
    Ok((tokens, None))
}

/// The lowest token with which the primitive of a view is held.
fn lowest_held(view: &View<'_>, kind: PrimitiveKind) -> Outcome<Option<u64>> {
    if kind == PrimitiveKind::Election {
        let term = GetRequest::default().execute(view)?.term;
        return Ok(term.filter(|term| !term.leader.is_empty()).map(|term| term.id));
    }
    let first = view.store.keys(Table::Data, keys::data_range(view.primitive, Record::Holder, b"")).next();
    Ok(first.and_then(|key| keys::subkey_number(keys::subkey(&key))))
}
