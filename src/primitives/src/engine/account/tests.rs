//! Applications at their limit.

use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_proto::map::v1::{PutRequest, RemoveRequest};
use synod_proto::queue::v1::PushRequest;
use synod_proto::value::v1::SetRequest;
use synod_types::{Error, PrimitiveKind, SessionId};

use super::*;
use crate::engine::registry::sizes::stored_sizes;
use crate::testing::Machine;

fn limited(bytes: u64) -> Machine {
    let mut machine = Machine::new();
    machine.session = SessionId(7);
    machine.meter.set_application_limit(bytes);
    machine
}

/// Unlike the methods of the machine, this lets a rejected command continue a count.
fn run(machine: &mut Machine, application: &str, name: &str, operation: Operation) -> Result<(), Error> {
    let kind = operation.kind().unwrap_or(PrimitiveKind::Value);
    let create =
        Create { application: application.into(), kind: kind.number(), name: name.into(), options: None };
    let primitive = PrimitiveId::of(application, kind, name).get();
    let command =
        Command { primitive, first_use: Some(create), operation: Some(operation), ..Default::default() };
    machine.index = machine.index.next();
    let environment = machine.environment();
    crate::apply(&mut machine.store, environment, command, &mut Vec::new()).unwrap().map(drop)
}

fn put(key: usize) -> Operation {
    Operation::MapPut(PutRequest { key: key.to_string(), value: vec![0; 1_000].into(), ..Default::default() })
}

fn set(ttl_ms: Option<u64>) -> Operation {
    Operation::ValueSet(SetRequest { value: vec![0; 100].into(), ttl_ms, ..Default::default() })
}

fn stored(machine: &Machine, application: &str) -> u64 {
    let sizes = stored_sizes(&machine.store, machine.environment());
    sizes.filter(|(it, _)| it.application == application).map(|(_, bytes)| bytes).sum()
}

fn accounts(machine: &Machine) -> usize {
    machine.store.keys(Table::Registry, KeyRange::prefix(keys::registry_account(""))).count()
}

#[test]
fn full_application_can_overwrite_delete_and_lock_and_stops_no_other() {
    let mut machine = limited(100_000);
    let error = (0..200).find_map(|key| run(&mut machine, "blog", "pages", put(key)).err()).unwrap();
    assert_eq!(error.reason(), Some(Reason::ApplicationFull));
    for part in ["\"blog\"", "limit of 100000", "spec.limits.applicationBytes"] {
        assert!(error.message().contains(part), "{error}");
    }
    assert!((98_800..=100_000).contains(&stored(&machine, "blog")));
    run(&mut machine, "blog2", "pages", put(0)).unwrap();
    run(&mut machine, "blog", "pages", put(0)).unwrap();
    let acquire = AcquireRequest { request_id: "a".into(), mode: Mode::Write.into(), ..Default::default() };
    let lock = |number: &usize| {
        run(&mut machine, "blog", &number.to_string(), Operation::LockAcquire(acquire.clone())).is_ok()
    };
    assert!((5..20).contains(&(0..100).take_while(lock).count()));
    assert!(stored(&machine, "blog") <= 106_250);
    machine.end_session(SessionId(7));
    machine.advance_ms(10);
    let remove = Operation::MapRemove(RemoveRequest { key: "1".into(), ..Default::default() });
    run(&mut machine, "blog", "pages", remove).unwrap();
    run(&mut machine, "blog", "pages", put(500)).unwrap();
}

#[test]
fn limit_below_the_size_deletes_nothing_and_counts_messages_on_disk() {
    let mut machine = limited(0);
    let push =
        || Operation::QueuePush(PushRequest { values: vec![vec![0; 50_000].into()], ..Default::default() });
    run(&mut machine, "blog", "mail", push()).unwrap();
    run(&mut machine, "blog", "pages", put(0)).unwrap();
    let before = machine.hash();
    machine.meter.set_application_limit(10_000);
    for (name, operation) in [("mail", push()), ("pages", put(1)), ("new", set(None))] {
        assert_eq!(
            run(&mut machine, "blog", name, operation).unwrap_err().reason(),
            Some(Reason::ApplicationFull)
        );
    }
    assert_eq!(machine.hash(), before);
    run(&mut machine, "blog", "pages", Operation::MapClear(Default::default())).unwrap();
}

#[test]
fn many_primitives_are_counted_in_steps_also_after_they_expire() {
    const LIMIT: u64 = 600_000;
    let mut machine = limited(LIMIT);
    let add = |machine: &mut Machine, number: u64| {
        machine.advance_ms(1);
        let start = machine.meter.total();
        let result = run(
            machine,
            "blog",
            &(number * 7_919 % 10_000).to_string(),
            set(number.is_multiple_of(2).then_some(60_000)),
        );
        assert!(machine.meter.since(start) < 2 * STEP_WORK);
        result.is_ok()
    };
    let added = (0..2_000).filter(|number| add(&mut machine, *number)).count();
    assert!((1_000..2_000).contains(&added), "{added}");
    assert!((LIMIT - 1_000..=LIMIT).contains(&stored(&machine, "blog")), "{}", stored(&machine, "blog"));
    assert_eq!(accounts(&machine), 1);
    machine.advance_ms(61_000);
    assert!((2_000..2_020).any(|number| add(&mut machine, number)));
    set_application_limit(&mut machine.store, 0).unwrap();
    assert_eq!(accounts(&machine), 0);
}

#[test]
fn account_ends_with_the_last_primitive() {
    for ttl_ms in [None, Some(1_000)] {
        let mut machine = limited(1 << 20);
        (0..50).for_each(|name| run(&mut machine, "blog", &name.to_string(), set(ttl_ms)).unwrap());
        assert_eq!(accounts(&machine), 1);
        match ttl_ms {
            Some(_) => drop(machine.advance_ms(2_000)),
            None => (0..50).for_each(|name| {
                run(&mut machine, "blog", &name.to_string(), Operation::Delete(Default::default())).unwrap();
            }),
        }
        assert!(machine.is_empty());
    }
}
