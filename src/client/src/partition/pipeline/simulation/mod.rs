//! The pipeline against a simulated partition, with lost connections and pauses of the client. Each seed is one run.
//!
//! Invariants:
//! - The outcome of a write matches how often it was executed. Every write has an outcome.
//! - The client reports the end of a session only if the session has ended.
//! - While the client treats a session as alive, the session exists.

mod server;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use synod_proto::session::v1::ServerFrame;

use self::server::{Connection, Event, Schedule, Server};
use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);

/// The client writes for this long.
const WRITING: Duration = Duration::from_secs(20);
/// Time for the outcomes of the last writes.
const FINISHING: Duration = Duration::from_secs(10);
const STEP: Duration = Duration::from_millis(10);

/// Seeds of the test.
const SEEDS: Range<u64> = 0..20;

struct Simulation {
    schedule: Schedule,
    server: Server,
    pipeline: Pipeline,
    connection: Option<Connection>,
    last_connection: Connection,
    /// When the last frame on the connection arrives. Later frames do not overtake it.
    last_arrival: Monotonic,
    last_id: RequestId,
    /// The outcomes of all writes.
    writes: BTreeMap<Bytes, oneshot::Receiver<Result<Answer>>>,
    /// All sessions that the client has opened.
    sessions: BTreeMap<SessionId, Arc<SessionLiveness>>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut schedule = Schedule::new(seed);
        let settings = Settings::new(SESSION_TIMEOUT, MILLISECOND * 1_500, String::new());
        let keep_alive_ms = if schedule.one_in(2) { 400 } else { 2 };
        Self {
            server: Server::new(keep_alive_ms),
            pipeline: Pipeline::new(settings, Arc::default(), schedule.below(u64::MAX)),
            connection: None,
            last_connection: 0,
            last_arrival: schedule.now,
            last_id: 0,
            writes: BTreeMap::new(),
            sessions: BTreeMap::new(),
            schedule,
        }
    }

    /// Runs the simulation. Returns the first violated invariant.
    fn run(mut self) -> Result<(), String> {
        let stops_writing = self.schedule.now + WRITING;
        let mut resumes_at = self.schedule.now;
        while self.schedule.now < stops_writing + FINISHING {
            self.schedule.now = self.schedule.now + STEP;
            let (now, writes) = (self.schedule.now, self.schedule.now < stops_writing);
            self.server.expire(now);
            while let Some(event) = self.schedule.next() {
                self.event(event, resumes_at);
            }
            if resumes_at > now {
                continue;
            }
            if writes {
                self.use_client();
            }
            self.drive_pipeline();
            self.check_sessions()?;
            if writes && self.schedule.one_in(400) {
                resumes_at = now + self.schedule.delay(9_000);
            }
        }
        self.check_writes()
    }

    fn event(&mut self, event: Event, resumes_at: Monotonic) {
        let Self { schedule, server, .. } = self;
        match event {
            Event::Request(from, request) => server.request(schedule, from, request),
            Event::Open(to, tag) => server.open(schedule, to, tag),
            Event::Commit(to, tag, propose) => server.commit(schedule, to, tag, propose),
            // A paused client receives nothing.
            Event::Reply(..) if resumes_at > schedule.now => schedule.at(resumes_at, event),
            Event::Reply(to, reply) => {
                if self.connection == Some(to) {
                    let frame = ServerFrame { replies: vec![reply], deliveries: Vec::new() };
                    self.pipeline.receive(schedule.now, frame);
                    if self.pipeline.redirect().is_some() {
                        self.disconnect();
                    }
                }
            }
        }
    }

    fn disconnect(&mut self) {
        if self.connection.take().is_some() {
            self.pipeline.disconnected(None);
        }
    }

    /// Writes, abandons writes and loses connections, at random.
    fn use_client(&mut self) {
        if self.schedule.one_in(3) {
            self.last_id += 1;
            let command = Bytes::from(self.last_id.to_string());
            let scope = if self.schedule.one_in(10) { SessionScope::Current } else { SessionScope::Any };
            let work = Work::Write { command: command.clone(), scope };
            let deadline = Some(self.schedule.now + MILLISECOND + self.schedule.delay(6_000));
            let (answer, answered) = oneshot::channel();
            self.pipeline.submit(Request {
                id: self.last_id,
                work,
                deadline,
                answer: Some(answer),
                trace_id: None,
            });
            self.writes.insert(command, answered);
        }
        if self.schedule.one_in(300) {
            self.pipeline.abandon(self.last_id.saturating_sub(self.schedule.below(5)));
        }
        if self.schedule.one_in(150) {
            self.disconnect();
        }
    }

    /// Does what the task that owns a pipeline does.
    fn drive_pipeline(&mut self) {
        let now = self.schedule.now;
        self.pipeline.tick(now);
        if self.pipeline.is_stalled(now) {
            self.disconnect();
        }
        if self.connection.is_none() && self.pipeline.needs_connection() && self.schedule.one_in(5) {
            self.last_connection += 1;
            self.connection = Some(self.last_connection);
            self.last_arrival = now;
            self.pipeline.connected(now);
        }
        if let Some(connection) = self.connection
            && let Some(frame) = self.pipeline.next_frame(now)
        {
            // A frame can still arrive long after its connection was lost.
            let delay_ms = if self.schedule.one_in(30) { 2_500 } else { 2 };
            self.last_arrival = self.last_arrival.max(now + self.schedule.delay(delay_ms));
            for request in frame.requests {
                self.schedule.at(self.last_arrival, Event::Request(connection, request));
            }
        }
    }

    fn check_sessions(&mut self) -> Result<(), String> {
        if let Some(open) = self.pipeline.session.open() {
            self.sessions.insert(open.liveness.session(), open.liveness.clone());
        }
        for (session, liveness) in &self.sessions {
            let exists = self.server.has_session(session.get());
            if liveness.has_ended() && exists {
                return Err(format!("the client reports the end of session {session}, which is alive"));
            }
            let is_alive = !liveness.has_ended() && liveness.validity().lost_at() > self.schedule.now;
            if is_alive && !exists {
                return Err(format!("the client treats session {session} as alive, which has ended"));
            }
        }
        Ok(())
    }

    fn check_writes(mut self) -> Result<(), String> {
        for (command, outcome) in &mut self.writes {
            let outcome = outcome.try_recv().map_err(|_| format!("write {command:?} has no outcome"))?;
            let executions = self.server.executions(command);
            let is_true = match &outcome {
                Ok(answer) => executions == 1 && answer.result == command,
                Err(error) if error.may_have_happened() || error.code() == ErrorCode::Cancelled => {
                    executions <= 1
                }
                Err(_) => executions == 0,
            };
            if !is_true {
                return Err(format!("write {command:?} was executed {executions} times: {outcome:?}"));
            }
        }
        Ok(())
    }
}

#[test]
fn pipeline_reports_what_happened_on_the_server() {
    let violations: Vec<_> = SEEDS
        .filter_map(|seed| Simulation::new(seed).run().err().map(|error| format!("seed {seed}: {error}")))
        .collect();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
