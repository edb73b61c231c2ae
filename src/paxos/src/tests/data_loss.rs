//! Participants that have lost their data.

use std::time::Duration;

use super::hosts::hosts;
use super::rpc::{TIMEOUT, eventually};
use crate::{Error, Submission};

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
