//! Counters: exactly-once execution and correct errors.

use synod_testkit::linearizability::Operation;
use synod_testkit::linearizability::models::Answer;
use synod_testkit::linearizability::models::counter::{Action, CounterModel, Input, Number};
use synod_types::{ErrorCode, PrimitiveId};

use crate::assertions::{accept, answered, open, reject};

type Op = Operation<Input, Answer<Number>>;

fn input(action: Action) -> Input {
    Input { counter: PrimitiveId(1), action }
}

fn number(value: i64) -> Answer<Number> {
    Ok(Number { value, previous: None })
}

fn done(from: u64, to: u64, action: Action, answer: Answer<Number>) -> Op {
    answered(0, from, to, input(action), answer)
}

fn get(from: u64, to: u64, value: i64) -> Op {
    done(from, to, Action::Get, number(value))
}

#[test]
fn retry_counted_twice_is_rejected() {
    let once = |seen| [done(0, 10, Action::Increment(5), number(5)), get(20, 30, seen)];
    accept(&CounterModel, &once(5));
    reject(&CounterModel, &once(10), 1);
}

#[test]
fn lost_increment_is_rejected() {
    reject(&CounterModel, &[done(0, 10, Action::Increment(1), number(1)), get(20, 30, 0)], 1);
}

#[test]
fn two_increments_cannot_return_the_same_value() {
    let both = |second| {
        [done(0, 10, Action::Increment(1), number(1)), done(5, 15, Action::Increment(1), number(second))]
    };
    accept(&CounterModel, &both(2));
    reject(&CounterModel, &both(1), 1);
}

#[test]
fn unanswered_increment_counts_once_or_never() {
    let after = |seen| [open(0, 0, input(Action::Increment(3))), get(10, 20, seen), get(30, 40, seen)];
    accept(&CounterModel, &after(0));
    accept(&CounterModel, &after(3));
    reject(&CounterModel, &after(6), 1);
}

#[test]
fn any_number_of_unanswered_increments_can_count() {
    let lost = |count: u64| (0..count).map(|client| open(client, client, input(Action::Increment(1))));
    let after = |seen| lost(40).chain([get(100, 110, seen)]).collect::<Vec<_>>();
    accept(&CounterModel, &after(0));
    accept(&CounterModel, &after(40));
    reject(&CounterModel, &after(41), 40);
    // At most the 20 increments that had been sent by then.
    let early = |seen| lost(40).chain([get(19, 19, seen)]).collect::<Vec<_>>();
    accept(&CounterModel, &early(20));
    reject(&CounterModel, &early(21), 40);
}

#[test]
fn update_requires_expected_value() {
    let update = |answer| {
        let action = Action::Update { expected: 0, value: 9 };
        [
            done(0, 10, Action::Set(2), Ok(Number { value: 2, previous: Some(0) })),
            done(20, 30, action, answer),
        ]
    };
    accept(&CounterModel, &update(Err(ErrorCode::Conflict)));
    reject(&CounterModel, &update(number(9)), 1);
    reject(
        &CounterModel,
        &[done(0, 1, Action::Update { expected: 0, value: 9 }, Err(ErrorCode::Conflict))],
        0,
    );
}

#[test]
fn set_returns_previous_value() {
    let set = |previous| done(20, 30, Action::Set(1), Ok(Number { value: 1, previous: Some(previous) }));
    let before = done(0, 10, Action::Decrement(-4), number(4));
    accept(&CounterModel, &[before.clone(), set(4)]);
    reject(&CounterModel, &[before, set(0)], 1);
}

#[test]
fn arithmetic_wraps_around() {
    let history = [
        done(0, 10, Action::Set(i64::MAX), Ok(Number { value: i64::MAX, previous: Some(0) })),
        done(20, 30, Action::Increment(1), number(i64::MIN)),
        done(40, 50, Action::Decrement(1), number(i64::MAX)),
    ];
    accept(&CounterModel, &history);
}

#[test]
fn impossible_error_is_rejected() {
    reject(&CounterModel, &[done(0, 10, Action::Increment(1), Err(ErrorCode::NotFound))], 0);
}
