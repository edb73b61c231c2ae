//! `delete`: removes a primitive from the registry after its contents were deleted. Writes only to `Registry`.

use synod_proto::primitive::v1::{DeleteResponse, Description};
use synod_storage::state::{StateStore, Table};
use synod_types::PrimitiveId;

use super::description_of;
use crate::engine::context::Outcome;
use crate::features::cache;
use crate::records::keys;

/// Removes a primitive from the registry. Succeeds if it does not exist.
pub(crate) fn delete(store: &mut dyn StateStore, primitive: PrimitiveId) -> Outcome<DeleteResponse> {
    let Some(description) = description_of(store, primitive)? else {
        return Ok(DeleteResponse { deleted: false });
    };
    cache::forget(store, primitive)?;
    remove(store, &description)?;
    Ok(DeleteResponse { deleted: true })
}

/// Removes a primitive that has no state as a cache.
pub(crate) fn remove(store: &mut dyn StateStore, description: &Description) -> Outcome<()> {
    store.delete(Table::Registry, &keys::registry_id(PrimitiveId(description.primitive)))?;
    store.delete(Table::Registry, &keys::registry_name(&description.application, &description.name))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use synod_proto::counter::v1::SetRequest;
    use synod_proto::primitive::v1::Delete;
    use synod_proto::primitive::v1::command::Operation;
    use synod_types::{ErrorCode, PrimitiveKind};

    use super::*;
    use crate::testing::Machine;

    #[test]
    fn delete_leaves_no_state_and_frees_the_name() {
        let mut machine = Machine::new();
        let empty = machine.hash();
        let hits = machine.create(PrimitiveKind::Counter, "hits");
        let _: synod_proto::counter::v1::SetResponse = machine
            .apply(hits, Operation::CounterSet(SetRequest { value: 5, ..SetRequest::default() }))
            .unwrap();
        assert_eq!(machine.apply(hits, Operation::Delete(Delete {})), Ok(DeleteResponse { deleted: true }));
        assert_eq!(machine.hash(), empty);
        assert_eq!(machine.apply(hits, Operation::Delete(Delete {})), Ok(DeleteResponse { deleted: false }));
        let deleted: Result<synod_proto::counter::v1::SetResponse, _> =
            machine.apply(hits, Operation::CounterSet(SetRequest::default()));
        assert_eq!(deleted, Err(ErrorCode::UnknownPrimitive));
        machine.create(PrimitiveKind::Map, "hits");
    }
}
