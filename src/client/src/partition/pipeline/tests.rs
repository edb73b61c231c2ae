//! The pipeline against a scripted server.

use bytes::Bytes;
use synod_proto::session::v1 as wire;
use synod_proto::session::v1::request::Body as RequestBody;
use synod_proto::session::v1::{
    Chunk, Consistency, Delivery, Opened, Propose, Reply, ServerFrame, Watching, reply,
};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Position, SessionId};
use tokio::sync::mpsc;
use tokio::sync::oneshot::error::TryRecvError;

use super::sending::{FRAME_REQUESTS_MAX, IN_FLIGHT_MAX};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const START: Monotonic = Monotonic::from_nanos(1_000_000_000_000);
const SESSION: u64 = 77;

struct Client {
    pipeline: Pipeline,
    now: Monotonic,
    last_id: RequestId,
}

type Answered = oneshot::Receiver<Result<Answer>>;

/// A sent request: its tag and body.
type Sent = (u64, RequestBody);

impl Client {
    fn new() -> Self {
        let settings = Settings::new(SECOND * 20, SECOND * 3, "test".to_owned());
        Self { pipeline: Pipeline::new(settings, Arc::default(), 1), now: START, last_id: 0 }
    }

    fn connected() -> Self {
        let mut client = Self::new();
        client.pipeline.connected(client.now);
        client
    }

    /// A client with an open session.
    fn in_session() -> Self {
        let mut client = Self::connected();
        let mut first = client.write("first");
        let sent = client.send();
        assert!(matches!(sent.as_slice(), [(_, RequestBody::Open(_))]), "{sent:?}");
        client.answer(sent[0].0, reply::Body::Opened(Opened { session_id: SESSION }));
        let sent = client.send();
        client.succeed(sent[0].0);
        assert!(first.try_recv().unwrap().is_ok());
        client
    }

    fn submit(&mut self, work: Work) -> Answered {
        let (answer, answered) = oneshot::channel();
        self.last_id += 1;
        let deadline = Some(self.now + SECOND * 10);
        self.pipeline.submit(Request {
            id: self.last_id,
            work,
            deadline,
            answer: Some(answer),
            trace_id: None,
        });
        answered
    }

    fn write(&mut self, command: &'static str) -> Answered {
        self.write_in(command, SessionScope::Any)
    }

    fn write_in(&mut self, command: &'static str, scope: SessionScope) -> Answered {
        self.submit(Work::Write { command: command.into(), scope })
    }

    fn read(&mut self) -> Answered {
        self.submit(Work::Read { query: Bytes::new(), consistency: Consistency::Linearizable })
    }

    fn send(&mut self) -> Vec<Sent> {
        self.pipeline.tick(self.now);
        let wants_to_send = self.pipeline.wants_to_send(self.now);
        let frame = self.pipeline.next_frame(self.now);
        assert_eq!(wants_to_send, frame.is_some());
        frame
            .unwrap_or_default()
            .requests
            .into_iter()
            .map(|request| (request.tag, request.body.unwrap()))
            .collect()
    }

    /// Sends a frame, and returns the tag and content of each write in it.
    fn send_writes(&mut self) -> Vec<(u64, Propose)> {
        let sent = self.send().into_iter();
        sent.filter_map(|(tag, body)| match body {
            RequestBody::Propose(propose) => Some((tag, propose)),
            _ => None,
        })
        .collect()
    }

    fn answer(&mut self, tag: u64, body: reply::Body) {
        let replies = vec![Reply { tag, index: 5, body: Some(body) }];
        self.pipeline.receive(self.now, ServerFrame { replies, deliveries: Vec::new() });
    }

    fn succeed(&mut self, tag: u64) {
        self.answer(tag, reply::Body::Result(Bytes::from_static(b"done")));
    }

    fn reject(&mut self, tag: u64, error: Error) {
        self.answer(tag, reply::Body::Error(synod_types::Error::from(error).into()));
    }

    fn reconnect(&mut self) {
        self.pipeline.disconnected(None);
        self.pipeline.connected(self.now);
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.pipeline.tick(self.now);
    }

    /// Runs until no request is pending, on a network that needs `transfer` for each read or write of a frame. Returns the
    /// times at which keep-alives have arrived.
    fn finish_on_slow_network(&mut self, transfer: Duration) -> Vec<Monotonic> {
        let is_keep_alive = |(_, body): &Sent| matches!(body, RequestBody::KeepAlive(_));
        let mut frames = VecDeque::<(Monotonic, Vec<Sent>)>::new();
        let mut keep_alives = Vec::new();
        while !self.pipeline.pending.is_empty() {
            self.pass(SECOND / 10);
            if self.pipeline.is_stalled(self.now) {
                self.reconnect();
                frames.clear();
            }
            let sent = self.send();
            if !sent.is_empty() {
                let start = frames.back().map_or(self.now, |(arrival, _)| *arrival);
                let arrival = sent.iter().filter(|it| !is_keep_alive(it)).fold(start, |at, _| at + transfer);
                frames.push_back((arrival, sent));
            }
            while let Some((_, arrived)) = frames.pop_front_if(|(arrival, _)| *arrival <= self.now) {
                keep_alives.extend(arrived.iter().any(is_keep_alive).then_some(self.now));
                arrived.iter().for_each(|(tag, _)| self.succeed(*tag));
            }
        }
        keep_alives
    }
}

