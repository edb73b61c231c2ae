//! Receives messages, and waits for them.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::queue::v1 as wire;
use synod_proto::queue::v1::event::Event as WireChange;

use super::{Delivery, JobRecord};
use crate::clock::millis;
use crate::error::Result;
use crate::handle::Handle;
use crate::primitives::settlement::Receipts;
use crate::primitives::waiting::{self, Answer, Outcome, Waits};
use crate::worker::{Source, Worker};

/// A pending [`Queue::receive`](super::Queue::receive). Awaiting it returns the messages.
///
/// If the future is dropped, the request is withdrawn. A message that has already arrived for it is
/// [returned](Delivery::return_unstarted).
#[derive(Clone, Debug)]
#[must_use = "nothing is received until it is awaited"]
pub struct Receive {
    pub(crate) handle: Handle,
    pub(super) max: u64,
    pub(crate) visibility: Duration,
    pub(super) wait: Option<Duration>,
    pub(super) max_deliveries: u32,
    pub(super) back: bool,
    pub(crate) worker_name: String,
}

impl Receive {
    /// Sets the maximum number of messages, up to 128 by default [default: 1].
    pub const fn max(mut self, max: u64) -> Self {
        self.max = max;
        self
    }

    /// Receives from the end of the queue: the last message of the lowest priority first.
    pub const fn back(mut self) -> Self {
        self.back = true;
        self
    }

    /// Sets the visibility timeout, 100 milliseconds to 24 hours [default: 30 seconds].
    pub const fn visibility(mut self, visibility: Duration) -> Self {
        self.visibility = visibility;
        self
    }

    /// Waits this long for a message if there is none [default: does not wait]. Clients get messages in the order in which
    /// they started to wait.
    pub const fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Turns messages that were delivered this often into dead letters instead of delivering them again [default: as in
    /// the options of the queue].
    pub const fn max_deliveries(mut self, max_deliveries: u32) -> Self {
        self.max_deliveries = max_deliveries;
        self
    }

    /// Returns a worker that receives messages with these options, except for their number and the wait. The visibility timeout
    /// is the time after which the messages of a dead worker are delivered again. It does not limit a job.
    pub fn worker(self) -> Worker {
        Worker::new(Source::Queue(self))
    }
}

impl Waits for Receive {
    type Response = wire::ReceiveResponse;
    type Message = wire::Message;

    fn command(&self, request_id: String, max_wait_ms: u64) -> Write {
        Write::QueueReceive(wire::ReceiveRequest {
            primitive: None,
            request_id,
            count: self.max,
            visibility_ms: millis(self.visibility),
            max_wait_ms: Some(max_wait_ms),
            max_deliveries: self.max_deliveries,
            back: self.back,
            worker: self.worker_name.clone(),
        })
    }

    fn withdraw(request_id: String) -> Write {
        Write::QueueWithdraw(wire::WithdrawRequest { request_id, ..Default::default() })
    }

    fn recall(&self, request_id: String) -> Write {
        Write::QueueWithdraw(wire::WithdrawRequest {
            request_id,
            unseen_after: Some(0),
            ..Default::default()
        })
    }

    fn receipts(&self, messages: &[wire::Message]) -> Receipts {
        Receipts::Queue(messages.iter().map(|message| message.receipt).collect())
    }

    fn answer(response: wire::ReceiveResponse) -> Answer<wire::Message> {
        if response.waiting { Answer::Waits(response.position) } else { Answer::Messages(response.messages) }
    }

    fn outcome(event: WireEvent) -> Option<Outcome<wire::Message>> {
        let WireEvent::Queue(wire::Event { event: Some(change) }) = event else { return None };
        match change {
            WireChange::Delivered(delivered) => Some(Outcome::Delivered(delivered.messages)),
            WireChange::GaveUp(_) => Some(Outcome::GaveUp),
            _ => None,
        }
    }
}

impl IntoFuture for Receive {
    type Output = Result<Vec<Delivery>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let messages = waiting::receive(&self.handle, &self, self.wait.unwrap_or_default()).await?;
            let delivery = |mut message: wire::Message| Delivery {
                record: JobRecord::take_from(&mut message),
                value: message.value,
                deliveries: message.deliveries,
                handle: self.handle.clone(),
                receipt: message.receipt,
            };
            Ok(messages.into_iter().map(delivery).collect())
        }
        .boxed()
    }
}
