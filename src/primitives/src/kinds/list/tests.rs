//! Tests of the list: compares it with a vector.

use bytes::Bytes;
use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::list::v1::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_storage::state::StateRead as _;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::Machine;

struct List {
    machine: Machine,
    id: PrimitiveId,
}

impl List {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::List, "l");
        Self { machine, id }
    }

    fn insert(&mut self, request: InsertRequest) -> Result<InsertResponse, ErrorCode> {
        self.machine.apply(self.id, Operation::ListInsert(request))
    }

    fn append(&mut self, values: &[&'static str]) -> InsertResponse {
        let values = values.iter().map(|value| Bytes::from(*value)).collect();
        self.insert(InsertRequest { values, ..Default::default() }).unwrap()
    }

    fn remove(&mut self, position: u64, count: u64) -> Result<Vec<Bytes>, ErrorCode> {
        let request = RemoveRequest { position, count, ..Default::default() };
        let removed: RemoveResponse = self.machine.apply(self.id, Operation::ListRemove(request))?;
        Ok(removed.values)
    }

    fn get(&mut self, position: u64, limit: u32) -> GetResponse {
        let request = GetRequest { position, limit, ..Default::default() };
        self.machine.query(self.id, Query::ListGet(request)).unwrap()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn list_matches_a_vector(
        steps in prop::collection::vec((0u8..6, any::<prop::sample::Index>(), 0usize..6), 1..120),
    ) {
        let (mut list, mut model) = (List::new(), Vec::<Bytes>::new());
        for (number, (kind, at, count)) in steps.into_iter().enumerate() {
            let at = at.index(model.len() + 1);
            let position = at as u64;
            match kind {
                0 if at < model.len() => {
                    let end = model.len().min(at + count.max(1));
                    let expected: Vec<_> = model.drain(at..end).collect();
                    prop_assert_eq!(list.remove(position, count as u64), Ok(expected));
                }
                1 if at < model.len() => {
                    let value = Bytes::from(format!("{number:0500}"));
                    let request = SetRequest { position, value: value.clone(), ..Default::default() };
                    let set: SetResponse = list.machine.apply(list.id, Operation::ListSet(request)).unwrap();
                    prop_assert_eq!(set.previous, std::mem::replace(&mut model[at], value));
                }
                _ => {
                    let values = vec![Bytes::from(format!("{number:0200}")); count];
                    model.splice(at..at, values.iter().cloned());
                    let request = InsertRequest { position: Some(position), values, ..Default::default() };
                    prop_assert_eq!(list.insert(request).unwrap().len, model.len() as u64);
                }
            }
            let found = list.get(position, 3);
            prop_assert_eq!(found.len, model.len() as u64);
            prop_assert_eq!(&found.values[..], &model[at.min(model.len())..model.len().min(at + 3)]);
        }
        list.machine.apply::<ClearResponse>(list.id, Operation::ListClear(Default::default())).unwrap();
        list.machine.advance_ms(0);
        prop_assert!(list.machine.is_empty(), "an empty list disappears");
    }
}

#[test]
fn position_without_a_value_is_rejected() {
    let mut list = List::new();
    assert_eq!(list.remove(0, 1), Err(ErrorCode::Invalid));
    list.append(&["a", "b"]);
    assert_eq!(list.remove(2, 1), Err(ErrorCode::Invalid));
    assert_eq!(list.machine.last_error(), "there is no value at position 2: the list has 2 values");
    let request = InsertRequest { position: Some(3), values: vec!["x".into()], ..Default::default() };
    assert_eq!(list.insert(request), Err(ErrorCode::Invalid));
}

#[test]
fn write_with_an_outdated_version_is_rejected() {
    let mut list = List::new();
    let insert = |expected_version| InsertRequest {
        values: vec!["x".into()],
        expected_version: Some(expected_version),
        ..Default::default()
    };
    let first = list.insert(insert(0)).unwrap().version;
    assert_eq!(list.insert(insert(0)), Err(ErrorCode::Conflict));
    let second = list.insert(insert(first)).unwrap().version;
    assert!(second > first && list.get(0, 0).version == second);
    assert_eq!(list.insert(insert(first)), Err(ErrorCode::Conflict));
}

#[test]
fn timers_free_the_values_of_a_large_trim() {
    let mut list = List::new();
    for value in 0..4 {
        let values = vec![Bytes::from(vec![value; 1_500]); 100];
        list.insert(InsertRequest { values, ..Default::default() }).unwrap();
    }
    let trim = TrimRequest { start: 399, ..Default::default() };
    assert_eq!(list.machine.apply(list.id, Operation::ListTrim(trim)), Ok(TrimResponse { removed: 399 }));
    // The tree changes before the timers fire.
    list.append(&["last"]);
    assert!(list.machine.store.bytes() > 100_000);
    assert!(list.machine.advance_ms(0) > 1);
    assert!(list.machine.store.bytes() < 3_000);
    assert_eq!(list.remove(0, 2), Ok(vec![Bytes::from(vec![3; 1_500]), Bytes::from("last")]));
    assert!(list.machine.is_empty());
}