fn sequences(sent: &[(u64, Propose)]) -> Vec<u64> {
    sent.iter().map(|(_, propose)| propose.sequence).collect()
}

fn not_leader() -> Error {
    Error::new(ErrorCode::NotLeader, "member 2 leads")
}

#[test]
fn first_write_opens_a_session_and_reads_need_none() {
    let mut client = Client::connected();
    let _read = client.read();
    assert!(matches!(client.send().as_slice(), [(_, RequestBody::Query(_))]));
    let _write = client.write("a");
    assert!(matches!(client.send().as_slice(), [(_, RequestBody::Open(_))]));
    assert_eq!(client.send(), [], "the write waits for its session");
}

#[test]
fn sequence_numbers_increase_and_are_acknowledged_without_gaps() {
    let mut client = Client::in_session();
    let answers: Vec<_> = (0..3).map(|_| client.write("a")).collect();
    let sent = client.send_writes();
    assert_eq!(sequences(&sent), [2, 3, 4]);
    assert!(sent.iter().all(|(_, propose)| propose.session_id == SESSION && propose.acknowledged == 1));
    client.succeed(sent[2].0);
    client.succeed(sent[1].0);
    let _write = client.write("b");
    assert_eq!(client.send_writes()[0].1.acknowledged, 1, "2 is not answered");
    client.succeed(sent[0].0);
    let _write = client.write("c");
    assert_eq!(client.send_writes()[0].1.acknowledged, 4, "5 is not answered");
    for mut answer in answers {
        assert_eq!(answer.try_recv().unwrap().unwrap().liveness.unwrap().session(), SessionId(SESSION));
    }
}

#[test]
fn writes_are_sent_again_in_order_with_the_same_sequence_after_a_lost_connection() {
    let mut client = Client::in_session();
    let _writes: Vec<_> = (0..3).map(|_| client.write("a")).collect();
    let sent = client.send_writes();
    client.succeed(sent[1].0);
    client.reconnect();
    let _late = client.write("b");
    let again = client.send_writes();
    assert_eq!(sequences(&again), [2, 4, 5]);
    assert!(again.iter().all(|(tag, _)| *tag > sent[2].0), "no tag is used twice");
    client.succeed(sent[0].0);
    assert_eq!(client.pipeline.pending.len(), 3, "responses of the old stream are ignored");
}

#[test]
fn new_stream_starts_with_a_keep_alive() {
    let mut client = Client::in_session();
    client.reconnect();
    assert!(matches!(client.send().as_slice(), [(_, RequestBody::KeepAlive(_))]));
}

#[test]
fn keep_alives_are_sent_every_quarter_timeout_and_count_from_their_send_time() {
    let mut client = Client::in_session();
    let liveness = client.pipeline.session.open().unwrap().liveness.clone();
    let opened = liveness.validity();
    assert_eq!(client.pipeline.deadline(client.now), Some(START + SECOND * 5));
    client.pass(SECOND * 5);
    let sent = client.send();
    assert!(matches!(sent.as_slice(), [(_, RequestBody::KeepAlive(_))]), "{sent:?}");
    client.pass(SECOND);
    assert_eq!(client.send(), [], "one at a time");
    client.succeed(sent[0].0);
    assert_eq!(liveness.validity(), crate::ownership::Validity::new(START + SECOND * 25, SECOND * 20));
    assert_ne!(liveness.validity(), opened);
}

#[test]
fn redirected_write_keeps_its_sequence() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.reject(sent[0].0, not_leader());
    assert_eq!(client.pipeline.redirect(), Some(Redirect { leader: None }));
    client.reconnect();
    let again = client.send_writes();
    assert_eq!(sequences(&again), [2]);
    client.succeed(again[0].0);
    assert!(write.try_recv().unwrap().is_ok());
}

#[test]
fn overload_is_retried_later_and_a_conflict_is_returned() {
    let mut client = Client::in_session();
    let mut overloaded = client.write("a");
    let mut conflict = client.write("b");
    let sent = client.send_writes();
    client.reject(sent[0].0, Error::new(ErrorCode::ResourceExhausted, "too much"));
    client.reject(sent[1].0, Error::new(ErrorCode::Conflict, "another version"));
    assert_eq!(conflict.try_recv().unwrap().unwrap_err().code(), ErrorCode::Conflict);
    assert_eq!(client.send_writes(), []);
    let at = client.pipeline.deadline(client.now).unwrap();
    assert!(at.since(client.now) <= Duration::from_millis(10));
    client.pass(at.since(client.now));
    let again = client.send_writes();
    assert_eq!(sequences(&again), [2]);
    assert!(matches!(overloaded.try_recv(), Err(TryRecvError::Empty)));
}

#[test]
fn overload_is_returned_at_the_deadline() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.reject(sent[0].0, Error::new(ErrorCode::ResourceExhausted, "too much"));
    client.pass(SECOND * 10);
    let error = write.try_recv().unwrap().unwrap_err();
    assert_eq!(error.code(), ErrorCode::ResourceExhausted, "{error}");
    assert!(!error.may_have_happened() && error.is_retryable(), "{error}");
}

