//! Requests that wait for messages, in the order of arrival.
//!
//! A primitive can have several lines of them, each with a subkey. The *place* of a request is the line, and the index of its
//! command. It is also the subkey of the timer that ends the wait, and the session owns it.
//!
//! Records: `Queue`, the requests by place; `Request`, the place of each by its ID.

use synod_proto::primitive::v1::FenceGuard;
use synod_types::{ErrorCode, PastFeature, SessionId};

use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::records::keys::Record;

/// Approximate size of a waiting request in the state.
const WAITER_BYTES: usize = 1_024;

/// A waiting request. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Waiter {
    #[prost(string, tag = "1")]
    pub(crate) request_id: String,
    #[prost(uint64, tag = "2")]
    pub(crate) session: u64,
    /// Maximum number of messages.
    #[prost(uint64, tag = "3")]
    pub(crate) count: u64,
    /// Only for queues: the visibility timeout of the messages that the request receives.
    #[prost(uint64, tag = "4")]
    pub(crate) visibility_ms: u64,
    #[prost(uint32, tag = "5")]
    pub(crate) max_deliveries: u32,
    #[prost(message, optional, tag = "6")]
    pub(crate) wait: Option<StoredTimer>,
    /// Only for streams: the name of the consumer.
    #[prost(string, tag = "7")]
    pub(crate) consumer: String,
    /// Only for queues: whether messages are taken from the end.
    #[prost(bool, tag = "8")]
    pub(crate) back: bool,
    /// The fencing token of the request.
    #[prost(message, optional, tag = "9")]
    pub(crate) guard: Option<FenceGuard>,
    /// The name of the receiver.
    #[prost(string, tag = "10")]
    pub(crate) worker: String,
}

/// The request at a place.
pub(crate) fn at(view: &View<'_>, place: &[u8]) -> Outcome<Option<Waiter>> {
    view.read(Record::Queue, place, "waiting request")
}

/// The first request from a place on.
pub(crate) fn next(view: &View<'_>, from: &[u8]) -> Outcome<Option<(Vec<u8>, Waiter)>> {
    let first = view.scan_from(Record::Queue, from).next().transpose()?;
    first.map(|(place, stored)| Ok((place, decode(stored, "waiting request")?))).transpose()
}

/// The request that has waited longest in a line.
pub(crate) fn first(view: &View<'_>, line: &[u8]) -> Outcome<Option<(Vec<u8>, Waiter)>> {
    Ok(next(view, line)?.filter(|(place, _)| place.starts_with(line)))
}

/// The waiting request of a session with an ID, and its place. Session 0 means that of the command.
pub(crate) fn of_session(
    context: &Context<'_>,
    session: u64,
    request_id: &str,
) -> Outcome<Option<(Vec<u8>, Waiter)>> {
    let view = context.view();
    let Some(place) = view.get(Record::Request, request_id.as_bytes())? else { return Ok(None) };
    let session = if session == 0 { context.environment.session.get() } else { session };
    let waiter = at(&view, &place)?.filter(|waiter| waiter.session == session);
    Ok(waiter.map(|waiter| (place.to_vec(), waiter)))
}

/// Whether a request repeats one that waits. Rejects it with `AlreadyExists` if another session uses the ID.
pub(crate) fn is_repeated(context: &Context<'_>, request_id: &str) -> Outcome<bool> {
    if context.view().get(Record::Request, request_id.as_bytes())?.is_none() {
        return Ok(false);
    }
    if of_session(context, 0, request_id)?.is_some() {
        return Ok(true);
    }
    Err(Failure::rejected(ErrorCode::AlreadyExists, "another session uses the request ID: use a new one"))
}

/// Rejects a request with `ResourceExhausted` if too many wait already.
pub(crate) fn check(context: &Context<'_>, waiting: u64) -> Outcome<()> {
    if context.environment.replays_before(PastFeature::QuotaByEffect) {
        context.check_space(WAITER_BYTES)?;
    }
    let most = context.limits().waiters;
    if waiting < most {
        return Ok(());
    }
    let message = format!("at most {most} requests can wait for a message");
    Err(Failure::rejected(ErrorCode::ResourceExhausted, message))
}

/// Adds a request at the end of a line. It cannot use the reserve of a full partition.
pub(crate) fn join(
    context: &mut Context<'_>,
    line: &[u8],
    mut waiter: Waiter,
    max_wait_ms: u64,
) -> Outcome<()> {
    context.environment.meter.note_added_data();
    let place = [line, &context.environment.index.get().to_be_bytes()].concat();
    waiter.guard = context.guard;
    waiter.wait = Some(context.set_timer(context.now().plus_ms(max_wait_ms), &place)?.into());
    context.add_ownership(SessionId(waiter.session), &place)?;
    context.put(Record::Request, waiter.request_id.as_bytes(), &place)?;
    Ok(context.write(Record::Queue, &place, &waiter)?)
}

/// Removes a request.
pub(crate) fn leave(context: &mut Context<'_>, place: &[u8], waiter: &Waiter) -> Outcome<()> {
    if let Some(wait) = waiter.wait {
        context.cancel_timer(wait.timer(), place)?;
    }
    context.remove_ownership(SessionId(waiter.session), place)?;
    context.delete(Record::Request, waiter.request_id.as_bytes())?;
    Ok(context.delete(Record::Queue, place)?)
}
