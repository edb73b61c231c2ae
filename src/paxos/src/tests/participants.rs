//! Participants and their remote clients, on sockets.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::Duration;

use super::hosts::create_and_open;
use super::rpc::{Ca, TIMEOUT, eventually, listen};
use crate::{
    Config, Error, FileLog, Log as _, Member, Membership, MemoryLog, Observation, Participant,
    PrefixedLog as _, RPC_VALUE_BYTES_MAX, Remote, Security, Submission,
};

/// Servers that are not started yet. The first three are the initial members.
struct Servers {
    members: Vec<Member>,
    listeners: BTreeMap<usize, TcpListener>,
    logs: Vec<MemoryLog>,
    security: Security,
}

impl Servers {
    fn new(count: usize, security: Security) -> Self {
        let (listeners, addresses): (Vec<_>, Vec<_>) = (0..count).map(|_| listen()).unzip();
        Self {
            members: (0..).zip(addresses).map(|(server, address)| Member::new(server, address)).collect(),
            listeners: listeners.into_iter().enumerate().collect(),
            logs: (0..count).map(|_| MemoryLog::default()).collect(),
            security,
        }
    }

    /// Starts a server. After its first run, it has a port that the others do not know.
    fn start(&mut self, server: usize) -> Participant {
        let config = Config::new(server as u64, self.members[..3].to_vec(), self.security.clone()).unwrap();
        let listener = self.listeners.remove(&server).unwrap_or_else(|| listen().0);
        create_and_open(config, listener, self.logs[server].clone()).unwrap()
    }

    fn remote(&self, security: Security) -> Remote {
        let addresses: Vec<_> = self.members.iter().map(|member| &member.address).collect();
        Remote::new(&addresses, security).unwrap()
    }
}

fn submission(value: &str) -> Submission {
    Submission::new(value).unwrap()
}

fn next(observation: &mut Observation) -> (u64, String) {
    let (slot, value) = observation.receive(TIMEOUT).unwrap();
    (slot, String::from_utf8(value).unwrap())
}

#[test]
fn remote_client_continues_over_tls_when_its_participant_stops() {
    let ca = Ca::new();
    let mut servers = Servers::new(3, ca.security(&ca, "127.0.0.1"));
    let [first, _second, _third] = [0, 1, 2].map(|server| servers.start(server));
    let mut stranger = servers.remote(Ca::new().security(&ca, "client.test"));
    let rejected = stranger.append(&submission("never"), TIMEOUT).unwrap_err();
    assert!(rejected.to_string().contains("certificate"), "{rejected}");
    assert!(matches!(stranger.observe(0).unwrap().receive(TIMEOUT), Err(Error::Io(_))));

    let mut remote = servers.remote(ca.security(&ca, "client.test"));
    let mut observation = remote.observe(0).unwrap();
    let before = submission("before");
    assert_eq!(remote.append(&before, TIMEOUT).unwrap(), 0);
    assert_eq!(next(&mut observation), (0, "before".to_owned()));
    let mut local = first.observe(0);
    drop(first);
    assert!(matches!(local.receive(TIMEOUT), Err(Error::Cancelled)));
    assert_eq!(remote.append(&before, TIMEOUT).unwrap(), 0);
    let after = remote.append(&submission("after"), TIMEOUT).unwrap();
    assert_eq!(next(&mut observation), (after, "after".to_owned()));
    assert_eq!(next(&mut remote.observe(1).unwrap()), (after, "after".to_owned()));
    assert!(matches!(observation.receive(Duration::ZERO), Err(Error::Timeout)));
}

#[test]
fn submission_that_all_participants_append_at_once_is_observed_once() {
    let mut servers = Servers::new(3, Security::plain_text());
    let participants = [0, 1, 2].map(|server| servers.start(server));
    // Equal values are different submissions.
    let submissions = &["a", "a", "b", "c", "d", "e"].map(submission);
    let append =
        |participant: &Participant| submissions.each_ref().map(|it| participant.append(it, TIMEOUT).unwrap());
    let slots = std::thread::scope(|scope| {
        participants.each_ref().map(|it| scope.spawn(move || append(it))).map(|thread| thread.join().unwrap())
    });
    let last = participants[0].append(&submission("last"), TIMEOUT).unwrap();
    for (participant, slots) in participants.iter().zip(slots) {
        let mut observation = participant.observe(0);
        for (slot, value) in slots.into_iter().zip(["a", "a", "b", "c", "d", "e"]).chain([(last, "last")]) {
            assert_eq!(next(&mut observation), (slot, value.to_owned()));
        }
    }
}

#[test]
fn largest_value_is_appended_and_streamed() {
    let (listener, address) = listen();
    let config = Config::new(1, [Member::new(1, &address)], Security::plain_text()).unwrap();
    let _participant = create_and_open(config, listener, MemoryLog::default()).unwrap();
    let mut remote = Remote::new(&[address], Security::plain_text()).unwrap();
    assert!(matches!(Submission::new(vec![1; RPC_VALUE_BYTES_MAX + 1]), Err(Error::TooLarge(_))));
    let value = vec![1; RPC_VALUE_BYTES_MAX];
    let slot = remote.append(&Submission::new(value.clone()).unwrap(), Duration::MAX).unwrap();
    assert!(remote.observe(0).unwrap().receive(TIMEOUT).unwrap() == (slot, value));
}