#[test]
fn limit_that_is_the_result_of_a_write_is_returned() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    let error = synod_types::Error::new(ErrorCode::ResourceExhausted, "the lock has 10000 waiters");
    client.answer(sent[0].0, reply::Body::Error(WireError { is_final: true, ..error.into() }));
    assert_eq!(write.try_recv().unwrap().unwrap_err().code(), ErrorCode::ResourceExhausted);
}

#[test]
fn write_that_a_node_does_not_support_fails_with_the_version_to_install() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.reject(sent[0].0, Error::new(ErrorCode::NotSupported, "unknown command"));
    let error = write.try_recv().unwrap().unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::NotSupported, false));
    assert_eq!(
        error.message(),
        "unknown command (this client needs Synod 0.1.3 or later on all nodes, at feature level 5 or higher)"
    );
}

#[test]
fn rejection_of_a_repeated_write_is_ambiguous_unless_it_is_from_the_log() {
    for code in [ErrorCode::NotSupported, ErrorCode::Invalid, ErrorCode::Forbidden] {
        for is_final in [false, true] {
            let mut client = Client::in_session();
            let mut write = client.write("a");
            client.send_writes();
            client.reconnect();
            let again = client.send_writes();
            let error = synod_types::Error::new(code, "rejected");
            client.answer(again[0].0, reply::Body::Error(WireError { is_final, ..error.into() }));
            assert_eq!(write.try_recv().unwrap().unwrap_err().may_have_happened(), !is_final, "{code}");
        }
    }
}

/// What it took to complete the writes of [`write_at_session_limit`].
#[derive(Debug)]
struct Cost {
    time: Duration,
    requests: usize,
    round_trips: usize,
}

const WRITES_AT_LIMIT: usize = 2_000;

/// Writes to a server whose session has space for ten results. The server accepts only the write after the acknowledged
/// ones, and those that fit. A round trip takes no time.
fn write_at_session_limit(is_in_order: bool) -> Cost {
    const RESULTS_MAX: usize = 10;
    let mut client = Client::in_session();
    let mut writes: Vec<_> = (0..WRITES_AT_LIMIT).map(|_| client.write("a")).collect();
    let (mut results, mut sent, mut round_trips) = (BTreeSet::new(), 0, 0);
    while !writes.is_empty() {
        while let mut requests = client.send_writes()
            && !requests.is_empty()
        {
            sent += requests.len();
            round_trips += 1;
            if !is_in_order {
                requests.reverse();
            }
            for (tag, propose) in requests {
                results.retain(|sequence| *sequence > propose.acknowledged);
                let is_next = propose.sequence == propose.acknowledged + 1;
                if results.len() < RESULTS_MAX || is_next || results.contains(&propose.sequence) {
                    results.insert(propose.sequence);
                    client.succeed(tag);
                } else {
                    client.reject(tag, Error::new(ErrorCode::ResourceExhausted, "too many results"));
                }
            }
        }
        client.pass(Duration::from_millis(10));
        writes.retain_mut(|write| match write.try_recv() {
            // A write that timed out has an answer too.
            Ok(outcome) => outcome.map(|_| false).unwrap(),
            Err(_) => true,
        });
    }
    Cost { time: client.now.since(START), requests: sent, round_trips }
}

#[test]
fn writes_make_progress_while_session_is_at_its_limit() {
    // The first copy can arrive last. Then the results of the last writes use the space until all others are answered.
    let cost = write_at_session_limit(false);
    assert!(cost.time < SECOND * 9, "{cost:?}");
    assert!(cost.requests < WRITES_AT_LIMIT * 4, "{cost:?}");
}

#[test]
fn writes_use_the_space_that_acknowledgments_free() {
    let cost = write_at_session_limit(true);
    assert!(cost.time < SECOND, "{cost:?}");
    assert!(cost.round_trips < WRITES_AT_LIMIT / 8, "ten writes fit in each round trip: {cost:?}");
    assert!(cost.requests < WRITES_AT_LIMIT * 2, "{cost:?}");
}

#[test]
fn overloaded_server_gets_few_requests() {
    let mut client = Client::in_session();
    let _writes: Vec<_> = (0..2_000).map(|_| client.write("a")).collect();
    let mut sent = 0;
    for _ in 0..900 {
        while let requests = client.send_writes()
            && !requests.is_empty()
        {
            sent += requests.len();
            for (tag, _) in requests {
                client.reject(tag, Error::new(ErrorCode::ResourceExhausted, "too many writes in flight"));
            }
        }
        client.pass(Duration::from_millis(10));
    }
    assert!(sent < FRAME_REQUESTS_MAX + 100, "one full frame, then single writes with delays: {sent}");
}

#[test]
fn assigned_writes_are_sent_again_when_no_other_sequence_number_is_free() {
    let mut client = Client::in_session();
    let _writes: Vec<_> = (0..10_000).map(|_| client.write("a")).collect();
    let first = client.send_writes();
    for (tag, _) in &first[1..] {
        client.succeed(*tag);
    }
    while let sent = client.send_writes()
        && !sent.is_empty()
    {
        sent.iter().for_each(|(tag, _)| client.succeed(*tag));
    }
    client.reconnect();
    assert_eq!(client.send_writes()[0].1.sequence, first[0].1.sequence);
}

