//! Calls with many responses: lists and watches. A replica serves them after it has applied everything that the leader had
//! applied when the call started: the one on this node, if there is one and it is fit.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::{Event as Change, Scan, scan};
use synod_proto::session::v1::{Consistency, Delivery, Reply, Scan as SessionScan, reply, request, watch};
use synod_proto::types::v1::Error as WireError;
use synod_transactions::locks_of_scan;
use synod_types::{Error, ErrorCode, PrimitiveKind};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Request, Response, Status};

use super::target::{Addressed, Target, addressed};
use super::{PrimitiveRequest, UnaryService, Watching, decode, is_locked};
use crate::memory::outbox::Outgoing;
use crate::service::group_client::{Call, RETRY_DELAY};
use crate::service::status;

/// The responses of a call.
pub(crate) type Answers<A> = BoxStream<'static, Result<A, Status>>;

/// A position, an index and an optional event.
type Notice = (u64, u64, Option<Event>);

/// Creates a response of a watch from a [`Notice`].
type MakeAnswer<A> = fn(u64, u64, Option<Event>) -> A;

/// The event of a primitive type, or `None` if it has another type.
macro_rules! event_of {
    ($event:expr, $kind:ident) => {
        $event.and_then(|event| match event {
            synod_proto::primitive::v1::event::Event::$kind(event) => Some(event),
            _ => None,
        })
    };
}
pub(crate) use event_of;

/// The events that a watch receives.
pub(crate) struct Filter(pub(super) Option<watch::Filter>);

impl Filter {
    /// All events.
    pub(crate) const fn none() -> Self {
        Self(None)
    }

    /// Events for one key, or for all keys with a prefix.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if both are given.
    pub(crate) fn of(key: Option<&str>, prefix: Option<&str>) -> Result<Self, Error> {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        match (key, prefix) {
            (Some(_), Some(_)) => {
                Err(Error::new(ErrorCode::Invalid, "a watch can filter by key or by prefix, not by both"))
            }
            (Some(key), None) => Ok(Self(Some(watch::Filter::Key(bytes(key))))),
            (None, Some(prefix)) => Ok(Self(Some(watch::Filter::Prefix(bytes(prefix))))),
            (None, None) => Ok(Self(None)),
        }
    }
}

impl UnaryService {
    /// Lists entries as of a single point in time, not before the start of the call.
    pub(super) async fn list<R: PrimitiveRequest, A: Message + Default + 'static>(
        &self,
        request: Request<R>,
        wrap: fn(R) -> scan::Operation,
    ) -> Result<Response<Answers<A>>, Status> {
        let (target, operation) = Target::of(&self.host, request, wrap).map_err(status)?;
        Ok(Response::new(self.scan(&target, operation).await?))
    }

    /// The chunks of a scan of one partition.
    pub(super) async fn scan<A: Message + Default + 'static>(
        &self,
        target: &Target,
        operation: scan::Operation,
    ) -> Result<Answers<A>, Status> {
        let seen_index = target.check().await?.0.index;
        let locks = locks_of_scan(&operation);
        let scan =
            Scan { primitive: target.primitive.get(), operation: Some(operation), ..Default::default() };
        let consistency = Consistency::Sequential.into();
        let body = SessionScan { consistency, seen_index, scan: scan.encode_to_vec().into() };
        let (call, first) = loop {
            match begin(target, request::Body::Scan(body.clone())).await {
                Err(error) if is_locked(&WireError::from_status(&error)) => {
                    self.unblock(target, locks.clone()).await?;
                }
                begun => break begun?,
            }
        };
        let state = Some((call, VecDeque::from(first.replies)));
        let chunks = futures::stream::unfold(state, |state| async {
            let (mut call, mut replies) = state?;
            let reply = loop {
                match replies.pop_front() {
                    Some(reply) => break chunk(reply),
                    None => match call.next().await {
                        Ok(outgoing) => replies.extend(outgoing.replies),
                        Err(error) => break Err(interrupted(error)),
                    },
                }
            };
            let continues = matches!(reply, Ok((_, false)));
            Some((reply.map(|(chunk, _)| chunk), continues.then_some((call, replies))))
        });
        Ok(chunks.boxed())
    }

    /// Watches a primitive: an acknowledgment, then every later change, with progress notices in between.
    pub(super) async fn events<R: PrimitiveRequest, A: Send + 'static>(
        &self,
        kind: PrimitiveKind,
        request: Request<R>,
        after_position: u64,
        filter: Filter,
        make: MakeAnswer<A>,
    ) -> Result<Response<Answers<A>>, Status> {
        let notices = self.notices(kind, addressed(request, drop), after_position, filter).await?;
        Ok(Response::new(
            notices.map_ok(move |(position, index, event)| make(position, index, event)).boxed(),
        ))
    }

    async fn notices(
        &self,
        kind: PrimitiveKind,
        request: Addressed<()>,
        after_position: u64,
        filter: Filter,
    ) -> Result<Answers<Notice>, Status> {
        let (target, ()) = Target::of_kind(&self.host, kind, request).map_err(status)?;
        let (call, first) = Watching::start_for_client(&target, after_position, filter).await?;
        let mut ready = VecDeque::new();
        collect_answers(first, &mut ready);
        let answers = futures::stream::unfold(Some((call, ready)), move |state| async move {
            let (mut call, mut ready) = state?;
            let answer = loop {
                match ready.pop_front() {
                    Some(answer) => break answer,
                    None => match call.next().await {
                        Ok(outgoing) => collect_answers(outgoing, &mut ready),
                        Err(error) => break Err(interrupted(error)),
                    },
                }
            };
            let continues = answer.is_ok();
            Some((answer, continues.then_some((call, ready))))
        });
        Ok(answers.boxed())
    }
}

