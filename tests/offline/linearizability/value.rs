//! Values: versions and TTLs.

use synod_testkit::linearizability::Operation;
use synod_testkit::linearizability::models::value::{Input, ValueModel};
use synod_testkit::linearizability::models::{Answer, ClockBound, EntryAction, EntryAnswer, Versioned};
use synod_types::{ErrorCode, PrimitiveId};

use crate::assertions::{accept, answered, millis, ms, open, reject};

type Op = Operation<Input, Answer<EntryAnswer>>;

const MODEL: ValueModel = ValueModel { clock: ClockBound::EXACT };

fn input(action: EntryAction) -> Input {
    Input { value: PrimitiveId(1), action }
}

fn done(from: u64, to: u64, action: EntryAction, answer: Answer<EntryAnswer>) -> Op {
    answered(0, from, to, input(action), answer)
}

fn versioned(value: &'static str, version: u64) -> Versioned {
    Versioned { value: value.into(), version }
}

fn set_action(value: &'static str, ttl_ms: Option<u64>) -> EntryAction {
    EntryAction::Set { value: value.into(), ttl: ttl_ms.map(millis) }
}

fn written(version: u64, previous: Option<Versioned>) -> Answer<EntryAnswer> {
    Ok(EntryAnswer::Written { version, previous })
}

fn set(from: u64, to: u64, value: &'static str, version: u64, previous: Option<Versioned>) -> Op {
    done(from, to, set_action(value, None), written(version, previous))
}

fn get(from: u64, to: u64, found: Versioned) -> Op {
    done(from, to, EntryAction::Get, Ok(EntryAnswer::Found(found)))
}

fn expired(from: u64, to: u64) -> Op {
    done(from, to, EntryAction::Get, Err(ErrorCode::NotFound))
}

fn update(from: u64, to: u64, value: &'static str, expected: u64, answer: Answer<EntryAnswer>) -> Op {
    done(from, to, EntryAction::Update { value: value.into(), ttl: None, expected }, answer)
}

fn delete(from: u64, to: u64, expected: u64, answer: Answer<EntryAnswer>) -> Op {
    done(from, to, EntryAction::Remove { expected }, answer)
}

#[test]
fn versions_increase_with_every_write() {
    let second = |version| [set(0, 1, "a", 5, None), set(2, 3, "a", version, Some(versioned("a", 5)))];
    accept(&MODEL, &second(9));
    reject(&MODEL, &second(5), 1);
    reject(&MODEL, &second(4), 1);
}

#[test]
fn version_is_not_reused_after_deletion() {
    let again = |version| {
        [
            set(0, 1, "a", 5, None),
            delete(2, 3, 5, Ok(EntryAnswer::Removed(versioned("a", 5)))),
            expired(4, 5),
            set(6, 7, "b", version, None),
        ]
    };
    accept(&MODEL, &again(6));
    reject(&MODEL, &again(5), 3);
}

#[test]
fn write_returns_previous_item() {
    let second = |previous| [set(0, 1, "a", 5, None), set(2, 3, "b", 6, previous)];
    accept(&MODEL, &second(Some(versioned("a", 5))));
    reject(&MODEL, &second(None), 1);
    reject(&MODEL, &second(Some(versioned("x", 5))), 1);
    reject(&MODEL, &second(Some(versioned("a", 4))), 1);
}

#[test]
fn two_updates_of_one_version_are_rejected() {
    let race = |second| {
        [
            set(0, 1, "a", 5, None),
            update(2, 10, "b", 5, written(6, Some(versioned("a", 5)))),
            update(3, 9, "c", 5, second),
        ]
    };
    accept(&MODEL, &race(Err(ErrorCode::Conflict)));
    reject(&MODEL, &race(written(7, Some(versioned("a", 5)))), 1);
}