#[test]
fn timeout_of_an_unsent_write_is_not_ambiguous() {
    let mut client = Client::new();
    let mut write = client.write("a");
    client.pipeline.disconnected(Some(Error::new(ErrorCode::Unavailable, "connection refused")));
    client.pass(SECOND * 10);
    let error = write.try_recv().unwrap().unwrap_err();
    assert_eq!(error.code(), ErrorCode::Timeout);
    assert!(!error.may_have_happened());
    assert!(error.to_string().ends_with("nothing was written: connection refused"), "{error}");
}

#[test]
fn timeout_of_a_sent_write_is_ambiguous_and_of_a_read_is_not() {
    let mut client = Client::in_session();
    let (mut write, mut read) = (client.write("a"), client.read());
    assert_eq!(client.send().len(), 2);
    client.pass(SECOND * 10);
    assert!(write.try_recv().unwrap().unwrap_err().may_have_happened());
    assert!(!read.try_recv().unwrap().unwrap_err().may_have_happened());
}

#[test]
fn timeout_names_the_connection_problem_instead_of_the_redirect() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    client.pipeline.disconnected(Some(Error::new(ErrorCode::Unavailable, "all connections are in use")));
    client.pipeline.connected(client.now);
    let sent = client.send_writes();
    client.reject(sent[0].0, not_leader());
    client.pass(SECOND * 10);
    let error = write.try_recv().unwrap().unwrap_err();
    assert!(error.message().contains("all connections are in use"), "{error}");
}

#[test]
fn timeout_of_a_rejected_write_is_not_ambiguous() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.reject(sent[0].0, not_leader());
    client.pass(SECOND * 10);
    assert!(!write.try_recv().unwrap().unwrap_err().may_have_happened());
}

#[test]
fn abandoned_write_is_not_sent_again_and_does_not_delay_acknowledgement() {
    let mut client = Client::in_session();
    let abandoned = client.write("a");
    client.send_writes();
    drop(abandoned);
    client.pipeline.abandon(client.last_id);
    let _write = client.write("b");
    let sent = client.send_writes();
    assert_eq!((sent[0].1.sequence, sent[0].1.acknowledged), (3, 2));
    client.reconnect();
    assert_eq!(sequences(&client.send_writes()), [3]);
}

#[test]
fn abandoned_write_is_acknowledged_after_all_earlier_writes() {
    let mut client = Client::in_session();
    let _waits = client.write("a");
    let _given_up = client.write("b");
    let sent = client.send_writes();
    client.pipeline.abandon(client.last_id);
    let _later = client.write("c");
    assert_eq!(client.send_writes()[0].1.acknowledged, 1, "the first may have to be sent again");
    client.succeed(sent[0].0);
    let _last = client.write("d");
    assert_eq!(client.send_writes()[0].1.acknowledged, 3);
}

#[test]
fn write_abandoned_before_sending_needs_no_session() {
    let mut client = Client::connected();
    let abandoned = client.write("a");
    drop(abandoned);
    client.pipeline.abandon(client.last_id);
    assert_eq!(client.send(), []);
    assert!(!client.pipeline.needs_connection());
}

#[test]
fn write_rejected_by_an_ended_session_continues_under_the_next_one() {
    let mut client = Client::in_session();
    let liveness = client.pipeline.session.open().unwrap().liveness.clone();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.reject(sent[0].0, session_over());
    assert!(liveness.has_ended());
    assert!(matches!(write.try_recv(), Err(TryRecvError::Empty)), "it continues under the next session");
    let sent = client.send();
    assert!(matches!(sent.as_slice(), [(_, RequestBody::Open(_))]), "{sent:?}");
    client.answer(sent[0].0, reply::Body::Opened(Opened { session_id: 99 }));
    let sent = client.send_writes();
    assert_eq!((sent[0].1.session_id, sent[0].1.sequence), (99, 1));
    client.succeed(sent[0].0);
    assert!(write.try_recv().unwrap().is_ok());
}

#[test]
fn write_sent_before_a_lost_connection_is_ambiguous_after_session_end() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    client.send_writes();
    client.pipeline.disconnected(None);
    client.pipeline.connected(client.now);
    let sent = client.send();
    let keep_alive = sent.iter().find(|(_, body)| matches!(body, RequestBody::KeepAlive(_))).unwrap().0;
    client.reject(keep_alive, session_over());
    let propose = sent.iter().find(|(_, body)| matches!(body, RequestBody::Propose(_))).unwrap().0;
    client.reject(propose, session_over());
    let error = write.try_recv().unwrap().unwrap_err();
    assert_eq!(error.code(), ErrorCode::SessionNotFound);
    assert!(error.may_have_happened());
}

