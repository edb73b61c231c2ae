//! Locks: exclusive, first come first served, with increasing fencing tokens and no early expiry.

use synod_testkit::linearizability::Operation;
use synod_testkit::linearizability::models::lock::{
    Acquire, Action, Holder, Input, LockModel, Output, Shown,
};
use synod_testkit::linearizability::models::{Answer, ClockBound};
use synod_types::{ErrorCode, PrimitiveId};

use crate::assertions::{accept, answered, millis, ms, open, reject};

type Op = Operation<Input, Answer<Output>>;

const MODEL: LockModel = LockModel { clock: ClockBound::EXACT, waiters_max: 10 };

fn input(action: Action) -> Input {
    Input { lock: PrimitiveId(1), action }
}

fn done(from: u64, to: u64, action: Action, answer: Answer<Output>) -> Op {
    answered(0, from, to, input(action), answer)
}

fn acquire(from: u64, to: u64, acquire: Acquire, answer: Answer<Output>) -> Op {
    done(from, to, Action::Acquire(acquire), answer)
}

fn granted(from: u64, to: u64, request: Acquire, fence: u64) -> Op {
    acquire(from, to, request, Ok(Output::Granted(fence)))
}

fn queued(from: u64, to: u64, request: Acquire, ahead: u64) -> Op {
    acquire(from, to, request, Ok(Output::Queued(ahead)))
}

fn release(from: u64, to: u64, request: &str, fence: u64, answer: Answer<Output>) -> Op {
    let request = request.into();
    done(from, to, Action::Release { request, session: 1, sequence: 1, fence, lost: false }, answer)
}

fn released(from: u64, to: u64, request: &str, fence: u64) -> Op {
    release(from, to, request, fence, Ok(Output::Released(true)))
}

fn shown(from: u64, to: u64, holders: &[(&str, u64)], queue: &[&str], last_fence: u64) -> Op {
    let holder =
        |(request, fence): &(&str, u64)| Holder { request: (*request).into(), fence: *fence, reading: false };
    let holders = holders.iter().map(holder).collect();
    let queue = queue.iter().map(|request| (*request).to_owned()).collect();
    done(from, to, Action::Get, Ok(Output::Shown(Shown { holders, queue, last_fence })))
}

fn current(from: u64, to: u64, fence: u64, current: bool) -> Op {
    done(from, to, Action::CheckFence(fence), Ok(Output::Current(current)))
}

fn leased(request: &str, session: u64, lease_ms: u64) -> Acquire {
    Acquire { lease: Some(millis(lease_ms)), ..Acquire::write(request, session) }
}

fn impatient(request: &str, session: u64) -> Acquire {
    Acquire { max_wait: Some(millis(0)), ..Acquire::write(request, session) }
}

#[test]
fn lock_held_twice_is_rejected() {
    let second = |second| [granted(0, 10, Acquire::write("a", 1), 5), second];
    accept(&MODEL, &second(queued(5, 15, Acquire::write("b", 2), 0)));
    accept(&MODEL, &second(acquire(5, 15, impatient("b", 2), Err(ErrorCode::Expired))));
    reject(&MODEL, &second(granted(5, 15, Acquire::write("b", 2), 6)), 1);
}

#[test]
fn fencing_tokens_increase_with_every_grant() {
    let history = |second| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            released(2, 3, "a", 5),
            granted(4, 5, Acquire::write("b", 2), second),
        ]
    };
    accept(&MODEL, &history(9));
    reject(&MODEL, &history(5), 2);
    reject(&MODEL, &history(4), 2);
}

#[test]
fn queue_order_is_kept() {
    let history = |next: &str, fence| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            queued(2, 3, Acquire::write("b", 2), 0),
            queued(4, 5, Acquire::write("c", 3), 1),
            released(6, 7, "a", 5),
            shown(8, 9, &[(next, fence)], &[if next == "b" { "c" } else { "b" }], fence),
        ]
    };
    accept(&MODEL, &history("b", 6));
    reject(&MODEL, &history("c", 6), 4);
    reject(&MODEL, &history("b", 5), 4);
}

#[test]
fn wrong_queue_position_is_rejected() {
    reject(&MODEL, &[granted(0, 1, Acquire::write("a", 1), 5), queued(2, 3, Acquire::write("b", 2), 1)], 1);
    reject(&MODEL, &[queued(0, 1, Acquire::write("a", 1), 0)], 0);
}

#[test]
fn fencing_token_of_queued_grant_does_not_change() {
    let history = |first, second| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            queued(2, 3, Acquire::write("b", 2), 0),
            released(4, 5, "a", 5),
            granted(6, 7, Acquire::write("b", 2), first),
            shown(8, 9, &[("b", second)], &[], second),
        ]
    };
    accept(&MODEL, &history(8, 8));
    reject(&MODEL, &history(8, 9), 4);
    reject(&MODEL, &history(5, 5), 3);
}

