//! Logs slow requests with where their time went. Of names, it logs only those of the caller, the application and the primitive, and never keys or values.
//!
//! A replica traces one write and one read at a time, so all other requests cost only two comparisons. That is enough: the work of
//! a request has a budget, so a request is slow only if the disk, the other replicas or the thread are, and these delay all
//! requests in flight.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::decode_request;
use synod_proto::primitive::v1::{Command, Query};
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{InChosenSession, Request, reply, request};
use synod_protocol::Token;
use synod_replica::{ClientId, Tag};
use synod_types::{ErrorCode, Monotonic, PrimitiveId};

use super::accounts::Accounts;
use super::accounts::subject::Subject;
use super::audit::variant;
use super::trace_id::TraceId;
use crate::service::access::Name;

/// The target of the log messages, for filters.
const TARGET: &str = "synod::slow";

/// A request is slow if it takes this long from its arrival at the replica to its reply.
const SLOW: Duration = Duration::from_millis(500);

/// A request without a reply is logged after this time, and the next one is traced.
const TRACE_MAX: Duration = Duration::from_secs(10);

/// Minimum time between two messages of a replica.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Where the time of a request went.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Times {
    /// In the queue of the replica.
    queue: Duration,
    /// In steps of the replica, for this request and all others.
    execution: Duration,
    /// Waiting for the local log.
    disk: Duration,
    /// Waiting for other replicas, after the local log.
    replication: Duration,
}

impl Times {
    fn total(&self) -> Duration {
        self.queue + self.execution + self.disk + self.replication
    }
}

#[derive(Debug)]
struct Trace {
    request: (ClientId, Tag),
    is_write: bool,
    /// The command or query. It is decoded only for the log.
    encoded: Bytes,
    /// The first write to the log after its arrival.
    token: Option<Token>,
    trace_id: Option<TraceId>,
    times: Times,
    /// Set when it has ended.
    result: Option<&'static str>,
}

impl Trace {
    fn operation(&self) -> Option<String> {
        let encoded = self.encoded.clone();
        if self.is_write {
            decode_request::<Command>(encoded).ok()?.ok()?.operation.as_ref().map(variant)
        } else {
            decode_request::<Query>(encoded).ok()?.ok()?.operation.as_ref().map(variant)
        }
    }
}

/// A message for the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SlowRequest {
    pub(crate) client: ClientId,
    operation: String,
    primitive: PrimitiveId,
    bytes: usize,
    result: &'static str,
    times: Times,
    trace_id: Option<TraceId>,
    /// Slow requests that were traced since the last message, and not logged.
    suppressed: u64,
}

impl SlowRequest {
    pub(crate) fn log(&self, replica: &str, accounts: &Accounts, caller: Option<&Name>) {
        let Self { client: _, operation, primitive, bytes, result, times, trace_id, suppressed } = self;
        let names = accounts.names_of(*primitive);
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        tracing::warn!(
            target: TARGET,
            replica,
            application = names.map(|it| it.application.as_str()),
            primitive = names.map(|it| it.name.as_str()),
            caller = caller.map(Name::as_str),
            operation,
            bytes,
            result,
            total_ms = ms(times.total()),
            queue_ms = ms(times.queue),
            execution_ms = ms(times.execution),
            disk_ms = ms(times.disk),
            replication_ms = ms(times.replication),
            trace_id = trace_id.map(tracing::field::display),
            suppressed,
            "slow request"
        );
    }
}

/// The traced requests of a replica.
#[derive(Debug, Default)]
pub(crate) struct SlowRequests {
    write: Option<Trace>,
    read: Option<Trace>,
    /// The start or the end of the last step, whichever is later.
    now: Monotonic,
    /// The last write to the log that was started, and the last one that is durable.
    started: Token,
    durable: Token,
    next_log: Monotonic,
    suppressed: u64,
}

impl SlowRequests {
    fn traces(&mut self) -> impl Iterator<Item = &mut Trace> {
        self.write.iter_mut().chain(&mut self.read)
    }

    /// Accounts for the wait since the last step.
    pub(crate) fn step_started(&mut self, now: Monotonic) {
        let waited = now.since(std::mem::replace(&mut self.now, now));
        let (started, durable) = (self.started, self.durable);
        for Trace { is_write, token, times, .. } in self.traces() {
            if *is_write && durable < token.unwrap_or(started) {
                times.disk += waited;
            } else {
                times.replication += waited;
            }
        }
    }

    /// Traces a request that entered the queue at `arrived`, unless another one of its kind is traced.
    pub(crate) fn received(&mut self, client: ClientId, Request { tag, body }: &Request, arrived: Monotonic) {
        let (slot, is_write, encoded) = match body {
            Some(
                request::Body::Propose(propose)
                | request::Body::InChosenSession(InChosenSession {
                    request: Some(InSession::Propose(propose)),
                    ..
                }),
            ) => (&mut self.write, true, &propose.command),
            Some(request::Body::Query(query)) => (&mut self.read, false, &query.query),
            _ => return,
        };
        slot.get_or_insert_with(|| Trace {
            request: (client, *tag),
            is_write,
            encoded: encoded.clone(),
            token: None,
            trace_id: None,
            times: Times { queue: self.now.since(arrived), ..Times::default() },
            result: None,
        });
    }

    /// Notes the trace IDs of requests that were received.
    pub(crate) fn identify(&mut self, client: ClientId, ids: &[(Tag, TraceId)]) {
        for trace in self.traces().filter(|trace| trace.request.0 == client) {
            let id = ids.iter().find(|(tag, _)| *tag == trace.request.1);
            trace.trace_id = id.map(|(_, id)| *id).or(trace.trace_id);
        }
    }