#[test]
fn unknown_outcome_is_resolved_by_sending_the_write_again() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.reject(sent[0].0, Error::ambiguous(ErrorCode::Unavailable, "leadership was lost"));
    client.pass(SECOND);
    let again = client.send_writes();
    assert_eq!(sequences(&again), [2]);
    client.succeed(again[0].0);
    assert!(write.try_recv().unwrap().is_ok());
}

#[test]
fn late_response_about_an_ended_session_does_not_end_its_successor() {
    let mut client = Client::in_session();
    client.pass(SECOND * 6);
    let mut write = client.write("a");
    let sent = client.send();
    let [(keep_alive, RequestBody::KeepAlive(_)), (propose, RequestBody::Propose(_))] = sent.as_slice()
    else {
        panic!("{sent:?}")
    };
    let session_over = || Error::new(ErrorCode::SessionNotFound, "the session has expired");
    client.reject(*propose, session_over());
    let open = client.send();
    client.answer(open[0].0, reply::Body::Opened(Opened { session_id: SESSION + 1 }));
    let sent = client.send();
    client.succeed(sent[0].0);
    let liveness = write.try_recv().unwrap().unwrap().liveness.unwrap();
    assert_eq!(liveness.session(), SessionId(SESSION + 1));
    client.reject(*keep_alive, session_over());
    assert!(!liveness.has_ended(), "the client gives up a session that the server keeps");
}

#[test]
fn session_bound_write_fails_after_session_end() {
    let mut client = Client::in_session();
    let session = SessionId(SESSION);
    let mut other = client.write_in("a", SessionScope::Only(SessionId(1)));
    assert_eq!(other.try_recv().unwrap().unwrap_err().code(), ErrorCode::SessionNotFound);
    let mut bound = client.write_in("b", SessionScope::Only(session));
    let sent = client.send_writes();
    client.reject(sent[0].0, session_over());
    let error = bound.try_recv().unwrap().unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::SessionNotFound, false));
    let mut current = client.write_in("c", SessionScope::Current);
    assert_eq!(current.try_recv().unwrap().unwrap_err().code(), ErrorCode::SessionNotFound);
    assert_eq!(client.send(), [], "no session is opened for it");
}

#[test]
fn server_is_stalled_if_silent_with_requests_in_flight() {
    let mut client = Client::connected();
    client.pass(SECOND * 60);
    assert!(!client.pipeline.is_stalled(client.now), "no request in flight");
    let _read = client.read();
    let sent = client.send();
    client.pass(SECOND * 3 - Duration::from_nanos(1));
    assert!(!client.pipeline.is_stalled(client.now));
    client.pass(Duration::from_nanos(1));
    assert!(client.pipeline.is_stalled(client.now));
    client.succeed(sent[0].0);
    client.pass(SECOND * 60);
    assert!(!client.pipeline.is_stalled(client.now), "no request in flight");
}

#[test]
fn server_that_answers_keep_alives_is_not_stalled_by_a_long_write() {
    let mut client = Client::in_session();
    let mut write = client.write("long");
    let long = client.send_writes()[0].0;
    while client.now < START + SECOND * 8 {
        client.now = client.pipeline.deadline(client.now).unwrap();
        assert!(!client.pipeline.is_stalled(client.now));
        for (tag, body) in client.send() {
            assert!(matches!(body, RequestBody::KeepAlive(_)), "{body:?}");
            client.succeed(tag);
        }
    }
    client.succeed(long);
    assert!(write.try_recv().unwrap().is_ok());
}

#[test]
fn bug_request_succeeds_if_its_transfer_takes_longer_than_the_stall_timeout() {
    for submit in [Client::read, |client: &mut Client| client.write("large")] {
        let mut client = Client::in_session();
        let mut answered = submit(&mut client);
        client.finish_on_slow_network(SECOND * 5);
        answered.try_recv().unwrap().unwrap();

        for _ in 0..3 {
            let start = client.now;
            let mut next = submit(&mut client);
            client.finish_on_slow_network(SECOND * 5);
            next.try_recv().unwrap().unwrap();
            assert!(client.now < start + SECOND * 6, "later requests need only one attempt");
        }
    }
}

#[test]
fn bug_writes_succeed_if_only_their_common_frame_is_too_large_for_the_network() {
    let mut client = Client::in_session();
    let chunk = Bytes::from(vec![0; 256 << 10]);
    let write = |_| client.submit(Work::Write { command: chunk.clone(), scope: SessionScope::Any });
    let mut writes = Vec::from_iter((0..4).map(write));
    client.finish_on_slow_network(SECOND * 5 / 2);
    // The others reach their deadlines.
    for write in &mut writes[..2] {
        write.try_recv().unwrap().unwrap();
    }
}

#[test]
fn bug_writes_that_never_arrive_do_not_end_the_session() {
    for timeout in [SECOND * 12, SECOND * 15, SECOND * 20] {
        let mut client = Client::in_session();
        client.pipeline.settings = Settings::new(timeout, SECOND * 3, String::new());
        let mut times = vec![client.now];
        for _ in 0..10 {
            let mut write = client.write("too large for the network");
            times.extend(client.finish_on_slow_network(SECOND * 3_600));
            assert_eq!(write.try_recv().unwrap().unwrap_err().code(), ErrorCode::Timeout);
        }
        times.push(client.now);
        let longest = times.array_windows().map(|[before, after]| after.since(*before)).max().unwrap();
        // The write can also begin just before a keep-alive is due.
        assert!(longest + timeout / 4 < timeout, "no keep-alive for {longest:?} of {timeout:?}");
    }
}