#[test]
fn waiting_writer_blocks_later_readers() {
    let read = |request, session| Acquire::read(request, session);
    accept(&MODEL, &[granted(0, 1, read("a", 1), 5), granted(2, 3, read("b", 2), 6)]);
    reject(&MODEL, &[granted(0, 1, read("a", 1), 5), granted(2, 3, Acquire::write("b", 2), 6)], 1);
    let behind_writer =
        |last| [granted(0, 1, read("a", 1), 5), queued(2, 3, Acquire::write("w", 2), 0), last];
    accept(&MODEL, &behind_writer(queued(4, 5, read("b", 3), 1)));
    reject(&MODEL, &behind_writer(granted(4, 5, read("b", 3), 6)), 2);
}

/// In etcd, an unlock deletes by name: a retry can release the lock of the next holder.
#[test]
fn bug_late_release_does_not_end_another_grant() {
    let history = |answer, holders: &[(&str, u64)]| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            released(2, 3, "a", 5),
            granted(4, 5, Acquire::write("b", 2), 7),
            release(6, 7, "a", 5, answer),
            shown(8, 9, holders, &[], 7),
        ]
    };
    accept(&MODEL, &history(Ok(Output::Released(false)), &[("b", 7)]));
    reject(&MODEL, &history(Ok(Output::Released(false)), &[]), 4);
    reject(&MODEL, &history(Ok(Output::Released(true)), &[]), 3);
}

#[test]
fn request_sent_before_its_release_is_not_granted_after_it() {
    let history = |sequence, answer| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            released(2, 3, "a", 5),
            acquire(4, 5, Acquire { sequence, ..Acquire::write("a", 1) }, answer),
        ]
    };
    accept(&MODEL, &history(0, Err(ErrorCode::NotHeld)));
    reject(&MODEL, &history(0, Ok(Output::Granted(9))), 2);
    accept(&MODEL, &history(2, Ok(Output::Granted(9))));
    reject(&MODEL, &history(2, Err(ErrorCode::NotHeld)), 2);
}

#[test]
fn lease_never_expires_early() {
    let history = |at_ms| {
        [
            granted(ms(0), ms(1), leased("a", 1, 100), 5),
            acquire(ms(at_ms - 1), ms(at_ms), impatient("b", 2), Ok(Output::Granted(9))),
        ]
    };
    accept(&MODEL, &history(100));
    reject(&MODEL, &history(99), 1);
}

#[test]
fn renewal_counts_from_when_it_was_sent() {
    let renew = |answer| {
        done(ms(50), ms(51), Action::Renew { request: "a".into(), session: 1, fence: 5, lease: None }, answer)
    };
    let history = |at_ms| {
        [
            granted(ms(0), ms(1), leased("a", 1, 100), 5),
            renew(Ok(Output::Renewed(millis(100)))),
            acquire(ms(at_ms - 1), ms(at_ms), impatient("b", 2), Ok(Output::Granted(9))),
        ]
    };
    accept(&MODEL, &history(150));
    reject(&MODEL, &history(149), 2);
    reject(&MODEL, &[granted(ms(0), ms(1), leased("a", 1, 100), 5), renew(Err(ErrorCode::NotHeld))], 1);
    reject(
        &MODEL,
        &[granted(ms(0), ms(1), leased("a", 1, 100), 5), renew(Ok(Output::Renewed(millis(99))))],
        1,
    );
}

/// The waiting request is granted when the lease expires. Its own lease starts then.
#[test]
fn waiter_is_granted_when_lease_expires() {
    let history = |at_ms, answer| {
        [
            granted(ms(0), ms(1), leased("a", 1, 100), 5),
            queued(ms(2), ms(3), leased("b", 2, 100), 0),
            acquire(ms(at_ms - 1), ms(at_ms), leased("b", 2, 100), answer),
        ]
    };
    accept(&MODEL, &history(100, Ok(Output::Granted(6))));
    reject(&MODEL, &history(99, Ok(Output::Granted(6))), 2);
    accept(&MODEL, &history(150, Ok(Output::Queued(0))));
    let next = |at_ms| {
        let [first, second, _] = history(at_ms, Ok(Output::Queued(0)));
        [first, second, acquire(ms(at_ms - 1), ms(at_ms), impatient("c", 3), Ok(Output::Granted(9)))]
    };
    accept(&MODEL, &next(200));
    reject(&MODEL, &next(199), 2);
}

