//! Tests of the value across commands, and the test client that the tests of its commands share.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{Delete, DeleteResponse as PrimitiveDeleted, event};
use synod_proto::value::v1 as wire;
use synod_proto::value::v1::event::{Created, Deleted, Event as EventKind, Updated};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::testing::Machine;

pub(super) fn versioned(value: &'static [u8], version: u64) -> wire::Versioned {
    wire::Versioned { value: Bytes::from_static(value), version }
}

/// A value in its own state machine.
pub(super) struct Value {
    pub(super) machine: Machine,
    id: PrimitiveId,
}

impl Value {
    pub(super) fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::Value, "v");
        Self { machine, id }
    }

    pub(super) fn set(
        &mut self,
        value: &'static [u8],
        ttl_ms: Option<u64>,
    ) -> Result<wire::SetResponse, ErrorCode> {
        let request = wire::SetRequest { value: value.into(), ttl_ms, ..Default::default() };
        self.machine.apply(self.id, Operation::ValueSet(request))
    }

    pub(super) fn insert(&mut self, value: &'static [u8]) -> Result<wire::InsertResponse, ErrorCode> {
        let request = wire::InsertRequest { value: value.into(), ..Default::default() };
        self.machine.apply(self.id, Operation::ValueInsert(request))
    }

    pub(super) fn update(
        &mut self,
        value: &'static [u8],
        expected_version: u64,
    ) -> Result<wire::UpdateResponse, ErrorCode> {
        let request = wire::UpdateRequest { value: value.into(), expected_version, ..Default::default() };
        self.machine.apply(self.id, Operation::ValueUpdate(request))
    }

    pub(super) fn delete(&mut self, expected_version: u64) -> Result<wire::DeleteResponse, ErrorCode> {
        let request = wire::DeleteRequest { expected_version, ..Default::default() };
        self.machine.apply(self.id, Operation::ValueDelete(request))
    }

    pub(super) fn get(&mut self) -> Result<(Vec<u8>, u64), ErrorCode> {
        let found: wire::GetResponse =
            self.machine.query(self.id, QueryOperation::ValueGet(wire::GetRequest::default()))?;
        Ok((found.value.to_vec(), found.version))
    }

    fn events(&mut self) -> Vec<EventKind> {
        let events = self.machine.take_events().into_iter();
        events
            .map(|event| match event {
                event::Event::Value(event) => event.event.unwrap(),
                other => panic!("a value emits value events, not {other:?}"),
            })
            .collect()
    }
}

#[test]
fn events_contain_the_new_and_the_previous_value() {
    let mut value = Value::new();
    let first = value.set(b"a", None).unwrap().version;
    let second = value.update(b"b", 0).unwrap().version;
    value.delete(0).unwrap();
    let expected = [
        EventKind::Created(Created { value: Some(versioned(b"a", first)) }),
        EventKind::Updated(Updated {
            value: Some(versioned(b"b", second)),
            previous: Some(versioned(b"a", first)),
        }),
        EventKind::Deleted(Deleted { value: Some(versioned(b"b", second)), expired: false }),
    ];
    assert_eq!(value.events(), expected);
}

#[test]
fn value_expires_exactly_at_its_ttl() {
    let mut value = Value::new();
    let version = value.set(b"a", Some(1_000)).unwrap().version;
    value.events();
    assert_eq!(value.machine.advance_ms(999), 0);
    assert_eq!(value.get(), Ok((b"a".to_vec(), version)));
    assert_eq!(value.machine.advance_ms(1), 1);
    assert_eq!(value.get(), Err(ErrorCode::NotFound));
    let expected = EventKind::Deleted(Deleted { value: Some(versioned(b"a", version)), expired: true });
    assert_eq!(value.events(), [expected]);
}

#[test]
fn write_replaces_the_ttl_or_clears_it() {
    let mut value = Value::new();
    value.set(b"a", Some(1_000)).unwrap();
    value.machine.advance_ms(900);
    value.set(b"b", Some(1_000)).unwrap();
    assert_eq!(value.machine.advance_ms(900), 0, "the first TTL was replaced");
    value.update(b"c", 0).unwrap();
    assert_eq!(value.machine.advance_ms(1_000_000), 0, "the second TTL was cleared");
    assert_eq!(value.get().unwrap().0, b"c");
}

#[test]
fn bug_delete_cancels_the_ttl() {
    let mut value = Value::new();
    value.set(b"a", Some(1_000)).unwrap();
    value.delete(0).unwrap();
    value.set(b"b", None).unwrap();
    assert_eq!(value.machine.advance_ms(5_000), 0);
    assert_eq!(value.get().unwrap().0, b"b");
}

#[test]
fn commands_reject_fields_out_of_bounds() {
    let mut value = Value::new();
    value.machine.limits.value_bytes = 3;
    value.set(b"abc", Some(1)).unwrap();
    assert_eq!(value.set(b"abcd", None), Err(ErrorCode::Invalid));
    assert_eq!(value.machine.last_error(), "the value has 4 bytes: use at most 3");
    assert_eq!(value.update(b"abcd", 0), Err(ErrorCode::Invalid));
    assert_eq!(value.insert(b"abcd"), Err(ErrorCode::Invalid));
    assert_eq!(value.set(b"a", Some(0)), Err(ErrorCode::Invalid));
    assert_eq!(value.set(b"a", Some(u64::MAX)), Err(ErrorCode::Invalid));
}

#[test]
fn delete_primitive_emits_an_event_and_leaves_no_state() {
    let mut value = Value::new();
    let version = value.set(b"a", Some(1_000)).unwrap().version;
    value.events();
    let deleted = value.machine.apply(value.id, Operation::Delete(Delete {}));
    assert_eq!(deleted, Ok(PrimitiveDeleted { deleted: true }));
    let expected = EventKind::Deleted(Deleted { value: Some(versioned(b"a", version)), expired: false });
    assert_eq!(value.events(), [expected]);
    assert!(value.machine.is_empty());
}