#[test]
fn stall_timeout_grows_only_shortly_after_a_stall_and_unless_it_is_fixed() {
    for (pause, is_fixed, expected) in [(8, false, 9), (9, false, 3), (0, true, 3)] {
        let mut client = Client::connected();
        if is_fixed {
            client.pipeline.settings = client.pipeline.settings.with_fixed_stall_timeout(SECOND * 3);
        }
        let _first = client.read();
        client.send();
        client.pass(SECOND * 3);
        client.reconnect();
        client.finish_on_slow_network(Duration::ZERO);
        client.now = START + SECOND * (3 + pause);
        let _second = client.read();
        client.send();
        assert_eq!(client.pipeline.stalls_at(), Some(client.now + SECOND * expected), "after {pause} s");
    }
}

#[test]
fn write_is_sent_again_on_the_same_stream_while_another_is_in_progress() {
    let mut client = Client::in_session();
    let mut write = client.write("blocked");
    let (mut tag, first) = client.send_writes().remove(0);
    for _ in 0..8 {
        client.answer(tag, reply::Body::Error(Reason::WriteInProgress.error("wait").into()));
        assert!(client.pipeline.redirect().is_none() && client.send_writes().is_empty());
        client.pass(SECOND / 2);
        let (next, again) = client.send_writes().remove(0);
        assert_eq!(again, first);
        tag = next;
    }
    client.succeed(tag);
    assert!(write.try_recv().unwrap().is_ok());
}

#[test]
fn requests_in_flight_are_bounded() {
    let mut client = Client::in_session();
    let _reads: Vec<_> = (0..10_000).map(|_| client.read()).collect();
    let _writes: Vec<_> = (0..10_000).map(|_| client.write("a")).collect();
    let mut sent = Vec::new();
    loop {
        let frame = client.send();
        if frame.is_empty() {
            break;
        }
        assert!(frame.len() <= FRAME_REQUESTS_MAX + 2);
        sent.extend(frame);
    }
    assert!(sent.len() <= IN_FLIGHT_MAX + 1, "{}", sent.len());
    let writes = sent.iter().filter(|(_, body)| matches!(body, RequestBody::Propose(_))).count();
    assert!(
        (writes * 2).abs_diff(sent.len()) <= 2,
        "reads and writes alternate: {writes} writes of {}",
        sent.len()
    );
    client.succeed(sent[0].0);
    assert!((1..=2).contains(&client.send().len()));
}

#[test]
fn sequence_numbers_stay_close_to_an_unanswered_write() {
    let mut client = Client::in_session();
    let mut stuck = client.write("stuck");
    let first = client.send_writes()[0].0;
    let (mut last, mut waiting) = (2, Vec::new());
    loop {
        waiting.push(client.write("a"));
        let sent = client.send_writes();
        let Some((tag, propose)) = sent.first() else { break };
        last = propose.sequence;
        client.succeed(*tag);
        client.now = START;
    }
    assert!((7_000..10_000).contains(&last), "{last}: less than the server keeps results for");
    client.succeed(first);
    assert!(stuck.try_recv().unwrap().is_ok());
    assert_eq!(client.send_writes()[0].1.acknowledged, last);
}

#[test]
fn frames_are_bounded_in_bytes_and_oversized_requests_are_rejected() {
    let mut client = Client::in_session();
    let big = || Work::Write { command: vec![0; 700_000].into(), scope: SessionScope::Any };
    let _writes: Vec<_> = (0..4).map(|_| client.submit(big())).collect();
    assert_eq!(client.send_writes().len(), 2);
    assert_eq!(client.send_writes().len(), 2);
    let giant = Work::Read {
        query: vec![0; REQUEST_BYTES_MAX as usize + 1].into(),
        consistency: Consistency::Linearizable,
    };
    let error = client.submit(giant).try_recv().unwrap().unwrap_err();
    assert_eq!(error.code(), ErrorCode::Invalid);
}

#[test]
fn close_completes_pending_writes_then_closes_the_session() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    client.pipeline.close();
    let mut late = client.write("b");
    assert_eq!(late.try_recv().unwrap().unwrap_err().code(), ErrorCode::Cancelled);
    let sent = client.send_writes();
    assert!(!client.pipeline.is_closed());
    client.succeed(sent[0].0);
    assert!(write.try_recv().unwrap().is_ok());
    let sent = client.send();
    assert!(matches!(sent.as_slice(), [(_, RequestBody::Close(_))]), "{sent:?}");
    client.reject(sent[0].0, not_leader());
    assert!(!client.pipeline.is_closed());
    client.reconnect();
    let sent = client.send();
    assert!(matches!(sent.as_slice(), [(_, RequestBody::Close(_))]), "{sent:?}");
    client.succeed(sent[0].0);
    assert!(client.pipeline.is_closed());
}

