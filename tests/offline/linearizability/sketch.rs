//! Bloom filters, count-min sketches and t-digests.

use synod_testkit::linearizability::Operation;
use synod_testkit::linearizability::models::sketch::{Action, Input, Output, SketchModel};
use synod_testkit::linearizability::models::{Answer, ClockBound};
use synod_types::{PrimitiveId, PrimitiveKind};

use crate::assertions::{accept, answered, millis, ms, open, reject};

type Op = Operation<Input, Answer<Output>>;

const MODEL: SketchModel = SketchModel { clock: ClockBound::EXACT };

fn on_sketch(action: Action) -> Input {
    Input { sketch: PrimitiveId(1), kind: PrimitiveKind::CountMin, action }
}

fn done(from: u64, to: u64, action: Action, output: Output) -> Op {
    answered(0, from, to, on_sketch(action), Ok(output))
}

fn add_action(item: &'static str, count: u64) -> Action {
    Action::Add(vec![(item.into(), count)])
}

fn add(from: u64, to: u64, item: &'static str, count: u64) -> Op {
    done(from, to, add_action(item, count), Output::default())
}

fn read(from: u64, to: u64, item: &'static str, at_most: u64, total: u64) -> Op {
    let output = Output { at_most: vec![at_most], total: Some(total), ..Output::default() };
    done(from, to, Action::Read(vec![item.into()]), output)
}

#[test]
fn estimate_is_never_too_low_and_total_is_exact() {
    let added = || [add(0, 1, "a", 2), add(2, 3, "b", 1)];
    let with = |last: Op| [&added()[..], &[last]].concat();
    accept(&MODEL, &with(read(4, 5, "a", 3, 3)));
    reject(&MODEL, &with(read(4, 5, "a", 1, 3)), 2);
    for total in [1, 2, 4, 5] {
        reject(&MODEL, &with(read(4, 5, "a", 2, total)), 2);
    }
}

#[test]
fn addition_without_a_response_happens_once_or_never() {
    let unanswered = || open(1, 0, on_sketch(add_action("a", 2)));
    accept(&MODEL, &[unanswered(), read(1, 2, "a", 0, 0), read(3, 4, "a", 2, 2)]);
    reject(&MODEL, &[unanswered(), read(1, 2, "a", 9, 4)], 1);
}

#[test]
fn data_expires_not_before_its_ttl() {
    let expire = || done(0, 1, Action::Expire(Some(millis(10))), Output::default());
    let at = |time| [expire(), add(2, 3, "a", 1), read(time, time + 1, "a", 0, 0)];
    reject(&MODEL, &at(ms(9)), 2);
    accept(&MODEL, &at(ms(10)));
    let removed = done(4, 5, Action::Expire(Some(millis(0))), Output::default());
    reject(&MODEL, &[add(0, 1, "a", 1), removed, read(6, 7, "a", 1, 1)], 2);
}
