//! Requests that wait for messages of a queue or stream.
//!
//! If the caller gives up, the request continues in the background until its outcome is known, and its messages are returned.
//! If the outcome stays unknown, the partition returns them by the ID of the request.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{ErrorCode, Monotonic, Position};
use tokio::sync::oneshot;

use super::settlement::{RETRY, Receipts, SETTLEMENT_TIMEOUT, give_back};
use crate::clock::{self, millis};
use crate::error::Result;
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::handle::Handle;
use crate::partition::pipeline::SessionScope;

/// How long after the end of the waiting time the client still expects a response from the server.
const WAIT_GRACE: Duration = Duration::from_secs(1);

/// How long a cleanup waits for the outcome of its request.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(60);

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

    /// The command that ends the wait, and returns all messages that the request has got.
    fn recall(&self, request_id: String) -> Write;

    fn receipts(&self, messages: &[Self::Message]) -> Receipts;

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
        let outcome = outcome(handle.clone(), request.clone(), command, request_id.clone(), waits).boxed();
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
    clock::reached(deadline).await;
}

/// Sends a request once, and reports to `waits` when it has begun to wait.
async fn outcome<W: Waits>(
    handle: Handle,
    request: W,
    command: Write,
    request_id: String,
    waits: oneshot::Sender<()>,
) -> Result<Outcome<W::Message>> {
    let partition = handle.name_partition();
    // The request can wait on the server before its response arrives, or without one.
    let mut withdrawal =
        Withdrawal { handle: &handle, request: &request, request_id: Some(request_id.clone()) };
    let position = match handle.write(partition, command).await.map(W::answer) {
        Ok(Answer::Waits(position)) => Position(position),
        Ok(Answer::Messages(messages)) => {
            withdrawal.request_id = None;
            return Ok(Outcome::Delivered(messages));
        }
        Err(error) => {
            withdrawal.request_id.take_if(|_| !error.may_have_happened());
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
                    withdrawal.request_id = None;
                    return Ok(outcome);
                }
            }
            Ok(_) => {}
            Err(error) if error.code() == ErrorCode::Compacted => return Ok(Outcome::GaveUp),
            Err(error) => return Err(error),
        }
    }
}

/// When dropped, withdraws a request and recalls its messages, unless its outcome is known.
struct Withdrawal<'a, W: Waits> {
    handle: &'a Handle,
    request: &'a W,
    request_id: Option<String>,
}

impl<W: Waits> Drop for Withdrawal<'_, W> {
    fn drop(&mut self) {
        let Some(request_id) = self.request_id.take() else { return };
        let handle = self.handle.unguarded();
        // The recall runs in a task. This is sent at once, so that a later request of the program does not wait behind this one.
        handle.write_detached(
            handle.name_partition(),
            W::withdraw(request_id.clone()),
            SessionScope::Current,
        );
        self.handle.group.clean_up(recall(handle, self.request.recall(request_id)));
    }
}

/// The field that the responses to both recalls have.
#[derive(Message)]
struct Recalled {
    #[prost(uint64, tag = "2")]
    returned: u64,
}

async fn recall(handle: Handle, command: Write) {
    let deadline = clock::now() + SETTLEMENT_TIMEOUT;
    while clock::now() < deadline {
        match handle.write_if_exists::<Recalled>(handle.name_partition(), command.clone()).await {
            Ok(Some(Recalled { returned: 1.. })) => {}
            Err(error) if error.can_pass() => tokio::time::sleep(RETRY).await,
            _ => return,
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
                give_back(&handle, request.receipts(&messages)).await;
            }
        });
    }
}
