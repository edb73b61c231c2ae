//! Registry of the primitives on this partition.
//!
//! A primitive's ID is a hash, and within an application a name belongs to one primitive type. Both are checked when a
//! primitive is created, so a collision is an error and two primitives never share their state.

mod create;
mod delete;
mod describe;
pub(crate) mod sizes;

pub(crate) use create::{Lifetime, check_name, create, make_temporary};
pub(crate) use delete::{delete, remove};
pub(crate) use describe::describe;

use prost::Message as _;
use synod_proto::primitive::v1::Description;
use synod_storage::state::{StateRead, Table, pair_bytes};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::engine::context::{Failure, Outcome};
use crate::features::cache;
use crate::records::keys;

const FORMAT: u8 = 1;

/// Whether a primitive exists, or the store cannot tell.
pub fn might_exist(store: &dyn StateRead, primitive: PrimitiveId) -> bool {
    !matches!(store.get(Table::Registry, &keys::registry_id(primitive)), Ok(None))
}

/// What every command must know about its primitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) kind: PrimitiveKind,
    /// Whether it has an eviction policy.
    pub(crate) is_cache: bool,
}

/// Finds a primitive.
pub(crate) fn find(store: &dyn StateRead, primitive: PrimitiveId) -> Outcome<Option<Found>> {
    let Some(record) = store.get(Table::Registry, &keys::registry_id(primitive))? else {
        return Ok(None);
    };
    let found = match record.first_chunk::<3>() {
        Some([FORMAT, kind, is_cache]) => {
            PrimitiveKind::from_number(u32::from(*kind)).map(|kind| Found { kind, is_cache: *is_cache == 1 })
        }
        _ => None,
    };
    found.map(Some).ok_or_else(|| Failure::unreadable("primitive description"))
}

/// The type of a primitive, if it exists.
pub(crate) fn kind_of(store: &dyn StateRead, primitive: PrimitiveId) -> Outcome<Option<PrimitiveKind>> {
    Ok(find(store, primitive)?.map(|found| found.kind))
}

/// Checks that a primitive has the type that a read requires, and exists if it must.
pub(crate) fn check(
    store: &dyn StateRead,
    primitive: PrimitiveId,
    kind: PrimitiveKind,
    must_exist: bool,
) -> Outcome<()> {
    if exists(store, primitive, kind)? || !must_exist { Ok(()) } else { Err(unknown(kind)) }
}

/// Where a read finds the records of the primitive that a client has named. A number that is no ID of this type gets 0, which
/// has no records. It could name the [contents](crate::records::contents) of another primitive, or the rest of a deleted one.
pub(crate) const fn records_of(primitive: PrimitiveId, kind: PrimitiveKind) -> PrimitiveId {
    if primitive.has_kind(kind) { primitive } else { PrimitiveId(0) }
}

/// Whether a primitive exists. Rejects an operation that requires another type.
pub(crate) fn exists(store: &dyn StateRead, primitive: PrimitiveId, kind: PrimitiveKind) -> Outcome<bool> {
    Ok(find_as(store, primitive, kind)?.is_some())
}

/// Finds a primitive. Rejects an operation that requires another type.
pub(crate) fn find_as(
    store: &dyn StateRead,
    primitive: PrimitiveId,
    kind: PrimitiveKind,
) -> Outcome<Option<Found>> {
    match find(store, primitive)? {
        Some(Found { kind: found, .. }) if found != kind => {
            Err(Failure::rejected(ErrorCode::Invalid, format!("{found} does not support {kind} operations")))
        }
        found => Ok(found),
    }
}

/// The rejection of an operation on a primitive that does not exist.
pub(crate) fn unknown(kind: PrimitiveKind) -> Failure {
    Failure::rejected(ErrorCode::UnknownPrimitive, format!("no such {kind} on this partition"))
}

/// The full description of a primitive, if it exists.
pub(crate) fn description_of(store: &dyn StateRead, primitive: PrimitiveId) -> Outcome<Option<Description>> {
    let record = store.get(Table::Registry, &keys::registry_id(primitive))?;
    record.map(|record| decode(&record)).transpose()
}

/// Whether a primitive exists until it is deleted. This is cheaper than its description.
pub(crate) fn is_permanent(store: &dyn StateRead, primitive: PrimitiveId) -> Outcome<bool> {
    /// One field of a [`Description`].
    #[derive(Clone, Copy, PartialEq, prost::Message)]
    struct Temporary {
        #[prost(bool, tag = "6")]
        temporary: bool,
    }
    let Some(record) = store.get(Table::Registry, &keys::registry_id(primitive))? else { return Ok(false) };
    let found = record.get(3..).and_then(|fields| Temporary::decode(fields).ok());
    Ok(!found.ok_or_else(|| Failure::unreadable("primitive description"))?.temporary)
}

/// The descriptions of all primitives, in the order of their IDs.
pub(crate) fn descriptions(store: &dyn StateRead) -> impl Iterator<Item = Outcome<Description>> {
    store.scan(Table::Registry, keys::registry_ids()).map(|pair| decode(&pair?.1))
}

/// The IDs of the primitives of one type.
pub(crate) fn ids_of(store: &dyn StateRead, kind: PrimitiveKind) -> impl Iterator<Item = PrimitiveId> {
    let range = keys::registry_ids().starting_at(keys::registry_id(PrimitiveId::first_of(kind)));
    let ids = store
        .keys(Table::Registry, range)
        .filter_map(|key| Some(PrimitiveId(u64::from_be_bytes(*key.last_chunk()?))));
    ids.take_while(move |id| id.has_kind(kind))
}

/// What the two records of a primitive count against the limit of the state.
fn entry_bytes(description: &Description) -> u64 {
    let by_id = keys::registry_id(PrimitiveId(description.primitive));
    let by_name = keys::registry_name(&description.application, &description.name);
    pair_bytes(Table::Registry, &by_id, &encode(description))
        + pair_bytes(Table::Registry, &by_name, &keys::tagged(FORMAT, description.primitive))
}

fn encode(description: &Description) -> Vec<u8> {
    let kind = u8::try_from(description.kind).unwrap_or(0);
    let mut record = Vec::with_capacity(3 + description.encoded_len());
    record.extend_from_slice(&[FORMAT, kind, u8::from(cache::is_cache(description.options.as_ref()))]);
    description.encode_raw(&mut record);
    record
}

fn decode(record: &[u8]) -> Outcome<Description> {
    match record.split_first_chunk::<3>() {
        Some(([FORMAT, ..], rest)) => {
            Description::decode(rest).map_err(|_| Failure::unreadable("primitive description"))
        }
        _ => Err(Failure::unreadable("primitive description")),
    }
}
