//! The counter: a 64-bit signed integer. Its name determines the partition that stores it.
//!
//! A counter that was never set is 0. An overflow fails, unless the request asks to wrap around, as Atomix clients expect.
//!
//! Record `Item`: format(1) value(8, little-endian).

mod decrement;
mod get;
mod increment;
mod set;
mod undo;
mod update;

use bytes::Bytes;
use synod_proto::counter::v1::Event;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::event;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::PastFeature;

use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::expiry;
use crate::features::options::SharedOptions;
use crate::records::keys::{Record, Timer};

const FORMAT: u8 = 1;

fn decode(record: Option<&[u8]>) -> Outcome<i64> {
    match record.map(<[u8]>::split_first) {
        None => Ok(0),
        Some(Some((&FORMAT, value))) => {
            value.try_into().map(i64::from_le_bytes).map_err(|_| Failure::unreadable("counter"))
        }
        Some(_) => Err(Failure::unreadable("counter")),
    }
}

fn read(view: &View<'_>) -> Outcome<i64> {
    decode(view.get(Record::Item, b"")?.as_deref())
}

/// Sets the counter, and emits an event if the value changed.
fn write(context: &mut Context<'_>, previous: i64, value: i64) -> Outcome<()> {
    if value == previous {
        return Ok(());
    }
    if previous == 0
        && let Some(ttl_ms) = SharedOptions::read(context)?.default_ttl_ms
        && !expiry::expires(&context.view())?
    {
        expiry::arm(context, ttl_ms)?;
    }
    let mut record = [FORMAT; 9];
    let (_, rest) = record.split_at_mut(1);
    rest.copy_from_slice(&value.to_le_bytes());
    context.put(Record::Item, b"", &record)?;
    context.emit("", event::Event::Counter(Event { value, previous }));
    Ok(())
}

/// The state machine.
pub(crate) struct Counter;

impl StateMachine for Counter {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::CounterSet(request) => encode(request.apply(context)),
            Command::CounterUpdate(request) => encode(request.apply(context)),
            Command::CounterIncrement(request) => encode(request.apply(context)),
            Command::CounterDecrement(request) => encode(request.apply(context)),
            Command::CounterExpire(request) => encode(expiry::expire(context, self, &request)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, _: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        SharedOptions::check(options)
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::CounterGet(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    /// A counter is one number. The first use, which creates it, is checked separately.
    fn adds_data(&self, _: &Command) -> bool {
        false
    }

    /// A counter stores only one number, so its commands do not accumulate data.
    fn ends_something(&self, _: &Command) -> bool {
        true
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.environment.replays_before(PastFeature::ExpiredCountersEnd)
            || view.get(Record::Item, b"")?.is_some()
            || expiry::expires(view)?)
    }

    /// A new counter that is set to 0 stores nothing, but programs can require that it exists.
    fn can_end_use(&self, command: &Command) -> bool {
        matches!(command, Command::CounterExpire(_))
    }

    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        expiry::timer_fired(context, self, timer)
    }

    /// Watchers see a change to 0.
    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        let previous = read(&context.view())?;
        write(context, previous, 0)?;
        expiry::disarm(context)?;
        Ok(context.delete(Record::Item, b"")?)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_proto::counter::v1 as wire;
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::primitive::v1::{Delete, DeleteResponse, event};
    use synod_types::PrimitiveKind;

    use crate::testing::Machine;

    #[test]
    fn delete_emits_a_change_to_0_and_leaves_no_state() {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::Counter, "c");
        let request = wire::IncrementRequest { delta: 5, ..Default::default() };
        let _: wire::IncrementResponse = machine.apply(id, Operation::CounterIncrement(request)).unwrap();
        machine.take_events();
        let deleted = machine.apply(id, Operation::Delete(Delete {}));
        assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
        assert_eq!(machine.take_events(), [event::Event::Counter(wire::Event { value: 0, previous: 5 })]);
        assert!(machine.is_empty());
    }

    #[test]
    fn overflow_fails_and_keeps_the_value_from_level_6_on() {
        let add = |delta| Operation::CounterIncrement(wire::IncrementRequest { delta, ..Default::default() });
        let subtract =
            |delta| Operation::CounterDecrement(wire::DecrementRequest { delta, ..Default::default() });
        for (start, operation, wrapped) in [
            (i64::MAX, add(1), i64::MIN),
            (i64::MIN, add(-1), i64::MAX),
            (i64::MIN, subtract(1), i64::MAX),
            (1, subtract(i64::MIN), i64::MIN + 1),
        ] {
            let mut machine = Machine::new();
            let id = machine.create(PrimitiveKind::Counter, "c");
            assert_eq!(machine.apply(id, add(start)), Ok(start));
            let hash = machine.hash();
            assert_eq!(machine.apply::<i64>(id, operation.clone()), Err(synod_types::ErrorCode::Invalid));
            assert_eq!(machine.hash(), hash);
            machine.level = synod_types::FeatureLevel(5);
            assert_eq!(machine.apply(id, operation), Ok(wrapped));
        }
    }

    proptest! {
        /// Increments and decrements add up modulo 2^64, and every step emits an event.
        #[test]
        fn increment_and_decrement_wrap_around_on_request(deltas: Vec<(bool, i64)>) {
            let mut machine = Machine::new();
            let id = machine.create(PrimitiveKind::Counter, "c");
            let mut expected = 0i64;
            let mut seen = 0i64;
            for (up, delta) in deltas {
                let value = if up {
                    expected = expected.wrapping_add(delta);
                    let request = wire::IncrementRequest { delta, wrap: true, ..Default::default() };
                    machine.apply::<wire::IncrementResponse>(id, Operation::CounterIncrement(request)).unwrap().value
                } else {
                    expected = expected.wrapping_sub(delta);
                    let request = wire::DecrementRequest { delta, wrap: true, ..Default::default() };
                    machine.apply::<wire::DecrementResponse>(id, Operation::CounterDecrement(request)).unwrap().value
                };
                prop_assert_eq!(value, expected);
                for event in machine.take_events() {
                    let event::Event::Counter(event) = event else {
                        panic!("a counter emits counter events");
                    };
                    prop_assert_eq!(event.previous, seen);
                    seen = event.value;
                }
                prop_assert_eq!(seen, expected);
            }
        }
    }
}