/// Waits for an event of one key after a position in the history, for which `pick` returns an outcome. Returns `None` if the
/// history might have lost that event. The caller must then find the outcome in the state, because no wait fails for this reason.
pub(super) async fn outcome<T>(
    target: &Target,
    key: &str,
    since: (u64, u64),
    pick: impl Fn(Event) -> Option<Result<T, Status>>,
) -> Result<Option<T>, Status> {
    match event_after(target, key, since, pick).await {
        Err(error) if WireError::from_status(&error).code == ErrorCode::Compacted.number() => Ok(None),
        found => found.map(Some),
    }
}

async fn event_after<T>(
    target: &Target,
    key: &str,
    (position, index): (u64, u64),
    pick: impl Fn(Event) -> Option<Result<T, Status>>,
) -> Result<T, Status> {
    let filter = Filter::of(Some(key), None).map_err(status)?;
    let (mut call, mut outgoing) = Watching::start(target, position, filter, index).await?;
    loop {
        let mut outcome = None;
        for delivery in outgoing.deliveries {
            for_each_event(delivery, |_, _, event| outcome = outcome.take().or_else(|| pick(event?)));
        }
        let lost = outgoing.replies.into_iter().find_map(|reply| match reply {
            Reply { body: Some(reply::Body::Error(error)), .. } => Some(Err(error.into())),
            _ => None,
        });
        if let Some(outcome) = outcome.or(lost) {
            return outcome;
        }
        outgoing = call.next().await.map_err(interrupted)?;
    }
}

/// Starts a call with many responses and waits for the first ones. Fails if the first is an error.
pub(super) async fn begin(target: &Target, body: request::Body) -> Result<(Call, Outgoing), Status> {
    let mut call = open(target, &body).await?;
    let moved = call.moved();
    let first = async {
        tokio::select! {
            biased;
            first = call.next() => return first,
            () = moved => {}
        }
        call = Box::pin(target.client.stream(target.partition, body)).await?;
        call.next().await
    };
    let first = timeout_at(target.client.deadline(), first).await.map_err(|_| {
        let message = "timeout: the replica lags behind, try another node";
        status(Error::new(ErrorCode::Timeout, message))
    })?;
    let first = first.map_err(interrupted)?;
    match first.replies.first() {
        Some(Reply { body: Some(reply::Body::Error(error)), .. }) => Err(error.clone().into()),
        _ => Ok((call, first)),
    }
}

/// Sends such a request. If its replica is on another node that does not accept it, as during a restart, tries again until the deadline.
async fn open(target: &Target, body: &request::Body) -> Result<Call, Status> {
    let Target { client, partition, .. } = target;
    loop {
        match client.stream(*partition, body.clone()).await {
            Err(error)
                if error.code() == ErrorCode::NotLeader
                    && Instant::now() + RETRY_DELAY < client.deadline() => {}
            opened => return opened.map_err(status),
        }
        sleep(RETRY_DELAY).await;
        Box::pin(target.reach_leader()).await?;
    }
}

/// The error of a stream whose replica has stopped. Such a stream never changes anything, so the error is unambiguous.
pub(super) fn interrupted(error: Error) -> Status {
    status(error.with_ambiguity(false))
}

/// A chunk of a list, and whether it is the last one.
fn chunk<A: Message + Default>(reply: Reply) -> Result<(A, bool), Status> {
    match reply.body {
        Some(reply::Body::Chunk(chunk)) => Ok((decode(chunk.result)?, chunk.last)),
        Some(reply::Body::Error(error)) => Err(error.into()),
        _ => Err(status(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"))),
    }
}

/// Converts the output of one step of the replica: the acknowledgment, events, and the error that ends the watch.
fn collect_answers(outgoing: Outgoing, answers: &mut VecDeque<Result<Notice, Status>>) {
    let mut ends = None;
    for Reply { index, body, .. } in outgoing.replies {
        match body {
            Some(reply::Body::Watching(watching)) => {
                answers.push_back(Ok((watching.position, index, None)));
            }
            Some(reply::Body::Error(error)) => ends = Some(Err(error.into())),
            _ => {}
        }
    }
    for delivery in outgoing.deliveries {
        for_each_event(delivery, |position, index, event| answers.push_back(Ok((position, index, event))));
    }
    answers.extend(ends);
}

/// Passes on the events of a delivery, and its position if that is higher than the position of the last event.
fn for_each_event(delivery: Delivery, mut callback: impl FnMut(u64, u64, Option<Event>)) {
    let mut last = 0;
    for encoded in delivery.events {
        // An event that cannot be decoded is from a newer version. Report only its position.
        let change = Change::decode(encoded).unwrap_or_default();
        last = change.position;
        callback(change.position, change.index, change.event);
    }
    if delivery.position > last {
        callback(delivery.position, 0, None);
    }
}
