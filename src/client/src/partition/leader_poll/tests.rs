//! A client against three scripted replicas, in simulated time. It writes once at the start, when `a` leads in term 1.

use std::time::Duration;

use synod_proto::session::v1::{Opened, Reply, ServerFrame, reply, request};
use synod_proto::types::v1::{Error as WireError, LeaderHint};
use synod_types::{Error, ErrorCode, Monotonic};

use super::Schedule;
use crate::connection::resolver::PartitionTopology;
use crate::simulation::SimulatedClient;

const fn at(ms: u64) -> Monotonic {
    Monotonic::from_nanos(ms * 1_000_000)
}

/// The leader and the term that a replica knows at a time in milliseconds, or `None` if it is silent.
type View = Option<(&'static str, u64)>;

#[derive(Debug, Default)]
struct Outcome {
    done_ms: u64,
    connections: Vec<String>,
    /// The session and the sequence number of each attempt.
    attempts: Vec<(u64, u64)>,
    questions: Vec<String>,
}

fn error(tag: u64, (leader, term): (&str, u64)) -> Reply {
    let leader = Some(LeaderHint { member_id: 1, term, client_address: leader.into() });
    let error = WireError { leader, ..Error::new(ErrorCode::NotLeader, "").into() };
    Reply { tag, index: 0, body: Some(reply::Body::Error(error)) }
}

/// All replicas work for the first 10 ms. A leader completes the write from `writes_from_ms` on.
fn run(seed: u64, writes_from_ms: u64, view: impl Fn(&str, u64) -> View) -> Outcome {
    let view = |replica: &str, ms| if ms < 10 { Some(("a", 1)) } else { view(replica, ms) };
    let endpoints = ["b", "a", "c"].map(String::from).to_vec();
    let replicas = PartitionTopology { endpoints, ..PartitionTopology::default() };
    let mut client = SimulatedClient::new(Duration::from_secs(12), seed);
    client.write("put".into(), at(20_000));
    let mut outcome = Outcome::default();
    let mut unanswered = Vec::new();
    for ms in 0..20_000 {
        if let Some(address) = client.tick(at(ms), &replicas) {
            outcome.connections.push(address);
            unanswered.clear();
        }
        for request in client.next_frame(at(ms)).unwrap_or_default().requests {
            if let Some(request::Body::Propose(it)) = &request.body {
                outcome.attempts.push((it.session_id, it.sequence));
            }
            unanswered.push(request);
        }
        let replica = outcome.connections.last().unwrap();
        if let Some(known) = view(replica, ms) {
            let leads = known.0 == replica;
            let is_ready = |it: &mut synod_proto::session::v1::Request| {
                !leads || ms >= writes_from_ms || !matches!(it.body, Some(request::Body::Propose(_)))
            };
            let replies = Vec::from_iter(unanswered.extract_if(.., is_ready).map(|it| {
                let body = match it.body {
                    _ if !leads => return error(it.tag, known),
                    Some(request::Body::Open(_)) => reply::Body::Opened(Opened { session_id: 7 }),
                    _ => reply::Body::Result("".into()),
                };
                Reply { tag: it.tag, index: 0, body: Some(body) }
            }));
            if !replies.is_empty() {
                client.receive(at(ms), ServerFrame { replies, deliveries: Vec::new() });
            }
        }
        if let Some((asked, _)) = client.poll_leader(at(ms), &replicas) {
            if let Some(known) = view(&asked, ms) {
                client.leader_polled(at(ms), &asked, error(1, known));
            }
            outcome.questions.push(asked);
        }
        if let Some((_, answer)) = client.take_answers().pop() {
            answer.unwrap();
            assert!(outcome.attempts.iter().all(|it| *it == (7, 1)), "{outcome:?}");
            return Outcome { done_ms: ms, ..outcome };
        }
    }
    panic!("{outcome:?}");
}

/// The view of a replica that responds, if `c` is elected at a time.
fn election(ms: u64, elected_ms: u64) -> View {
    Some(if ms < elected_ms { ("a", 1) } else { ("c", 2) })
}

#[test]
fn write_follows_the_election_while_the_leader_and_any_follower_are_silent() {
    for (seed, elected_ms) in (0..).zip((1_000..2_000).step_by(37)) {
        for silent in [&["a"][..], &["a", "b"]] {
            let view = |it: &str, ms| election(ms, elected_ms).filter(|_| !silent.contains(&it));
            let outcome = run(seed, 10, view);
            assert!(outcome.done_ms <= elected_ms + elected_ms / 8, "{elected_ms}: {outcome:?}");
            assert_eq!(outcome.connections, ["b", "a", "c"]);
            assert_eq!(outcome.attempts.len(), 2);
        }
    }
}

#[test]
fn slow_leader_that_answers_keep_alives_causes_no_question() {
    let outcome = run(0, 8_000, |_, _| Some(("a", 1)));
    assert_eq!((outcome.done_ms, outcome.attempts.len(), outcome.questions.len()), (8_000, 1, 0));
}

#[test]
fn leader_that_returns_before_an_election_gets_no_retry() {
    for other in [Some(("a", 1)), Some(("a", 2)), None] {
        let view = |it: &str, ms| if it == "a" { (ms >= 2_900).then_some(("a", 1)) } else { other };
        let outcome = run(0, 10, view);
        assert_eq!((outcome.done_ms, outcome.attempts.len()), (2_900, 1));
        assert_eq!(outcome.connections, ["b", "a"]);
        assert!(outcome.questions.len() <= if other.is_some() { 30 } else { 3 }, "{outcome:?}");
    }
}

#[test]
fn old_leader_that_returns_does_not_attract_the_write_from_a_silent_successor() {
    let outcome = run(0, 10, |it, ms| match it {
        "a" => (ms >= 1_500).then_some(("a", 1)),
        "b" => election(ms, 1_100),
        _ => election(ms, 1_100).filter(|_| ms >= 3_000),
    });
    assert!(outcome.questions.contains(&"a".to_owned()));
    assert_eq!(outcome.connections, ["b", "a", "c"]);
    assert_eq!(outcome.done_ms, 3_000);
}

#[test]
fn write_follows_a_second_election_if_the_successor_is_silent_too() {
    let outcome = run(0, 10, |it, ms| match (it, ms) {
        ("a" | "b", 2_400..) => Some(("a", 3)),
        ("b", _) => election(ms, 1_100),
        _ => None,
    });
    assert_eq!(outcome.connections, ["b", "a", "c", "a"]);
    assert!(outcome.done_ms < 2_550, "{outcome:?}");
}

#[test]
fn only_address_is_asked_again_at_growing_intervals_if_it_is_silent() {
    let mut schedule = Schedule::new("service", at(0), 0);
    let asked = (0..3_000).filter(|ms| schedule.next(at(*ms), &["service".to_owned()]).is_some());
    let asked = Vec::from_iter(asked);
    assert_eq!((&asked[..2], asked.len()), (&[500, 800][..], 5), "{asked:?}");
}

#[test]
fn busy_leader_is_not_left_for_another_name_of_itself() {
    for endpoints in [&["alias"][..], &["alias", "b", "c"]] {
        let endpoints = Vec::from_iter(endpoints.iter().map(ToString::to_string));
        let mut schedule = Schedule::new("alias", at(0), 0);
        let mut questions = 0;
        for now in (0..3_000).map(at) {
            if let Some(question) = schedule.next(now, &endpoints) {
                assert_eq!(question.address, "alias");
                assert!(!schedule.responded(now, &question.address));
                questions += 1;
            }
        }
        assert_eq!(questions, 5);
    }
}
