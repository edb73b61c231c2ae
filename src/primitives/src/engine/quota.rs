//! The limit on the size of a partition's state.
//!
//! A command that can add data is rejected if the state would exceed the limit. All others continue, so a full partition
//! can still be read and emptied, locks can be released, and sessions can be kept alive.

use synod_proto::primitive::v1::command::Operation;
use synod_storage::state::StateRead;
use synod_types::{Error, ErrorCode, Limits, REDUCE_STATE};

use crate::engine::state_machine::state_machine;

/// Rejects a command of `command_bytes` that can add data, if the state has no space for it.
///
/// # Errors
/// [`ErrorCode::ResourceExhausted`]. The message names the limit.
pub(crate) fn check(
    store: &dyn StateRead,
    limits: &Limits,
    operation: &Operation,
    command_bytes: impl FnOnce() -> usize,
) -> Result<(), Error> {
    if adds_data(operation) { check_space(store, limits, command_bytes) } else { Ok(()) }
}

/// Rejects data of `added_bytes` if the state has no space for it.
///
/// # Errors
/// As [`check`].
pub(crate) fn check_space(
    store: &dyn StateRead,
    limits: &Limits,
    added_bytes: impl FnOnce() -> usize,
) -> Result<(), Error> {
    let (bytes, max) = (store.bytes(), limits.state_bytes);
    if bytes.saturating_add(limits.request_bytes) <= max {
        return Ok(());
    }
    let request_bytes = added_bytes() as u64;
    if bytes.saturating_add(request_bytes) <= max {
        return Ok(());
    }
    let message = format!(
        "the partition is full: its state has {bytes} bytes, and a request of {request_bytes} bytes exceeds the limit of \
         {max}: {REDUCE_STATE}"
    );
    Err(Error::new(ErrorCode::ResourceExhausted, message))
}

/// Rejects a chunk of `added_bytes` if the objects of the partition have no space for it.
///
/// # Errors
/// As [`check`].
pub(crate) fn check_disk_space(
    store: &dyn StateRead,
    limits: &Limits,
    added_bytes: usize,
) -> Result<(), Error> {
    let (bytes, max) = (store.disk_bytes(), limits.object_bytes);
    if bytes.saturating_add(added_bytes as u64) <= max {
        return Ok(());
    }
    let message = format!(
        "the objects of the partition have {bytes} bytes, and {added_bytes} more exceed the limit of {max}: delete objects and \
         wait 5 minutes, or raise spec.limits.objectBytes"
    );
    Err(Error::new(ErrorCode::ResourceExhausted, message))
}

/// Whether a command can add more than a few bytes to the state.
fn adds_data(operation: &Operation) -> bool {
    match (operation, operation.kind()) {
        (Operation::Create(_), _) => true,
        (_, Some(kind)) => state_machine(kind).adds_data(operation),
        (_, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_proto::counter::v1::{IncrementRequest, IncrementResponse};
    use synod_proto::lock::v1::{AcquireRequest, AcquireResponse, Mode, ReleaseRequest, ReleaseResponse};
    use synod_proto::map::v1::{
        ClearRequest, ClearResponse, PutRequest, PutResponse, RemoveRequest, RemoveResponse,
    };
    use synod_proto::multimap::v1::ReplaceRequest;
    use synod_proto::primitive::v1::{Delete, DeleteResponse};
    use synod_types::{PrimitiveId, PrimitiveKind, SessionId};

    use super::*;
    use crate::testing::Machine;

    fn put(
        machine: &mut Machine,
        map: PrimitiveId,
        key: usize,
        bytes: usize,
    ) -> Result<PutResponse, ErrorCode> {
        let value = Bytes::from(vec![0; bytes]);
        let request = PutRequest { key: key.to_string(), value, ..Default::default() };
        machine.apply(map, Operation::MapPut(request))
    }

    /// A machine whose state has reached its limit, with a map of many entries.
    fn full() -> (Machine, PrimitiveId) {
        let mut machine = Machine::new();
        machine.limits.state_bytes = 100_000;
        let map = machine.create(PrimitiveKind::Map, "m");
        let stored = (0..).take_while(|key| put(&mut machine, map, *key, 1_000).is_ok()).count();
        assert!((80..100).contains(&stored), "{stored} entries");
        assert!(machine.last_error().ends_with(REDUCE_STATE), "{}", machine.last_error());
        (machine, map)
    }

    #[test]
    fn full_partition_rejects_only_data_that_does_not_fit() {
        let (mut machine, map) = full();
        assert_eq!(put(&mut machine, map, 0, 5_000), Err(ErrorCode::ResourceExhausted));
        assert!(machine.store.bytes() <= 100_000);
        let request = RemoveRequest { key: "0".into(), ..Default::default() };
        let _: RemoveResponse = machine.apply(map, Operation::MapRemove(request)).unwrap();
        put(&mut machine, map, 0, 900).unwrap();
    }

    #[test]
    fn full_partition_can_be_emptied_and_releases_locks() {
        let mut machine = Machine::new();
        let hits = machine.create(PrimitiveKind::Counter, "hits");
        let lock = machine.create(PrimitiveKind::Lock, "l");
        let acquire = |id: &str| {
            let mode = Mode::Write.into();
            Operation::LockAcquire(AcquireRequest { request_id: id.into(), mode, ..Default::default() })
        };
        machine.session = SessionId(7);
        let _: AcquireResponse = machine.apply(lock, acquire("a")).unwrap();
        let map = machine.create(PrimitiveKind::Map, "m");
        put(&mut machine, map, 0, 1_000).unwrap();
        let lost = machine.create_on_first_use(PrimitiveKind::Lock, "lost");
        machine.limits.state_bytes = 1;

        let acquired: Result<AcquireResponse, _> = machine.apply(lock, acquire("b"));
        assert_eq!(acquired.map(drop), Err(ErrorCode::ResourceExhausted));
        let release = ReleaseRequest { request_id: "a".into(), ..Default::default() };
        let _: ReleaseResponse = machine.apply(lock, Operation::LockRelease(release.clone())).unwrap();
        // This lock has disappeared, because it is not in use.
        let released: ReleaseResponse = machine.apply(lost, Operation::LockRelease(release)).unwrap();
        assert!(!released.was_held);
        let increment = IncrementRequest { delta: 1, ..Default::default() };
        let _: IncrementResponse = machine.apply(hits, Operation::CounterIncrement(increment)).unwrap();
        let cleared = machine.apply(map, Operation::MapClear(ClearRequest::default()));
        assert_eq!(cleared, Ok(ClearResponse { removed: 1 }));
        for primitive in [hits, lock, map] {
            let deleted = machine.apply(primitive, Operation::Delete(Delete {}));
            assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
        }
    }

    #[test]
    fn bug_full_partition_removes_a_key_of_a_multimap() {
        let mut machine = Machine::new();
        let multimap = machine.create(PrimitiveKind::MultiMap, "m");
        let replace = |values| {
            Operation::MultimapReplace(ReplaceRequest { key: "k".into(), values, ..Default::default() })
        };
        machine.apply::<()>(multimap, replace(vec!["a".into()])).unwrap();
        machine.limits.state_bytes = 1;
        assert_eq!(
            machine.apply::<()>(multimap, replace(vec!["b".into()])),
            Err(ErrorCode::ResourceExhausted)
        );
        assert_eq!(machine.apply::<()>(multimap, replace(Vec::new())), Ok(()));
    }
}
