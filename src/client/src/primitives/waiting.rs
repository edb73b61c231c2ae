//! Requests that wait for messages of a queue or stream.

use std::time::Duration;

use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{ErrorCode, Monotonic, Position};

use crate::clock::{self, millis};
use crate::error::Result;
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::handle::Handle;
use crate::partition::pipeline::SessionScope;

/// How long after the end of the waiting time the client still expects a response from the server.
const WAIT_GRACE: Duration = Duration::from_secs(1);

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
pub(super) trait Waits: Sync {
    /// The response of the command.
    type Response: Message + Default;
    /// A message, as received.
    type Message: Send;

    /// The command.
    fn command(&self, request_id: String, max_wait_ms: u64) -> Write;

    /// The command that ends the wait.
    fn withdraw(request_id: String) -> Write;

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
        let request_id = clock::unique_id();
        let command = request.command(request_id.clone(), millis(until.since(clock::now())));
        // The request can wait on the server before its response arrives, or without one.
        let mut withdrawal = Withdrawal { handle, withdraw: Some(W::withdraw(request_id.clone())) };
        let response: Result<W::Response> = handle.write(handle.name_partition(), command).await;
        if response.as_ref().is_err_and(|error| !error.may_have_happened()) {
            withdrawal.withdraw = None;
        }
        let position = match W::answer(response?) {
            Answer::Messages(messages) => {
                withdrawal.withdraw = None;
                return Ok(messages);
            }
            Answer::Waits(position) => Position(position),
        };
        if let Some(messages) = wait_for::<W>(handle, request_id, position, until).await? {
            withdrawal.withdraw = None;
            return Ok(messages);
        }
    }
}

/// Waits for the messages of a request. Returns `None` if the outcome is unknown, or the request ended too early.
async fn wait_for<W: Waits>(
    handle: &Handle,
    request_id: String,
    position: Position,
    until: Monotonic,
) -> Result<Option<Vec<W::Message>>> {
    let partition = handle.group.partition(handle.name_partition())?;
    let start = Start::After(position);
    let mut feed = ChangeFeed::new(partition, handle, Filter::Key(request_id), start);
    let give_up_at = until + WAIT_GRACE;
    loop {
        let item = tokio::select! {
            item = feed.next() => item,
            () = clock::sleep_until(give_up_at, Duration::from_secs(1)) => {
                if give_up_at <= clock::now() {
                    return Ok(Some(Vec::new()));
                }
                continue;
            }
        };
        let event = match item {
            Ok(FeedItem::Event(event)) => event.event,
            Ok(_) => continue,
            Err(error) if error.code() == ErrorCode::Compacted => return Ok(None),
            Err(error) => return Err(error),
        };
        match event.and_then(W::outcome) {
            Some(Outcome::Delivered(messages)) => return Ok(Some(messages)),
            Some(Outcome::GaveUp) => return Ok((until <= clock::now()).then(Vec::new)),
            None => {}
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
            self.handle.unguarded().write_detached(
                self.handle.name_partition(),
                withdraw,
                SessionScope::Current,
            );
        }
    }
}