#[test]
fn give_up_is_ambiguous_only_for_sent_writes() {
    let mut client = Client::in_session();
    let mut sent = client.write("a");
    client.send_writes();
    let mut unsent = client.write("b");
    client.pipeline.give_up();
    assert!(sent.try_recv().unwrap().unwrap_err().may_have_happened());
    assert!(!unsent.try_recv().unwrap().unwrap_err().may_have_happened());
}

#[test]
fn writes_fail_if_no_session_can_be_opened() {
    let mut client = Client::connected();
    let mut write = client.write("a");
    let sent = client.send();
    client.reject(sent[0].0, Error::new(ErrorCode::ResourceExhausted, "100000 sessions are open"));
    client.pass(SECOND);
    let sent = client.send();
    assert!(matches!(sent.as_slice(), [(_, RequestBody::Open(_))]), "the client tries again");
    client.reject(sent[0].0, Error::new(ErrorCode::ResourceExhausted, "100000 sessions are open"));
    client.pass(SECOND * 9);
    let error = write.try_recv().unwrap().unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::ResourceExhausted, false), "{error}");
    let mut write = client.write("b");
    let sent = client.send();
    client.reject(sent[0].0, Error::new(ErrorCode::Invalid, "a timeout of 1 ms is not allowed"));
    assert_eq!(write.try_recv().unwrap().unwrap_err().code(), ErrorCode::Invalid);
}

#[test]
fn unexpected_response_fails_only_its_request() {
    let mut client = Client::in_session();
    let mut write = client.write("a");
    let sent = client.send_writes();
    client.answer(999, reply::Body::Result(Bytes::new()));
    client.answer(sent[0].0, reply::Body::Chunk(Chunk::default()));
    let error = write.try_recv().unwrap().unwrap_err();
    assert_eq!((error.code(), error.may_have_happened()), (ErrorCode::Internal, true));
}

fn watch(client: &mut Client, capacity: usize) -> (RequestId, mpsc::Receiver<Result<WatchItem>>) {
    let (items, received) = mpsc::channel(capacity);
    client.last_id += 1;
    let watch = wire::Watch { primitive: 3, after_position: 4, ..Default::default() };
    client.pipeline.watch(WatchRequest { id: client.last_id, watch, items, needs_leader: false });
    (client.last_id, received)
}

fn deliver(client: &mut Client, tag: u64, position: u64) {
    let delivery = Delivery { tag, events: vec![Bytes::new()], position };
    let frame = ServerFrame { replies: Vec::new(), deliveries: vec![delivery] };
    client.pipeline.receive(client.now, frame);
}

#[test]
fn watch_receives_events_until_its_stream_is_lost() {
    let mut client = Client::connected();
    let (_, mut items) = watch(&mut client, 8);
    let sent = client.send();
    assert!(matches!(sent[0].1, RequestBody::Watch(wire::Watch { after_position: 4, .. })));
    client.answer(sent[0].0, reply::Body::Watching(Watching { position: 4, latest: 6 }));
    deliver(&mut client, sent[0].0, 6);
    assert_eq!(items.try_recv().unwrap().unwrap(), WatchItem::Started(Position(4), Position(6)));
    assert_eq!(items.try_recv().unwrap().unwrap(), WatchItem::Events(vec![Bytes::new()], Position(6)));
    client.pass(SECOND * 60);
    assert!(!client.pipeline.is_stalled(client.now), "a watch is not a request in flight");
    client.reconnect();
    assert_eq!(items.try_recv(), Err(mpsc::error::TryRecvError::Disconnected));
    assert_eq!(client.send(), []);
}

#[test]
fn watch_that_needs_the_leader_waits_for_the_end_of_a_search() {
    let mut client = Client::connected();
    client.pipeline.search();
    let (items, _received) = mpsc::channel(8);
    client.pipeline.watch(WatchRequest { id: 1, watch: wire::Watch::default(), items, needs_leader: true });
    let sent = client.send();
    assert!(matches!(sent.as_slice(), [(_, RequestBody::KeepAlive(_))]), "{sent:?}");
    assert_eq!(client.send(), []);
    client.succeed(sent[0].0);
    assert!(matches!(client.send().as_slice(), [(_, RequestBody::Watch(_))]));
}

#[test]
fn bug_many_watches_and_cancellations_are_split_into_frames() {
    let frame_lengths = |client: &mut Client| -> Vec<usize> {
        std::iter::repeat_with(|| client.send().len()).take_while(|length| *length > 0).collect()
    };
    let mut client = Client::connected();
    let watches: Vec<_> = (0..=2 * FRAME_REQUESTS_MAX).map(|_| watch(&mut client, 1)).collect();
    assert_eq!(frame_lengths(&mut client), [FRAME_REQUESTS_MAX, FRAME_REQUESTS_MAX, 1]);
    for (id, _) in watches {
        client.pipeline.cancel_watch(id);
    }
    assert_eq!(frame_lengths(&mut client), [FRAME_REQUESTS_MAX, FRAME_REQUESTS_MAX, 1]);
}

