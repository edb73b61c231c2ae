//! Tests of the hash: compares it with a map of maps whose entries expire.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::hash::v1::*;
use synod_proto::primitive::v1::Delete;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::Machine;

struct Hash {
    machine: Machine,
    id: PrimitiveId,
}

fn field(name: &str, value: &str) -> Field {
    Field { name: name.into(), value: value.to_owned().into(), version: 0 }
}

impl Hash {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::Hash, "h");
        Self { machine, id }
    }

    fn set(&mut self, request: SetRequest) -> Result<SetResponse, ErrorCode> {
        self.machine.apply(self.id, Operation::HashSet(SetRequest { key: "k".into(), ..request }))
    }

    fn remove(&mut self, names: &[&str], expected_version: u64) -> Result<u64, ErrorCode> {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        let request = RemoveRequest { primitive: None, key: "k".into(), names, expected_version };
        self.machine.apply(self.id, Operation::HashRemove(request)).map(|done: RemoveResponse| done.removed)
    }

    fn increment(&mut self, delta: i64) -> Result<i64, ErrorCode> {
        let request = IncrementRequest { key: "k".into(), name: "n".into(), delta, ..Default::default() };
        self.machine
            .apply(self.id, Operation::HashIncrement(request))
            .map(|done: IncrementResponse| done.value)
    }

    fn expire(&mut self, ttl_ms: Option<u64>) -> Result<ExpireResponse, ErrorCode> {
        let request = ExpireRequest { key: "k".into(), ttl_ms, ..Default::default() };
        self.machine.apply(self.id, Operation::HashExpire(request))
    }

    fn fields(&mut self) -> Vec<(String, Bytes)> {
        let request = FieldsRequest { key: "k".into(), ..Default::default() };
        let found: FieldsResponse = self.machine.query(self.id, Query::HashFields(request)).unwrap();
        assert_eq!(found.total, found.fields.len() as u64);
        found.fields.into_iter().map(|field| (field.name, field.value)).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn fields_expire_on_their_own(
        steps in prop::collection::vec((0u8..4, 0u8..30, prop::option::of(1u64..50)), 1..150),
    ) {
        let (mut hash, mut model) = (Hash::new(), BTreeMap::<String, (Bytes, Option<u64>)>::new());
        for (number, (kind, name, ttl_ms)) in steps.into_iter().enumerate() {
            let name = format!("{name:0100}");
            match kind {
                0 => {
                    hash.machine.advance_ms(ttl_ms.unwrap_or(0));
                    let now = hash.machine.now.get();
                    model.retain(|_, (_, deadline)| deadline.is_none_or(|deadline| deadline > now));
                }
                1 => {
                    let request =
                        RemoveRequest { key: "k".into(), names: vec![name.clone()], ..Default::default() };
                    let done: RemoveResponse =
                        hash.machine.apply(hash.id, Operation::HashRemove(request)).unwrap();
                    prop_assert_eq!(done.removed, u64::from(model.remove(&name).is_some()));
                }
                _ => {
                    let fields = vec![field(&name, &number.to_string())];
                    hash.set(SetRequest { fields, ttl_ms, ..Default::default() }).unwrap();
                    let deadline = ttl_ms.map(|ttl_ms| hash.machine.now.get() + ttl_ms);
                    model.insert(name, (number.to_string().into(), deadline));
                }
            }
            let expected = model.iter().map(|(name, (value, _))| (name.clone(), value.clone()));
            prop_assert!(hash.fields().into_iter().eq(expected));
        }
        hash.machine.apply::<()>(hash.id, Operation::Delete(Delete {})).unwrap();
        hash.machine.advance_ms(0);
        prop_assert!(hash.machine.is_empty(), "nothing is left behind");
    }
}

