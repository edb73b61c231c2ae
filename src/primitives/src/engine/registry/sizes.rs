//! The stored bytes of primitives, by application.

use synod_proto::primitive::v1::Description;
use synod_storage::state::{KeyRange, StateRead, Table};
use synod_types::{PrimitiveId, PrimitiveKind};

use super::{description_of, entry_bytes};
use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::features::usage;
use crate::records::keys;

/// All primitives, each with the size of its data and its name. Those of an application follow each other. A fault ends the list.
pub fn stored_sizes<'a>(
    store: &'a dyn StateRead,
    environment: Environment<'a>,
) -> impl Iterator<Item = (Description, u64)> {
    sizes(store, environment, keys::registry_names()).map_while(Result::ok)
}

/// As [`stored_sizes`], for a range of [names](keys::registry_name).
pub(crate) fn sizes<'a>(
    store: &'a dyn StateRead,
    environment: Environment<'a>,
    names: KeyRange,
) -> impl Iterator<Item = Outcome<(Description, u64)>> {
    store.scan(Table::Registry, names).map(move |pair| {
        let unreadable = || Failure::unreadable("primitive name");
        let id = pair?.1.last_chunk().copied().map(u64::from_be_bytes);
        let primitive = PrimitiveId(id.ok_or_else(unreadable)?);
        let description = description_of(store, primitive)?.ok_or_else(unreadable)?;
        let kind = PrimitiveKind::from_number(description.kind).ok_or_else(unreadable)?;
        let bytes =
            usage::of(&View::new(store, environment, primitive), kind)?.bytes + entry_bytes(&description);
        Ok((description, bytes))
    })
}
