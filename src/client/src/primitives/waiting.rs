//! Requests that wait for messages of a queue or stream.
//!
//! If the caller gives up, the request continues in the background until its outcome is known, and its messages are returned.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{ErrorCode, Monotonic, Position};
use tokio::sync::oneshot;

use crate::clock::{self, millis};
use crate::error::Result;
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::handle::Handle;
use crate::partition::pipeline::SessionScope;

/// How long after the end of the waiting time the client still expects a response from the server.
const WAIT_GRACE: Duration = Duration::from_secs(1);

/// Delay before a step of a cleanup is repeated.
const RETRY: Duration = Duration::from_millis(250);

/// How long a cleanup waits for the outcome of its request.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the client tries to return a message. Its own timeout is no limit, because a new leader can extend it.
const RETURN_TIMEOUT: Duration = Duration::from_secs(3_600);

/// What the server has answered.
pub(super) enum Answer<M> {
    /// The messages.
    Messages(Vec<M>),
    /// An event with the messages follows after this position.
    Waits(u64),
}

/// The end of a wait.
pub(super) enum Outcome<M> {
    Delivered(Vec<M>),
    GaveUp,
}

/// A request that can wait.
pub(super) trait Waits: Clone + Send + Sync + 'static {
    /// The response of the command.
    type Response: Message + Default;
    /// A message, as received.
    type Message: Send + Sync;

    /// The command.
    fn command(&self, request_id: String, max_wait_ms: u64) -> Write;

    /// The command that ends the wait.
    fn withdraw(request_id: String) -> Write;

    /// The command that returns messages.
    fn reject(&self, messages: &[Self::Message], unstarted: bool) -> Write;

    /// The meaning of a response.
    fn answer(response: Self::Response) -> Answer<Self::Message>;

    /// The outcome that an event about the request contains.
    fn outcome(event: WireEvent) -> Option<Outcome<Self::Message>>;
}

/// Sends a request, and waits up to `wait` for messages. Returns none if there are none in time.
pub(super) async fn receive<W: Waits>(
    handle: &Handle,
    request: &W,
    wait: Duration,
) -> Result<Vec<W::Message>> {
    let until = clock::now() + wait;
    loop {
        let (request_id, (waits, is_waiting)) = (clock::unique_id(), oneshot::channel());
        let command = request.command(request_id.clone(), millis(until.since(clock::now())));
        let outcome = outcome::<W>(handle.clone(), command, request_id.clone(), waits).boxed();
        let mut attempt = Attempt { handle, request, request_id, outcome: None };
        let outcome = tokio::select! {
            biased;
            outcome = attempt.outcome.insert(outcome) => outcome,
            () = until_overdue(is_waiting, until + WAIT_GRACE) => return Ok(Vec::new()),
        };
        attempt.outcome = None;
        match outcome? {
            Outcome::Delivered(messages) => return Ok(messages),
            Outcome::GaveUp if until <= clock::now() => return Ok(Vec::new()),
            Outcome::GaveUp => {}
        }
    }
}

async fn until_overdue(is_waiting: oneshot::Receiver<()>, deadline: Monotonic) {
    let _ = is_waiting.await;
    while clock::now() < deadline {
        clock::sleep_until(deadline, Duration::from_secs(1)).await;
    }
}

