//! Participants that have lost their data.

use std::io::ErrorKind;
use std::time::Duration;

use super::hosts::hosts;
use super::rpc::{TIMEOUT, eventually};
use crate::{Error, Log as _, Membership, Participant, PrefixedLog as _, Submission};

#[test]
fn wiped_participant_does_not_vote_under_its_old_number() {
    let [mut a, mut b, mut c] = hosts();
    b.start();
    c.start();
    b.append("before");
    c.stop();
    a.start();
    let first = a.append("first");
    a.stop();
    b.wipe();
    b.start();
    c.start();
    let second = Submission::new("second").unwrap();
    let appended = b.participant().append(&second, Duration::from_secs(1));
    assert!(matches!(appended, Err(Error::Timeout)), "{appended:?}");
    eventually(|| b.reports_data_loss());

    c.stop();
    b.start();
    assert!(b.reports_data_loss(), "a restart changes nothing");
    a.start();
    c.start();
    let second = b.participant().append(&second, TIMEOUT).unwrap();
    for host in [&a, &b, &c] {
        let mut observation = host.participant().observe(first);
        assert_eq!(observation.receive(TIMEOUT).unwrap(), (first, b"first".to_vec()));
        assert_eq!(observation.receive(TIMEOUT).unwrap(), (second, b"second".to_vec()));
    }
}

#[test]
fn open_rejects_a_wiped_log_that_no_running_member_has_met() {
    let [mut a, mut b, mut c] = hosts();
    for host in [&a, &b, &c] {
        Participant::create(&host.config(), &host.log()).unwrap();
    }
    a.start_with(Participant::open).unwrap();
    b.start_with(Participant::open).unwrap();
    assert_eq!(a.append("first"), 0);
    a.stop();
    b.wipe();
    c.start_with(Participant::open).unwrap();
    for _ in 0..2 {
        assert_eq!(b.start_with(Participant::open).unwrap_err().kind(), ErrorKind::NotFound);
    }
    a.start_with(Participant::open).unwrap();
    assert_eq!(c.append("second"), 1);
}

#[test]
fn unnoticed_loss_is_reported_when_a_member_that_has_met_the_server_returns() {
    let [mut a, mut b, mut c] = hosts();
    a.start();
    b.start();
    a.append("first");
    a.stop();
    b.wipe();
    b.start();
    c.start();
    eventually(|| c.participant().servers_met() == 1);
    a.start();
    eventually(|| b.reports_data_loss());
}

#[test]
fn reconfiguration_does_not_rely_on_a_wiped_participant() {
    let [mut a, mut b, mut c] = hosts();
    a.start();
    b.start();
    a.append("first");
    b.wipe();
    b.start();
    eventually(|| b.reports_data_loss());
    c.start();
    let membership = Membership::new(1, [a.member.clone(), b.member.clone()]).unwrap();
    let error = a.participant().reconfigure(&membership, TIMEOUT).unwrap_err();
    assert!(error.to_string().contains("server 1 has lost its data"), "{error}");
    assert_eq!(a.append("second"), 1);
}

#[test]
fn logs_without_incarnations_vote_and_are_protected_from_then_on() {
    let [mut a, mut b, _c] = hosts();
    a.start();
    b.start();
    a.append("first");
    for host in [&mut a, &mut b] {
        host.stop();
        // Leaves the records that earlier releases write.
        host.log().with_prefix("identity").unwrap().remove(1..2).unwrap();
    }
    a.start_with(Participant::open).unwrap();
    b.start();
    assert_eq!(b.append("second"), 1);
    eventually(|| a.participant().servers_met() == 1);
    b.wipe();
    b.start();
    eventually(|| b.reports_data_loss());
}