    pub(crate) fn write_started(&mut self, token: Token) {
        self.started = token;
        if let Some(write) = &mut self.write {
            write.token.get_or_insert(token);
        }
    }

    pub(crate) fn write_finished(&mut self, token: Token) {
        self.durable = token;
    }

    pub(crate) fn answered(&mut self, request: (ClientId, Tag), body: &reply::Body) {
        for trace in self.traces().filter(|trace| trace.request == request) {
            trace.result = Some(match body {
                reply::Body::Error(error) => ErrorCode::from_number(error.code).as_str(),
                _ => "ok",
            });
        }
    }

    pub(crate) fn disconnected(&mut self, client: ClientId) {
        for trace in self.traces().filter(|trace| trace.request.0 == client) {
            trace.result.get_or_insert("disconnected");
        }
    }

    /// Accounts for the step, and ends the traces of its replies. Returns a message if one is due.
    pub(crate) fn step_finished(&mut self, now: Monotonic) -> Option<SlowRequest> {
        let took = now.since(std::mem::replace(&mut self.now, now));
        self.traces().for_each(|trace| trace.times.execution += took);
        let has_ended = |trace: &mut Trace| trace.result.is_some() || trace.times.total() >= TRACE_MAX;
        let ended = [self.write.take_if(has_ended), self.read.take_if(has_ended)];
        let mut message = None;
        for trace in ended.into_iter().flatten().filter(|trace| trace.times.total() >= SLOW) {
            if now < self.next_log {
                self.suppressed += 1;
                continue;
            }
            self.next_log = now + LOG_INTERVAL;
            message = Some(SlowRequest {
                client: trace.request.0,
                operation: trace.operation().unwrap_or_default(),
                primitive: Subject::Read(&trace.encoded).primitive(),
                bytes: trace.encoded.len(),
                result: trace.result.unwrap_or("unanswered"),
                times: trace.times,
                trace_id: trace.trace_id,
                suppressed: std::mem::take(&mut self.suppressed),
            });
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use synod_proto::map::v1::PutRequest;
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::session::v1::{self as session, Propose};

    use super::*;

    const OK: reply::Body = reply::Body::Result(Bytes::new());

    fn at(ms: u64) -> Monotonic {
        Monotonic::default() + Duration::from_millis(ms)
    }

    fn put(tag: Tag) -> Request {
        let put = PutRequest { key: "secret".into(), value: "secret".into(), ..PutRequest::default() };
        let command = Command { primitive: 7, operation: Some(Operation::MapPut(put)), ..Command::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
        Request { tag, body: Some(request::Body::Propose(propose)) }
    }

    /// Runs a step of 1 ms.
    fn step(slow: &mut SlowRequests, ms: u64, work: impl FnOnce(&mut SlowRequests)) -> Option<SlowRequest> {
        slow.step_started(at(ms));
        work(slow);
        slow.step_finished(at(ms + 1))
    }

    /// A write that waits 10 ms in the queue, then for the disk, then for the other replicas.
    fn write(slow: &mut SlowRequests, start: u64, disk: u64, replication: u64) -> Option<SlowRequest> {
        let first = step(slow, start + 10, |slow| {
            slow.received(1, &put(start), at(start));
            slow.received(1, &put(start + 1), at(start));
            slow.write_started(start + 1);
        });
        let second = step(slow, start + 11 + disk, |slow| {
            slow.write_finished(start + 1);
            slow.answered((2, start), &OK);
            slow.write_started(start + 2);
        });
        assert_eq!((first, second), (None, None));
        step(slow, start + 12 + disk + replication, |slow| slow.answered((1, start), &OK))
    }

    #[test]
    fn slow_write_is_logged_with_its_times_and_without_its_data() {
        let message = write(&mut SlowRequests::default(), 0, 700, 200).unwrap();
        let [queue, execution, disk, replication] = [10, 3, 700, 200].map(Duration::from_millis);
        assert_eq!(message.times, Times { queue, execution, disk, replication });
        assert_eq!((message.operation.as_str(), message.result), ("MapPut", "ok"));
        assert_eq!(message.primitive, PrimitiveId(7));
        assert!(!format!("{message:?}").contains("secret"));
    }

    #[test]
    fn fast_requests_are_not_logged_and_slow_ones_once_in_an_interval() {
        let mut slow = SlowRequests::default();
        let mut suppressed = |start, disk| write(&mut slow, start, disk, 0).map(|it| it.suppressed);
        assert_eq!(suppressed(0, 400), None);
        assert_eq!(suppressed(1_000, 600), Some(0));
        assert_eq!([suppressed(2_000, 600), suppressed(3_000, 600)], [None, None]);
        assert_eq!(suppressed(12_000, 600), Some(2));
    }

    #[test]
    fn request_without_a_reply_is_logged_and_frees_its_trace() {
        let mut slow = SlowRequests::default();
        let read = Request { tag: 1, body: Some(request::Body::Query(session::Query::default())) };
        step(&mut slow, 0, |slow| {
            slow.received(1, &read, at(0));
            slow.write_started(1);
        });
        let message = step(&mut slow, 10_001, |_| {}).unwrap();
        assert_eq!((message.result, message.times.replication), ("unanswered", Duration::from_secs(10)));
        step(&mut slow, 30_000, |slow| slow.received(2, &read, at(30_000)));
        assert_eq!(step(&mut slow, 31_000, |slow| slow.disconnected(2)).unwrap().result, "disconnected");
    }
}
