//! Tests of the indexed map.

use synod_proto::indexed_map::v1::*;
use synod_proto::primitive::v1::Delete;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::Machine;

struct IndexedMap {
    machine: Machine,
    id: PrimitiveId,
}

impl IndexedMap {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::IndexedMap, "m");
        Self { machine, id }
    }

    fn append(&mut self, key: &str, ttl_ms: Option<u64>) -> Result<u64, ErrorCode> {
        let request = AppendRequest { key: key.into(), value: "1".into(), ttl_ms, ..Default::default() };
        let done: AppendResponse = self.machine.apply(self.id, Operation::IndexedMapAppend(request))?;
        Ok(done.index)
    }

    fn update(&mut self, key: &str, index: u64, expected_version: u64) -> Result<UpdateResponse, ErrorCode> {
        let request = UpdateRequest {
            key: key.into(),
            index,
            value: "2".into(),
            expected_version,
            ..Default::default()
        };
        self.machine.apply(self.id, Operation::IndexedMapUpdate(request))
    }

    fn remove(&mut self, key: &str, index: u64) -> Result<Entry, ErrorCode> {
        let request = RemoveRequest { key: key.into(), index, ..Default::default() };
        let done: RemoveResponse = self.machine.apply(self.id, Operation::IndexedMapRemove(request))?;
        Ok(done.removed.unwrap())
    }

    fn list(&mut self, after: u64, backward: bool, limit: u32) -> Vec<u64> {
        let request = ListRequest { after, backward, limit, ..Default::default() };
        let found: ListResponse = self.machine.query(self.id, Query::IndexedMapList(request)).unwrap();
        found.entries.into_iter().map(|entry| entry.index).collect()
    }
}

/// The example of the Atomix clients' own tests.
#[test]
fn neighbors_are_found_also_from_removed_entries() {
    let mut map = IndexedMap::new();
    for index in 1..=3 {
        assert_eq!(map.append("foo", None), Ok(index));
        if index < 3 {
            assert_eq!(map.remove("foo", 0).unwrap().index, index);
        }
    }
    assert_eq!(map.append("bar", None), Ok(4));
    assert_eq!(map.append("bar", None), Err(ErrorCode::AlreadyExists));
    let (first, last, previous, next) =
        (map.list(0, false, 1), map.list(0, true, 1), map.list(4, true, 1), map.list(2, false, 1));
    assert_eq!([first, last, previous, next], [[3], [4], [3], [3]]);
    assert_eq!((map.list(0, false, 0), map.list(0, true, 0)), (vec![3, 4], vec![4, 3]));
    assert_eq!(map.list(4, false, 1), []);
}

#[test]
fn list_returns_only_indexes_before_its_end_in_both_directions() {
    let mut map = IndexedMap::new();
    for key in ["a", "b", "c", "d"] {
        map.append(key, None).unwrap();
    }
    for (backward, expected) in [(false, [1, 2]), (true, [2, 1])] {
        let request = ListRequest { backward, end: Some(3), ..Default::default() };
        let found: ListResponse = map.machine.query(map.id, Query::IndexedMapList(request)).unwrap();
        let indexes: Vec<_> = found.entries.iter().map(|entry| entry.index).collect();
        assert_eq!((indexes, found.more), (expected.to_vec(), false));
    }
}

#[test]
fn index_is_not_used_again_after_a_clear() {
    let mut map = IndexedMap::new();
    map.append("a", Some(1_000)).unwrap();
    map.append("b", None).unwrap();
    let cleared: ClearResponse =
        map.machine.apply(map.id, Operation::IndexedMapClear(Default::default())).unwrap();
    assert_eq!((cleared.removed, map.machine.advance_ms(1_000)), (2, 0));
    assert_eq!(map.append("a", None), Ok(3));
    map.machine.apply::<()>(map.id, Operation::Delete(Delete {})).unwrap();
    assert!(map.machine.is_empty());
}

#[test]
fn entry_is_changed_by_key_or_index_if_it_has_the_expected_version() {
    let mut map = IndexedMap::new();
    let index = map.append("a", None).unwrap();
    map.append("b", None).unwrap();
    let first = map.update("a", 0, 0).unwrap();
    assert_eq!(first.previous.unwrap().value, "1");
    assert_eq!(map.update("", index, first.version + 1), Err(ErrorCode::Conflict));
    assert!(map.update("a", index, first.version).unwrap().version > first.version);
    assert_eq!(map.update("a", index + 1, 0), Err(ErrorCode::Invalid));
    assert_eq!(map.update("", 0, 0), Err(ErrorCode::Invalid));
    assert_eq!(map.update("x", 0, 0), Err(ErrorCode::NotFound));
    assert_eq!(map.remove("", 9), Err(ErrorCode::NotFound));
}

#[test]
fn every_write_replaces_the_ttl() {
    let mut map = IndexedMap::new();
    map.append("a", Some(100)).unwrap();
    map.append("b", Some(50)).unwrap();
    assert_eq!(map.machine.advance_ms(49), 0);
    map.update("b", 0, 0).unwrap();
    map.machine.advance_ms(50);
    assert_eq!(map.list(0, false, 0), [1, 2]);
    map.machine.advance_ms(1);
    assert_eq!(map.list(0, false, 0), [2]);
}