#[test]
fn bug_watches_with_long_filters_are_split_into_frames() {
    let mut client = Client::connected();
    let (items, _received) = mpsc::channel(1);
    for id in 1..=6 {
        let filter = Some(wire::watch::Filter::Key(vec![b'k'; 60_000].into()));
        let watch = wire::Watch { filter, ..Default::default() };
        client.pipeline.watch(WatchRequest { id, watch, items: items.clone(), needs_leader: false });
    }
    assert_eq!([client.send().len(), client.send().len()], [4, 2]);
}

#[test]
fn slow_watch_is_cancelled() {
    let mut client = Client::connected();
    let (_, mut items) = watch(&mut client, 2);
    let tag = client.send()[0].0;
    client.answer(tag, reply::Body::Watching(Watching { position: 4, latest: 6 }));
    deliver(&mut client, tag, 5);
    deliver(&mut client, tag, 6);
    deliver(&mut client, tag, 7);
    let cancelled = client.send();
    assert!(
        matches!(cancelled.as_slice(), [(_, RequestBody::CancelWatch(cancel))] if cancel.watch == tag),
        "{cancelled:?}"
    );
    assert!(items.try_recv().is_ok() && items.try_recv().is_ok(), "buffered items are delivered");
    assert_eq!(items.try_recv(), Err(mpsc::error::TryRecvError::Disconnected));
}

#[test]
fn dropped_watch_is_cancelled_and_failed_watch_returns_its_error() {
    let mut client = Client::connected();
    let (id, _items) = watch(&mut client, 8);
    let (_, mut lost) = watch(&mut client, 8);
    let sent = client.send();
    client.pipeline.cancel_watch(id);
    assert!(matches!(client.send().as_slice(), [(_, RequestBody::CancelWatch(_))]));
    client.answer(sent[1].0, reply::Body::Watching(Watching { position: 4, latest: 6 }));
    client.reject(sent[1].0, Error::new(ErrorCode::Compacted, "too far back"));
    assert!(lost.try_recv().unwrap().is_ok());
    assert_eq!(lost.try_recv().unwrap().unwrap_err().code(), ErrorCode::Compacted);
    assert_eq!(lost.try_recv(), Err(mpsc::error::TryRecvError::Disconnected));
}

#[test]
fn cancellation_in_a_session_waits_for_a_request_an_event_or_a_keep_alive() {
    let causes: [fn(&mut Client, u64); 3] = [
        |client, _| drop(client.read()),
        |client, tag| deliver(client, tag, 5),
        |client, _| client.pass(SECOND * 10),
    ];
    for cause in causes {
        let mut client = Client::in_session();
        let (id, _items) = watch(&mut client, 8);
        let tag = client.send()[0].0;
        client.answer(tag, reply::Body::Watching(Watching { position: 4, latest: 6 }));
        client.pipeline.cancel_watch(id);
        assert_eq!(client.send(), []);
        cause(&mut client, tag);
        assert!(client.send().iter().any(|(_, body)| matches!(body, RequestBody::CancelWatch(_))));
    }
}

/// A follower rejects a read that is too large without waiting until it has the state that the client has seen.
#[test]
fn error_from_an_older_state_does_not_let_later_reads_go_back() {
    let mut client = Client::in_session();
    for index in [0, 3] {
        let mut rejected = client.read();
        let tag = client.send()[0].0;
        let error = synod_types::Error::new(ErrorCode::Invalid, "query too large");
        let replies = vec![Reply { tag, index, body: Some(reply::Body::Error(error.into())) }];
        client.pipeline.receive(client.now, ServerFrame { replies, deliveries: Vec::new() });
        assert!(rejected.try_recv().unwrap().is_err());
        let _answered = client.read();
        let sent = client.send();
        let [(tag, RequestBody::Query(query))] = sent.as_slice() else { panic!("{sent:?}") };
        assert_eq!(query.seen_index, 5, "the index of the earlier answers");
        client.succeed(*tag);
    }
}

/// 400 callers write in a loop to a server that executes 20 writes a second, and admits those of 7 seconds.
#[test]
fn bug_overloaded_server_gets_the_writes_that_can_still_succeed() {
    let mut client = Client::in_session();
    let mut callers: Vec<_> = (0..400).map(|_| client.write("a")).collect();
    let mut admitted = std::collections::VecDeque::new();
    let mut successes = 0;
    let mut refusals = 0;
    for step in 0..1_200 {
        for (tag, body) in client.send() {
            match body {
                RequestBody::Propose(_) if admitted.len() < 140 => admitted.push_back(tag),
                RequestBody::Propose(_) => {
                    client.reject(tag, Error::new(ErrorCode::ResourceExhausted, "overloaded"))
                }
                _ => client.succeed(tag),
            }
        }
        admitted.pop_front().into_iter().for_each(|tag| client.succeed(tag));
        client.pass(Duration::from_millis(50));
        for caller in &mut callers {
            let Ok(outcome) = caller.try_recv() else { continue };
            successes += usize::from(outcome.is_ok() && step >= 400);
            refusals += usize::from(outcome.is_err_and(|error| error.code() == ErrorCode::ResourceExhausted));
            *caller = client.write("a");
        }
    }
    assert!(successes >= 800 * 9 / 10, "{successes} of 800");
    assert!((1_000..10_000).contains(&refusals), "each caller waits 2 seconds or more: {refusals}");
}
