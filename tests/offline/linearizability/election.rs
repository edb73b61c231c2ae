//! Elections.

use synod_testkit::linearizability::Operation;
use synod_testkit::linearizability::models::Answer;
use synod_testkit::linearizability::models::election::{Action, ElectionModel, Input, Output, Term};
use synod_types::{ErrorCode, PrimitiveId};

use crate::assertions::{accept, answered, open, reject};

const MODEL: ElectionModel = ElectionModel { waiters_max: 10 };

type Op = Operation<Input, Answer<Output>>;

fn input(action: Action) -> Input {
    Input { election: PrimitiveId(1), action }
}

fn term(id: u64, leader: &str, queue: &[&str]) -> Answer<Output> {
    let queue = queue.iter().map(|candidate| (*candidate).to_owned()).collect();
    Ok(Some(Term { id, leader: leader.into(), queue }))
}

fn done(from: u64, to: u64, action: Action, answer: Answer<Output>) -> Op {
    answered(0, from, to, input(action), answer)
}

fn enter(from: u64, to: u64, candidate: &str, session: u64, answer: Answer<Output>) -> Op {
    done(from, to, Action::Enter { candidate: candidate.into(), session, sequence: 0 }, answer)
}

/// Two candidates with different sessions: `a` is leader, `b` waits.
fn two_candidates(last: Op) -> [Op; 3] {
    [enter(0, 1, "a", 1, term(1, "a", &[])), enter(2, 3, "b", 2, term(1, "a", &["b"])), last]
}

#[test]
fn two_leaders_in_one_term_are_rejected() {
    let race = |second| [enter(0, 10, "a", 1, term(1, "a", &[])), enter(0, 10, "b", 2, second)];
    accept(&MODEL, &race(term(1, "a", &["b"])));
    reject(&MODEL, &race(term(1, "b", &[])), 1);
}

#[test]
fn late_withdrawal_does_not_remove_a_candidate_that_has_entered_again() {
    let enter = |sequence| Action::Enter { candidate: "a".into(), session: 1, sequence };
    let withdraw = |sequence| Action::Withdraw { candidate: "a".into(), session: 1, sequence };
    let history = |sequence, answer| {
        [
            done(0, 1, enter(1), term(1, "a", &[])),
            done(2, 3, enter(3), term(1, "a", &[])),
            done(4, 5, withdraw(sequence), answer),
        ]
    };
    accept(&MODEL, &history(2, term(1, "a", &[])));
    reject(&MODEL, &history(2, term(0, "", &[])), 2);
    accept(&MODEL, &history(4, term(0, "", &[])));
}

#[test]
fn only_a_new_leader_starts_a_term() {
    let evicted = |answer| two_candidates(done(4, 5, Action::Evict("a".into()), answer));
    accept(&MODEL, &evicted(term(2, "b", &[])));
    reject(&MODEL, &evicted(term(1, "b", &[])), 2);
    let no_leader = |id| {
        [enter(0, 1, "a", 1, term(1, "a", &[])), done(2, 3, Action::Evict("a".into()), term(id, "", &[]))]
    };
    accept(&MODEL, &no_leader(0));
    reject(&MODEL, &no_leader(1), 1);
}

#[test]
fn terms_increase_also_after_the_election_was_empty() {
    let again = |id| {
        let evicted = done(2, 3, Action::Evict("a".into()), term(0, "", &[]));
        [enter(0, 1, "a", 1, term(5, "a", &[])), evicted, enter(4, 5, "b", 2, term(id, "b", &[]))]
    };
    accept(&MODEL, &again(9));
    reject(&MODEL, &again(5), 2);
}

#[test]
fn every_action_has_its_expected_result() {
    let after = |action, answer| two_candidates(done(4, 5, action, answer));
    let name = |name: &str| name.to_owned();
    for (action, answer) in [
        (Action::Anoint(name("b")), term(2, "b", &["a"])),
        (Action::Anoint(name("a")), term(1, "a", &["b"])),
        (Action::Anoint(name("x")), term(1, "a", &["b"])),
        (Action::Promote(name("b")), term(2, "b", &["a"])),
        (Action::Promote(name("a")), term(1, "a", &["b"])),
        (Action::Demote(name("a")), term(2, "b", &["a"])),
        (Action::Demote(name("b")), term(1, "a", &["b"])),
        (Action::Withdraw { candidate: name("b"), session: 2, sequence: 0 }, term(1, "a", &[])),
        (Action::Withdraw { candidate: name("b"), session: 1, sequence: 0 }, Err(ErrorCode::Forbidden)),
        (Action::Withdraw { candidate: name("x"), session: 1, sequence: 0 }, term(1, "a", &["b"])),
        (Action::Enter { candidate: name("b"), session: 2, sequence: 0 }, term(1, "a", &["b"])),
        (Action::Enter { candidate: name("b"), session: 1, sequence: 0 }, Err(ErrorCode::AlreadyExists)),
        (Action::Enter { candidate: name("c"), session: 0, sequence: 0 }, Err(ErrorCode::Invalid)),
        (Action::Get, term(1, "a", &["b"])),
    ] {
        accept(&MODEL, &after(action.clone(), answer));
        reject(&MODEL, &after(action, term(7, "a", &["b"])), 2);
    }
}

#[test]
fn stale_read_is_rejected() {
    reject(&MODEL, &two_candidates(done(4, 5, Action::Get, term(1, "a", &[]))), 2);
}

#[test]
fn possibly_ended_session_keeps_or_loses_its_candidates() {
    let after = |leader, seen| {
        let ends = open(9, leader, input(Action::EndSession(1)));
        let [first, second, last] = two_candidates(done(40, 50, Action::Get, seen));
        [first, second, ends, last]
    };
    accept(&MODEL, &after(20, term(1, "a", &["b"])));
    accept(&MODEL, &after(20, term(2, "b", &[])));
    reject(&MODEL, &after(20, term(2, "b", &["a"])), 3);
    reject(&MODEL, &after(60, term(2, "b", &[])), 3);
}