/// Hazelcast and etcd 3.4 have granted locks to waiters with dead sessions.
#[test]
fn bug_waiter_with_ended_session_is_not_granted() {
    let history = |holders: &[(&str, u64)], queue: &[&str]| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            queued(2, 3, Acquire::write("b", 2), 0),
            queued(4, 5, Acquire::write("c", 3), 1),
            done(6, 7, Action::EndSession(2), Ok(Output::Done)),
            released(8, 9, "a", 5),
            shown(10, 11, holders, queue, 8),
        ]
    };
    accept(&MODEL, &history(&[("c", 8)], &[]));
    reject(&MODEL, &history(&[("b", 8)], &["c"]), 5);
}

/// The end of an old session must not release the lock of the current holder.
#[test]
fn bug_end_of_old_session_does_not_release_new_holder() {
    let history = |answer| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            released(2, 3, "a", 5),
            granted(4, 5, Acquire::write("b", 2), 7),
            done(6, 7, Action::EndSession(1), Ok(Output::Done)),
            acquire(8, 9, impatient("c", 3), answer),
        ]
    };
    accept(&MODEL, &history(Err(ErrorCode::Expired)));
    reject(&MODEL, &history(Ok(Output::Granted(9))), 4);
}

#[test]
fn possibly_ended_session_keeps_or_loses_its_lock() {
    let history = |ends, answer| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            open(9, ends, input(Action::EndSession(1))),
            acquire(50, 60, impatient("b", 2), answer),
        ]
    };
    accept(&MODEL, &history(40, Ok(Output::Granted(7))));
    accept(&MODEL, &history(40, Err(ErrorCode::Expired)));
    reject(&MODEL, &history(61, Ok(Output::Granted(7))), 2);
}

#[test]
fn only_an_involuntary_loss_starts_the_lock_delay() {
    let careful = || Acquire { delay: millis(100), ..Acquire::write("a", 1) };
    let after = |end, answer| {
        [granted(ms(0), ms(1), careful(), 5), end, acquire(ms(50), ms(60), impatient("b", 2), answer)]
    };
    let lost = || done(ms(10), ms(11), Action::EndSession(1), Ok(Output::Done));
    let release = |lost| {
        let release = Action::Release { request: "a".into(), session: 1, sequence: 1, fence: 5, lost };
        done(ms(10), ms(11), release, Ok(Output::Released(true)))
    };
    let forced = done(ms(10), ms(11), Action::ForceRelease(5), Ok(Output::Done));
    for end in [lost(), release(true), forced] {
        accept(&MODEL, &after(end.clone(), Err(ErrorCode::Expired)));
        reject(&MODEL, &after(end, Ok(Output::Granted(9))), 2);
    }
    accept(&MODEL, &after(release(false), Ok(Output::Granted(9))));
    reject(&MODEL, &after(release(false), Err(ErrorCode::Expired)), 2);
}

/// Each acquisition is a new grant. What the client has sent before does not end it.
#[test]
fn recovered_lock_has_a_greater_fencing_token_and_is_not_ended_by_a_late_release() {
    let lasting = |session, sequence| {
        let request = leased("job", session, 1_000);
        Acquire { outlives_session: true, sequence, ..request }
    };
    let again = |session, fence| {
        [
            granted(ms(0), ms(1), lasting(1, 1), 5),
            done(ms(2), ms(3), Action::EndSession(if session == 1 { 9 } else { 1 }), Ok(Output::Done)),
            granted(ms(4), ms(5), lasting(session, 3), fence),
        ]
    };
    for session in [1, 2] {
        accept(&MODEL, &again(session, 6));
        reject(&MODEL, &again(session, 5), 2);
    }
    let late = |fence, answer| {
        let release = Action::Release { request: "job".into(), session: 1, sequence: 2, fence, lost: false };
        let [first, other, second] = again(1, 6);
        [first, other, second, done(ms(6), ms(7), release, answer)]
    };
    for fence in [0, 5, 6] {
        accept(&MODEL, &late(fence, Err(ErrorCode::NotHeld)));
        reject(&MODEL, &late(fence, Ok(Output::Released(true))), 3);
    }
    let alive = |answer| {
        [granted(ms(0), ms(1), leased("job", 0, 1_000), 5), acquire(ms(2), ms(3), lasting(1, 1), answer)]
    };
    accept(&MODEL, &alive(Err(ErrorCode::AlreadyExists)));
    reject(&MODEL, &alive(Ok(Output::Granted(6))), 1);
}