#[test]
fn errors_must_match_the_state() {
    let absent = [
        update(0, 1, "a", 0, Err(ErrorCode::NotFound)),
        update(0, 1, "a", 7, Err(ErrorCode::NotFound)),
        delete(2, 3, 7, Err(ErrorCode::NotFound)),
    ];
    accept(&MODEL, &absent);
    reject(&MODEL, &[update(0, 1, "a", 7, Err(ErrorCode::Conflict))], 0);
    let insert = |answer| done(2, 3, EntryAction::Insert { value: "b".into(), ttl: None }, answer);
    let present = |second| [set(0, 1, "a", 5, None), second];
    accept(&MODEL, &present(insert(Err(ErrorCode::AlreadyExists))));
    reject(&MODEL, &present(insert(written(6, None))), 1);
    reject(&MODEL, &[insert(Err(ErrorCode::AlreadyExists))], 0);
    accept(&MODEL, &present(delete(2, 3, 4, Err(ErrorCode::Conflict))));
    reject(&MODEL, &present(delete(2, 3, 5, Err(ErrorCode::Conflict))), 1);
    reject(&MODEL, &present(delete(2, 3, 0, Err(ErrorCode::NotFound))), 1);
}

/// The reference implementation changes the value after it has returned CONFLICT.
#[test]
fn bug_failed_update_must_not_write() {
    let history = [
        set(0, 1, "a", 5, None),
        update(2, 3, "b", 4, Err(ErrorCode::Conflict)),
        get(4, 5, versioned("b", 6)),
    ];
    reject(&MODEL, &history, 2);
}

#[test]
fn version_of_unanswered_write_does_not_change() {
    let after = |first: u64, second: u64| {
        [
            set(0, 1, "a", 5, None),
            open(1, 2, input(set_action("b", None))),
            get(10, 11, versioned("b", first)),
            get(12, 13, versioned("b", second)),
        ]
    };
    accept(&MODEL, &after(6, 6));
    accept(&MODEL, &after(99, 99));
    reject(&MODEL, &after(5, 5), 2);
    reject(&MODEL, &after(7, 8), 3);
}

#[test]
fn unanswered_update_requires_expected_version() {
    let lost = || open(1, 2, input(EntryAction::Update { value: "b".into(), ttl: None, expected: 5 }));
    let after = |version, seen| [set(0, 1, "a", version, None), lost(), get(10, 11, seen)];
    accept(&MODEL, &after(5, versioned("b", 8)));
    accept(&MODEL, &after(5, versioned("a", 5)));
    reject(&MODEL, &after(4, versioned("b", 8)), 2);
}

#[test]
fn ttl_never_expires_early() {
    let expiring = |from, to| done(from, to, set_action("a", Some(100)), written(5, None));
    accept(&MODEL, &[expiring(ms(0), ms(10)), expired(ms(99), ms(100))]);
    reject(&MODEL, &[expiring(ms(0), ms(10)), expired(ms(20), ms(99))], 1);
    accept(&MODEL, &[expiring(ms(0), ms(10)), get(ms(500), ms(501), versioned("a", 5))]);
}

#[test]
fn expired_item_does_not_return() {
    let history = [
        done(ms(0), ms(10), set_action("a", Some(100)), written(5, None)),
        expired(ms(150), ms(151)),
        get(ms(160), ms(161), versioned("a", 5)),
    ];
    reject(&MODEL, &history, 2);
}

#[test]
fn every_write_replaces_the_ttl() {
    let again = |ttl_ms| {
        [
            done(ms(0), ms(1), set_action("a", Some(100)), written(5, None)),
            done(ms(50), ms(51), set_action("a", ttl_ms), written(6, Some(versioned("a", 5)))),
            expired(ms(110), ms(111)),
        ]
    };
    reject(&MODEL, &again(Some(100)), 2);
    reject(&MODEL, &again(None), 2);
    accept(&MODEL, &again(Some(60)));
}

#[test]
fn clock_drift_can_shorten_a_ttl() {
    let history = |gone_ms| {
        [done(ms(0), ms(1), set_action("a", Some(1_000)), written(5, None)), expired(ms(500), ms(gone_ms))]
    };
    let model = ValueModel { clock: ClockBound { drift_ppm: 100_000, slack: millis(1) } };
    accept(&model, &history(909));
    reject(&model, &history(907), 1);
}

#[test]
fn expired_item_can_be_inserted_again() {
    let insert =
        |from, to| done(from, to, EntryAction::Insert { value: "b".into(), ttl: None }, written(9, None));
    let expiring = done(ms(0), ms(10), set_action("a", Some(100)), written(5, None));
    accept(&MODEL, &[expiring.clone(), insert(ms(90), ms(101)), get(ms(102), ms(103), versioned("b", 9))]);
    reject(&MODEL, &[expiring, insert(ms(90), ms(99))], 1);
}
