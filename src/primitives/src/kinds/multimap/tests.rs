//! Tests of the multimap: compares it with a sorted map of sorted sets.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::multimap::v1::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Delete, KeysResponse, LenResponse, event};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::Machine;

struct MultiMap {
    machine: Machine,
    id: PrimitiveId,
}

fn strings(values: &[&str]) -> Vec<String> {
    values.iter().map(|value| (*value).to_owned()).collect()
}

impl MultiMap {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::MultiMap, "m");
        Self { machine, id }
    }

    fn add(&mut self, key: &str, values: Vec<String>) -> Result<u64, ErrorCode> {
        let request = AddRequest { key: key.into(), values, ..Default::default() };
        self.machine.apply(self.id, Operation::MultimapAdd(request)).map(|done: AddResponse| done.added)
    }

    fn remove(&mut self, key: &str, values: Vec<String>) -> u64 {
        let request = RemoveRequest { key: key.into(), values, ..Default::default() };
        let done: RemoveResponse = self.machine.apply(self.id, Operation::MultimapRemove(request)).unwrap();
        done.removed
    }

    fn replace(&mut self, key: &str, values: Vec<String>) -> u64 {
        let request = ReplaceRequest { key: key.into(), values, ..Default::default() };
        let done: ReplaceResponse = self.machine.apply(self.id, Operation::MultimapReplace(request)).unwrap();
        done.replaced
    }

    fn get(&mut self, key: &str, after: &str, limit: u32) -> GetResponse {
        let request = GetRequest { key: key.into(), after: after.into(), limit, ..Default::default() };
        self.machine.query(self.id, Query::MultimapGet(request)).unwrap()
    }

    fn keys(&mut self) -> Vec<String> {
        let keys: KeysResponse =
            self.machine.query(self.id, Query::MultimapKeys(Default::default())).unwrap();
        let len: LenResponse = self.machine.query(self.id, Query::MultimapLen(Default::default())).unwrap();
        assert_eq!(len.keys, keys.keys.len() as u64);
        keys.keys
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn multimap_matches_a_map_of_sets(
        steps in prop::collection::vec((0u8..5, 0u8..3, prop::collection::vec(0u8..40, 0..4)), 1..120),
    ) {
        let (mut map, mut model) = (MultiMap::new(), BTreeMap::<String, BTreeSet<String>>::new());
        for (kind, key, values) in steps {
            let key = format!("k{key}");
            // Long values, so that the elements of a key need several nodes.
            let values: Vec<_> = values.into_iter().map(|value| format!("{value:0200}")).collect();
            let known = model.entry(key.clone()).or_default();
            match kind {
                0 => {
                    let removed = values.iter().collect::<BTreeSet<_>>();
                    let removed = removed.into_iter().filter(|value| known.remove(*value)).count() as u64;
                    prop_assert_eq!(map.remove(&key, values), removed);
                }
                1 => {
                    prop_assert_eq!(map.replace(&key, values.clone()), known.len() as u64);
                    *known = values.into_iter().collect();
                }
                _ => {
                    let before = known.len();
                    known.extend(values.iter().cloned());
                    prop_assert_eq!(map.add(&key, values), Ok((known.len() - before) as u64));
                }
            }
            model.retain(|_, values| !values.is_empty());
            prop_assert!(map.keys().iter().eq(model.keys()));
            let found = map.get(&key, "", 0);
            prop_assert!(found.values.iter().eq(model.get(&key).into_iter().flatten()));
        }
        map.machine.apply::<()>(map.id, Operation::Delete(Delete {})).unwrap();
        map.machine.advance_ms(0);
        prop_assert!(map.machine.is_empty(), "nothing is left behind");
    }
}

#[test]
fn values_are_returned_in_pages_and_by_random_number() {
    let mut map = MultiMap::new();
    map.add("k", strings(&["c", "a", "b", "a"])).unwrap();
    let first = map.get("k", "", 2);
    assert_eq!((first.values, first.more, first.total), (strings(&["a", "b"]), true, 3));
    let last = map.get("k", "b", 2);
    assert_eq!((last.values, last.more), (strings(&["c"]), false));
    for (random, value) in [(0, "a"), (4, "b"), (u64::MAX, "a")] {
        let request = SampleRequest { key: "k".into(), random, ..Default::default() };
        let found: SampleResponse = map.machine.query(map.id, Query::MultimapSample(request)).unwrap();
        assert_eq!(found.value, value);
    }
    let request = SampleRequest { key: "x".into(), ..Default::default() };
    let missing: Result<SampleResponse, _> = map.machine.query(map.id, Query::MultimapSample(request));
    assert_eq!(missing, Err(ErrorCode::NotFound));
}

#[test]
fn clear_emits_one_event() {
    let mut map = MultiMap::new();
    map.add("a", strings(&["1"])).unwrap();
    map.add("b", strings(&["1"])).unwrap();
    map.machine.take_events();
    let cleared: ClearResponse =
        map.machine.apply(map.id, Operation::MultimapClear(Default::default())).unwrap();
    assert_eq!(cleared.removed, 2);
    let event = Some(event::Event::Multimap(Event {
        key: String::new(),
        event: Some(synod_proto::multimap::v1::event::Event::Cleared(Default::default())),
    }));
    assert_eq!(map.machine.take_events().into_iter().next(), event);
    assert_eq!(map.keys(), strings(&[]));
}

#[test]
fn requests_out_of_bounds_are_rejected() {
    let mut map = MultiMap::new();
    assert_eq!(map.add("", strings(&["a"])), Err(ErrorCode::Invalid));
    assert_eq!(map.add("k", strings(&[""])), Err(ErrorCode::Invalid));
    let many: Vec<_> = (0..129).map(|number| number.to_string()).collect();
    assert_eq!(map.add("k", many), Err(ErrorCode::Invalid));
    assert_eq!(map.machine.last_error(), "the request has 129 values: use at most 128");
}
