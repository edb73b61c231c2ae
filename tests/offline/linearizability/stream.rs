//! Streams.

use synod_testkit::linearizability::Operation;
use synod_testkit::linearizability::models::stream::{
    Action, Input, Message, NewMessage, Output, Shown, Start, StreamModel,
};
use synod_testkit::linearizability::models::{Answer, ClockBound};
use synod_types::{ErrorCode, PrimitiveId};

use crate::assertions::{accept, answered, ms, open, reject};

type Op = Operation<Input, Answer<Output>>;

const MODEL: StreamModel = StreamModel { clock: ClockBound::EXACT };

fn on_stream(action: Action) -> Input {
    Input { stream: PrimitiveId(1), action }
}

fn done(from: u64, to: u64, action: Action, output: Output) -> Op {
    answered(0, from, to, on_stream(action), Ok(output))
}

/// A message whose payload is its subject.
fn message(subject: &str) -> Message {
    Message { subject: subject.into(), payload: subject.to_owned().into() }
}

fn publish_action(subject: &str, id: &str) -> Action {
    let new = NewMessage { message: message(subject), id: id.into(), expected: None };
    Action::Publish { messages: vec![new], expected: None }
}

fn publish(from: u64, to: u64, subject: &str, sequence: u64) -> Op {
    done(from, to, publish_action(subject, ""), Output::Published(vec![(sequence, false)]))
}

fn publish_id(from: u64, to: u64, sequence: u64, is_duplicate: bool) -> Op {
    done(from, to, publish_action("a", "id"), Output::Published(vec![(sequence, is_duplicate)]))
}

fn shown(subject: &str, sequence: u64) -> Shown {
    Shown { sequence, message: message(subject) }
}

fn list(from: u64, to: u64, found: &[(&str, u64)]) -> Op {
    let page = found.iter().map(|(subject, sequence)| shown(subject, *sequence)).collect();
    done(from, to, Action::List { sequence: 0, filter: String::new() }, Output::Listed(page, 0))
}

fn consumer(from: u64, to: u64, filter: &str) -> Op {
    let (name, filters) = ("c".to_owned(), vec![filter.to_owned()]);
    let action = Action::CreateConsumer { name, filters, start: Start::At(1), expires: false };
    done(from, to, action, Output::Changed(true))
}

fn fetch(from: u64, to: u64, delivered: &[(&str, u64, u32)]) -> Op {
    let delivered = delivered.iter().map(|(subject, sequence, count)| (shown(subject, *sequence), *count));
    done(from, to, Action::Fetch("c".into()), Output::Fetched(delivered.collect()))
}

#[test]
fn sequence_numbers_have_the_order_of_the_messages() {
    accept(&MODEL, &[publish(0, 9, "a", 2), publish(1, 8, "b", 1), list(10, 11, &[("b", 1), ("a", 2)])]);
    reject(&MODEL, &[publish(0, 1, "a", 2), publish(2, 3, "b", 1)], 0);
    reject(&MODEL, &[publish(0, 1, "a", 1), publish(2, 3, "b", 1)], 1);
}

#[test]
fn acknowledged_message_is_not_lost() {
    reject(&MODEL, &[publish(0, 1, "a", 1), list(2, 3, &[])], 1);
    reject(&MODEL, &[publish(0, 1, "a", 1), publish(2, 3, "b", 2), list(4, 5, &[("b", 2)])], 2);
    accept(&MODEL, &[open(1, 0, on_stream(publish_action("a", ""))), list(4, 5, &[])]);
    accept(&MODEL, &[open(1, 0, on_stream(publish_action("a", ""))), list(4, 5, &[("a", 1)])]);
}

#[test]
fn message_id_is_stored_once_within_the_window() {
    accept(&MODEL, &[publish_id(0, 9, 1, true), publish_id(1, 8, 1, false)]);
    reject(&MODEL, &[publish_id(0, 1, 1, false), publish_id(2, 3, 2, false)], 1);
    let late = ms(120_000);
    accept(&MODEL, &[publish_id(0, 1, 1, false), publish_id(late, late + 1, 2, false)]);
    reject(&MODEL, &[publish_id(0, 1, 1, false), publish_id(late - 2, late - 1, 2, false)], 1);
}

#[test]
fn expected_sequence_number_is_checked() {
    let action = || Action::Publish { messages: Vec::new(), expected: Some(1) };
    let conflict = |from, to| answered(0, from, to, on_stream(action()), Err(ErrorCode::Conflict));
    accept(&MODEL, &[conflict(0, 1), publish(2, 3, "a", 1)]);
    reject(&MODEL, &[publish(0, 1, "a", 1), conflict(2, 3)], 1);
}

#[test]
fn consumer_skips_no_message() {
    let published =
        || [publish(0, 1, "a", 1), publish(2, 3, "b", 2), publish(4, 5, "a", 3), consumer(6, 7, "a")];
    let with = |more: &[Op]| [&published()[..], more].concat();
    accept(&MODEL, &with(&[fetch(8, 9, &[("a", 1, 1)]), fetch(10, 11, &[("a", 1, 2), ("a", 3, 1)])]));
    reject(&MODEL, &with(&[fetch(8, 9, &[("a", 3, 1)])]), 4);
    reject(&MODEL, &with(&[fetch(8, 9, &[("a", 1, 1)]), fetch(10, 11, &[("a", 1, 1)])]), 5);
    reject(&MODEL, &with(&[fetch(8, 9, &[("b", 2, 1)])]), 4);
    // A lost response can have contained the first message.
    let lost = open(1, 8, on_stream(Action::Fetch("c".into())));
    accept(&MODEL, &with(&[lost, fetch(9, 10, &[("a", 3, 1)])]));
}