#[test]
fn conditions_are_checked_for_all_fields_before_any_is_set() {
    let mut hash = Hash::new();
    let first = hash.set(SetRequest { fields: vec![field("a", "1")], ..Default::default() }).unwrap();
    let both = || vec![field("b", "2"), field("a", "2")];
    let absent = SetRequest { fields: both(), if_absent: true, ..Default::default() };
    assert_eq!(hash.set(absent), Err(ErrorCode::AlreadyExists));
    let versioned = |fields, expected_version| SetRequest { fields, expected_version, ..Default::default() };
    assert_eq!(hash.set(versioned(both(), first.version)), Err(ErrorCode::Invalid));
    assert_eq!(hash.set(versioned(vec![field("a", "3")], first.version + 1)), Err(ErrorCode::Conflict));
    assert_eq!(hash.set(versioned(vec![field("x", "3")], first.version)), Err(ErrorCode::Conflict));
    assert_eq!(
        hash.machine.last_error(),
        format!("expected version {}, but the field does not exist", first.version)
    );
    assert_eq!(hash.fields(), [("a".to_owned(), Bytes::from("1"))]);
    assert_eq!(hash.set(versioned(vec![field("a", "3")], first.version)).unwrap().added, 0);
    let names = vec!["x".to_owned(), "a".to_owned()];
    let request = GetRequest { key: "k".into(), names, ..Default::default() };
    let found: GetResponse = hash.machine.query(hash.id, Query::HashGet(request)).unwrap();
    assert_eq!(found.fields.len(), 1);
}

#[test]
fn remove_with_a_version_succeeds_only_if_the_field_has_it() {
    let mut hash = Hash::new();
    let both = vec![field("a", "1"), field("b", "1")];
    let old = hash.set(SetRequest { fields: both, ..Default::default() }).unwrap().version;
    let new = hash.set(SetRequest { fields: vec![field("a", "2")], ..Default::default() }).unwrap().version;
    assert_eq!(hash.remove(&["a"], old), Err(ErrorCode::Conflict));
    assert_eq!(hash.machine.last_error(), format!("expected version {old}, but found version {new}"));
    assert_eq!(hash.remove(&["b", "a"], old), Err(ErrorCode::Invalid));
    assert_eq!(hash.remove(&[], old), Err(ErrorCode::Invalid));
    assert_eq!(hash.remove(&["b"], old), Ok(1), "a write of another field keeps the version");
    assert_eq!(hash.remove(&["b"], old), Err(ErrorCode::Conflict));
    assert_eq!(hash.fields(), [("a".to_owned(), Bytes::from("2"))]);
}

#[test]
fn increment_rejects_an_overflow() {
    for (limit, beyond) in [(i64::MAX, 1), (i64::MIN, -1)] {
        let mut hash = Hash::new();
        assert_eq!(hash.increment(limit), Ok(limit));
        assert_eq!(hash.increment(beyond), Err(ErrorCode::Invalid));
        assert_eq!(hash.increment(0), Ok(limit));
    }
}

#[test]
fn increment_keeps_the_ttl_of_the_field() {
    let mut hash = Hash::new();
    hash.set(SetRequest { fields: vec![field("n", "5")], ttl_ms: Some(100), ..Default::default() }).unwrap();
    hash.machine.advance_ms(60);
    assert_eq!(hash.increment(-7), Ok(-2));
    assert_eq!(hash.machine.advance_ms(39), 0);
    assert_eq!(hash.machine.advance_ms(1), 1);
    assert_eq!(hash.increment(1), Ok(1));
    hash.set(SetRequest { fields: vec![field("n", "x")], ..Default::default() }).unwrap();
    assert_eq!(hash.increment(1), Err(ErrorCode::Invalid));
}

#[test]
fn ttl_of_a_key_removes_all_fields_and_ends_with_the_key() {
    let mut hash = Hash::new();
    assert_eq!(hash.expire(Some(10)), Err(ErrorCode::NotFound));
    hash.set(SetRequest { fields: vec![field("a", "1"), field("b", "1")], ..Default::default() }).unwrap();
    hash.expire(Some(100)).unwrap();
    hash.expire(None).unwrap();
    assert_eq!(hash.machine.advance_ms(200), 0);
    hash.expire(Some(100)).unwrap();
    hash.machine.take_events();
    assert_eq!(hash.machine.advance_ms(100), 1);
    assert_eq!((hash.fields().len(), hash.machine.take_events().len()), (0, 1));
    hash.set(SetRequest { fields: vec![field("a", "1")], ..Default::default() }).unwrap();
    assert_eq!(hash.machine.advance_ms(1_000), 0, "a new key has no TTL");
    let set =
        |name, key_ttl_ms| SetRequest { fields: vec![field(name, "1")], key_ttl_ms, ..Default::default() };
    hash.set(set("b", Some(100))).unwrap();
    hash.set(set("c", None)).unwrap();
    assert_eq!(hash.machine.advance_ms(99), 0);
    assert_eq!(hash.machine.advance_ms(1), 1, "a write without a TTL of the key keeps it");
    assert_eq!(hash.fields().len(), 0);
}