#[test]
fn wait_does_not_end_early() {
    let patient = Acquire { max_wait: Some(millis(50)), ..Acquire::write("b", 2) };
    let history = |at_ms, queue: &[&str]| {
        [
            granted(ms(0), ms(1), Acquire::write("a", 1), 5),
            queued(ms(2), ms(3), patient.clone(), 0),
            shown(ms(at_ms - 1), ms(at_ms), &[("a", 5)], queue, 5),
        ]
    };
    accept(&MODEL, &history(52, &[]));
    reject(&MODEL, &history(51, &[]), 2);
    accept(&MODEL, &history(500, &["b"]));
}

#[test]
fn fencing_token_is_current_until_grant_ends() {
    let after = |last| [granted(0, 1, Acquire::write("a", 1), 5), released(10, 20, "a", 5), last];
    accept(&MODEL, &after(current(5, 15, 5, true)));
    reject(&MODEL, &after(current(25, 26, 5, true)), 2);
    reject(&MODEL, &after(current(2, 3, 5, false)), 2);
    reject(&MODEL, &after(current(2, 3, 6, true)), 2);
}

#[test]
fn unanswered_request_can_hold_the_lock() {
    let history = |answer| {
        [open(1, 0, input(Action::Acquire(Acquire::write("a", 1)))), acquire(5, 6, impatient("b", 2), answer)]
    };
    accept(&MODEL, &history(Ok(Output::Granted(7))));
    accept(&MODEL, &history(Err(ErrorCode::Expired)));
    let withdrawn = |second| {
        [
            open(1, 0, input(Action::Acquire(Acquire::write("a", 1)))),
            release(5, 6, "a", 0, Ok(Output::Released(false))),
            second,
        ]
    };
    accept(&MODEL, &withdrawn(granted(7, 8, impatient("b", 2), 9)));
    reject(&MODEL, &withdrawn(acquire(7, 8, impatient("b", 2), Err(ErrorCode::Expired))), 2);
}

#[test]
fn reentrant_request_shares_grant_of_its_session() {
    let again = |reentrant| Acquire { reentrant, ..Acquire::write("b", 1) };
    let history = |second| [granted(0, 1, Acquire::write("a", 1), 5), second];
    accept(&MODEL, &history(granted(2, 3, again(true), 5)));
    reject(&MODEL, &history(granted(2, 3, again(true), 6)), 1);
    accept(&MODEL, &history(queued(2, 3, again(false), 0)));
    let both = [
        granted(0, 1, Acquire::write("a", 1), 5),
        granted(2, 3, again(true), 5),
        released(4, 5, "a", 5),
        acquire(6, 7, impatient("c", 2), Ok(Output::Granted(9))),
    ];
    reject(&MODEL, &both, 3);
    let upgrade = |answer| {
        let writer = Acquire { reentrant: true, ..Acquire::write("b", 1) };
        [granted(0, 1, Acquire::read("a", 1), 5), acquire(2, 3, writer, answer)]
    };
    accept(&MODEL, &upgrade(Err(ErrorCode::Invalid)));
    reject(&MODEL, &upgrade(Ok(Output::Granted(5))), 1);
}

/// A reading callee must not end the exclusive access of its caller.
#[test]
fn bug_writer_stays_exclusive_while_it_also_reads() {
    let history = |ended: &str, answer| {
        [
            granted(0, 1, Acquire::write("a", 1), 5),
            granted(2, 3, Acquire { reentrant: true, ..Acquire::read("b", 1) }, 5),
            released(4, 5, ended, 5),
            acquire(6, 7, Acquire { max_wait: Some(millis(0)), ..Acquire::read("c", 2) }, answer),
        ]
    };
    accept(&MODEL, &history("b", Err(ErrorCode::Expired)));
    reject(&MODEL, &history("b", Ok(Output::Granted(9))), 3);
    accept(&MODEL, &history("a", Ok(Output::Granted(9))));
    reject(&MODEL, &history("a", Err(ErrorCode::Expired)), 3);
}

/// The lease of one request must not end the others that share its grant.
#[test]
fn bug_lease_ends_only_its_own_request() {
    let history = |lease_ms: Option<u64>, answer| {
        let second = Acquire { reentrant: true, lease: lease_ms.map(millis), ..Acquire::write("b", 1) };
        [
            granted(ms(0), ms(1), leased("a", 1, 100), 5),
            granted(ms(2), ms(3), second, 5),
            acquire(ms(150), ms(151), impatient("c", 2), answer),
        ]
    };
    accept(&MODEL, &history(None, Err(ErrorCode::Expired)));
    reject(&MODEL, &history(None, Ok(Output::Granted(9))), 2);
    accept(&MODEL, &history(Some(100), Ok(Output::Granted(9))));
    reject(&MODEL, &history(Some(200), Ok(Output::Granted(9))), 2);
}