/// Sends a request once, and reports to `waits` when it has begun to wait.
async fn outcome<W: Waits>(
    handle: Handle,
    command: Write,
    request_id: String,
    waits: oneshot::Sender<()>,
) -> Result<Outcome<W::Message>> {
    let partition = handle.name_partition();
    // The request can wait on the server before its response arrives, or without one.
    let mut withdrawal = Withdrawal { handle: &handle, withdraw: Some(W::withdraw(request_id.clone())) };
    let position = match handle.write(partition, command).await.map(W::answer) {
        Ok(Answer::Waits(position)) => Position(position),
        Ok(Answer::Messages(messages)) => {
            withdrawal.withdraw = None;
            return Ok(Outcome::Delivered(messages));
        }
        Err(error) => {
            withdrawal.withdraw.take_if(|_| !error.may_have_happened());
            return Err(error);
        }
    };
    let _ = waits.send(());
    let (filter, start) = (Filter::Key(request_id), Start::After(position));
    let mut feed = ChangeFeed::new(handle.group.partition(partition)?, &handle, filter, start);
    loop {
        match feed.next().await {
            Ok(FeedItem::Event(event)) => {
                if let Some(outcome) = event.event.and_then(W::outcome) {
                    withdrawal.withdraw = None;
                    return Ok(outcome);
                }
            }
            Ok(_) => {}
            Err(error) if error.code() == ErrorCode::Compacted => return Ok(Outcome::GaveUp),
            Err(error) => return Err(error),
        }
    }
}

/// Withdraws a waiting request when dropped, unless it has ended.
struct Withdrawal<'a> {
    handle: &'a Handle,
    withdraw: Option<Write>,
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        if let Some(withdraw) = self.withdraw.take() {
            let handle = self.handle.unguarded();
            handle.write_detached(handle.name_partition(), withdraw, SessionScope::Current);
        }
    }
}

/// A request in progress. When dropped, it ends the wait and returns the messages.
struct Attempt<'a, W: Waits> {
    handle: &'a Handle,
    request: &'a W,
    request_id: String,
    outcome: Option<BoxFuture<'static, Result<Outcome<W::Message>>>>,
}

impl<W: Waits> Drop for Attempt<'_, W> {
    fn drop(&mut self) {
        let Some(outcome) = self.outcome.take() else { return };
        let (handle, request) = (self.handle.unguarded(), self.request.clone());
        let withdraw = W::withdraw(std::mem::take(&mut self.request_id));
        // At once, so that a later request of the program does not wait behind this one.
        handle.write_detached(handle.name_partition(), withdraw.clone(), SessionScope::Current);
        self.handle.group.clean_up(async move {
            // A withdrawal can overtake its request.
            let withdraw_again = async {
                loop {
                    tokio::time::sleep(RETRY).await;
                    let _: Result<()> = handle.write(handle.name_partition(), withdraw.clone()).await;
                }
            };
            let outcome = tokio::select! {
                outcome = tokio::time::timeout(OUTCOME_TIMEOUT, outcome) => outcome,
                never = withdraw_again => never,
            };
            if let Ok(Ok(Outcome::Delivered(messages))) = outcome
                && !messages.is_empty()
            {
                give_back(&handle, |unstarted| request.reject(&messages, unstarted), true).await;
            }
        });
    }
}

/// The field that the responses to both rejections have.
#[derive(Message)]
struct Rejected {
    #[prost(uint64, tag = "1")]
    rejected: u64,
}

/// Returns messages, and tells whether one was still held. `command` gets whether the delivery must not count, which needs feature
/// level 3.
pub(crate) async fn reject(
    handle: &Handle,
    command: impl Fn(bool) -> Write,
    unstarted: bool,
) -> Result<bool> {
    let partition = handle.name_partition();
    let response = match handle.write_if_exists(partition, command(unstarted)).await {
        Err(error) if unstarted && error.code() == ErrorCode::NotSupported => {
            handle.write_if_exists(partition, command(false)).await
        }
        response => response,
    };
    Ok(response?.is_some_and(|Rejected { rejected }| rejected > 0))
}

/// As [`reject`], for a cleanup: it continues through an outage.
pub(crate) async fn give_back(handle: &Handle, command: impl Fn(bool) -> Write, unstarted: bool) {
    let (handle, deadline) = (handle.unguarded(), clock::now() + RETURN_TIMEOUT);
    while let Err(error) = reject(&handle, &command, unstarted).await {
        if !error.can_pass() || deadline <= clock::now() {
            return tracing::warn!(name = handle.name(), %error, "cannot return messages: they count as delivered");
        }
        tokio::time::sleep(RETRY).await;
    }
}