#[test]
fn acknowledged_value_is_observed_although_only_one_running_member_has_voted() {
    let mut servers = Servers::new(3, Security::plain_text());
    let second_port = servers.listeners[&1].try_clone().unwrap();
    // Another server number rejects all calls on the port of the third member.
    let config = Config::new(9, servers.members.clone(), Security::plain_text()).unwrap();
    let third_port = servers.listeners[&2].try_clone().unwrap();
    let stand_in = create_and_open(config, third_port, MemoryLog::default()).unwrap();
    let (first, second) = (servers.start(0), servers.start(1));
    first.append(&submission("blue"), TIMEOUT).unwrap();
    drop((first, stand_in, second));
    // As if the second member had stopped before it learned the value.
    servers.logs[1].with_prefix("chosen").unwrap().remove(0..u64::MAX).unwrap();
    servers.listeners.insert(1, second_port);
    let (_second, third) = (servers.start(1), servers.start(2));
    assert_eq!(next(&mut third.observe(0)), (0, "blue".to_owned()));
}

#[test]
fn feed_replaces_all_members_and_a_later_participant_copies_the_log() {
    let mut servers = Servers::new(6, Security::plain_text());
    let mut old = [0, 1, 2].map(|server| servers.start(server));
    let new = [3, 4].map(|server| servers.start(server));
    let before = submission("before");
    assert_eq!(old[0].append(&before, TIMEOUT).unwrap(), 0);
    let membership = Membership::new(7, servers.members[3..5].to_vec()).unwrap();
    let outdated = Membership::new(6, servers.members[..1].to_vec()).unwrap();
    for participant in &mut old {
        let (feed, changes) = mpsc::channel();
        feed.send(membership.clone()).unwrap();
        feed.send(outdated.clone()).unwrap();
        participant.follow(changes).unwrap();
    }
    eventually(|| new.iter().all(|participant| participant.membership() == membership));
    old[1].reconfigure(&outdated, TIMEOUT).unwrap();
    let between = old[2].append(&submission("between"), TIMEOUT).unwrap();
    drop(old);

    let after = new[1].append(&submission("after"), TIMEOUT).unwrap();
    let mut late = servers.start(5);
    let larger = Membership::new(8, servers.members[3..].to_vec()).unwrap();
    let (feed, changes) = mpsc::channel();
    late.follow(changes).unwrap();
    feed.send(larger.clone()).unwrap();
    eventually(|| late.membership() == larger);
    assert_eq!(late.append(&before, TIMEOUT).unwrap(), 0);
    let mut observation = late.observe(0);
    for (slot, value) in [(0, "before"), (between, "between"), (after, "after")] {
        assert_eq!(next(&mut observation), (slot, value.to_owned()));
    }
    drop(late);
    assert_eq!(servers.start(5).membership(), larger);
}

#[test]
fn reconfiguration_to_wrong_addresses_changes_nothing() {
    let mut servers = Servers::new(3, Security::plain_text());
    let participants = [0, 1, 2].map(|server| servers.start(server));
    let (listener, foreign) = listen();
    let config = Config::new(8, [Member::new(8, &foreign)], Security::plain_text()).unwrap();
    let _foreign = create_and_open(config, listener, MemoryLog::default()).unwrap();
    for (member, cause) in [
        (Member::new(9, &servers.members[1].address), "this is server 1, not 9"),
        (Member::new(8, foreign), "other initial members"),
    ] {
        let membership = Membership::new(1, [member]).unwrap();
        eventually(|| {
            participants[0].reconfigure(&membership, TIMEOUT).unwrap_err().to_string().contains(cause)
        });
    }
    assert_eq!(participants[0].append(&submission("blue"), TIMEOUT).unwrap(), 0);
    assert_eq!(participants[0].membership().version(), 0);
}

#[test]
fn invalid_members_are_rejected() {
    let config = |members: &[(u64, &str)]| {
        let members = members.iter().map(|(server, address)| Member::new(*server, *address));
        Config::new(1, members, Security::plain_text())
    };
    assert!(config(&[(1, "a.test:1"), (2, "[::1]:1"), (3, "127.0.0.1:1")]).is_ok());
    for (members, problem) in [
        (&[][..], "found 0"),
        (&[(1, "a.test:1"), (1, "b.test:1")], "server 1 occurs twice"),
        (&[(1, "a.test:1"), (2, "a.test:1")], "\"a.test:1\" occurs twice"),
        (&[(1, "a.test")], "HOST:PORT"),
        (&[(1, ":1")], "HOST:PORT"),
        (&[(1, "a.test:0")], "HOST:PORT"),
        (&[(1, "http://a.test:1")], "HOST:PORT"),
    ] {
        let error = config(members).err().unwrap();
        assert!(error.field == "initial_members" && error.problem.contains(problem), "{error}");
    }
}

#[test]
fn stored_log_opens_only_with_its_server_number_and_initial_members() {
    let directory = tempfile::tempdir().unwrap();
    let ((listener, address), (_other_listener, other)) = (listen(), listen());
    let start = |server, address: &str| {
        let config = Config::new(server, [Member::new(1, address)], Security::plain_text()).unwrap();
        create_and_open(config, listener.try_clone().unwrap(), FileLog::open(&directory).unwrap())
    };
    start(1, &address).unwrap().append(&submission("blue"), TIMEOUT).unwrap();
    for (server, address, field) in [(2, &address, "invalid server"), (1, &other, "invalid initial_members")]
    {
        let error = start(server, address).err().unwrap();
        assert!(error.kind() == ErrorKind::InvalidInput && error.to_string().starts_with(field), "{error}");
    }
    let participant = start(1, &address).unwrap();
    assert_eq!(next(&mut participant.observe(0)), (0, "blue".to_owned()));
    assert_eq!(participant.append(&submission("green"), TIMEOUT).unwrap(), 1);
}
