//! What a worker needs of a queue or of the consumer of a stream.

use std::time::Duration;

use bytes::Bytes;
use synod_types::ErrorCode;

use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::primitives::settlement::Receipts;
use crate::queue::JobRecord;
use crate::stream::{Acknowledgment, Consumer};
use crate::{Queue, queue, stream};

#[derive(Clone, Debug)]
pub(crate) enum Source {
    Queue(queue::Receive),
    Stream(Consumer),
}

#[derive(Clone)]
pub(super) enum Delivery {
    Queue(queue::Delivery),
    Stream(stream::Delivery),
}

/// How long messages stay with a worker.
pub(super) struct Timing {
    shortest: Duration,
    /// The backoff of a consumer.
    backoff: Vec<Duration>,
}

impl Timing {
    /// Time after which a message that is not extended is delivered again.
    pub(super) fn timeout(&self, counted: u32) -> Duration {
        self.backoff(counted).unwrap_or(self.shortest)
    }

    pub(super) fn backoff(&self, counted: u32) -> Option<Duration> {
        self.backoff.get(counted.saturating_sub(1) as usize).or(self.backoff.last()).copied()
    }
}

impl Source {
    pub(super) const fn handle(&self) -> &Handle {
        match self {
            Self::Queue(receive) => &receive.handle,
            Self::Stream(consumer) => &consumer.handle,
        }
    }

    pub(super) async fn timing(&self) -> Result<Timing> {
        let consumer = match self {
            Self::Queue(receive) => return Ok(Timing { shortest: receive.visibility, backoff: Vec::new() }),
            Self::Stream(consumer) => consumer,
        };
        let options = consumer.info().await?.options;
        if options.acknowledgment != Acknowledgment::Explicit {
            let message = format!(
                "consumer {:?} does not acknowledge each message, so it cannot retry one: create another consumer",
                consumer.name()
            );
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        Ok(Timing { shortest: options.shortest_wait(), backoff: options.backoff })
    }

    pub(super) async fn receive(&self, worker: &str, max: u64, wait: Duration) -> Result<Vec<Delivery>> {
        Ok(match self {
            Self::Queue(receive) => {
                let mut receive = receive.clone().max(max).wait(wait);
                receive.worker_name = worker.to_owned();
                receive.await?.into_iter().map(Delivery::Queue).collect()
            }
            Self::Stream(consumer) => {
                let mut fetch = consumer.fetch().max(max).wait(wait);
                fetch.worker_name = worker.to_owned();
                fetch.await?.into_iter().map(Delivery::Stream).collect()
            }
        })
    }

    /// Whether no message is left that is ready, delayed or in progress, also in another process.
    pub(super) async fn is_empty(&self) -> Result<bool> {
        Ok(match self {
            Self::Queue(receive) => {
                let status = Queue { handle: receive.handle.clone() }.status().await?;
                status.ready + status.delayed + status.retrying + status.running == 0
            }
            // In this order, because a message moves from the backlog to the pending ones.
            Self::Stream(consumer) => consumer.backlog().await? == 0 && consumer.info().await?.pending == 0,
        })
    }
}

impl Delivery {
    /// The value, the record, and the message of a stream.
    pub(super) fn content(&self) -> (Bytes, JobRecord, Option<stream::Message>) {
        match self {
            Self::Queue(delivery) => (delivery.value.clone(), delivery.record().clone(), None),
            Self::Stream(delivery) => {
                (delivery.message.payload.clone(), delivery.record(), Some(delivery.message.clone()))
            }
        }
    }

    /// For logs: the name of the primitive, and the ID or the sequence number of the message.
    pub(super) fn names(&self) -> (&str, Option<&str>, Option<u64>) {
        let name = self.handle().name();
        match self {
            Self::Queue(delivery) => {
                (name, Some(delivery.record().id.as_str()).filter(|id| !id.is_empty()), None)
            }
            Self::Stream(delivery) => (name, None, Some(delivery.message.sequence)),
        }
    }

    pub(super) const fn handle(&self) -> &Handle {
        match self {
            Self::Queue(delivery) => &delivery.handle,
            Self::Stream(delivery) => &delivery.consumer.handle,
        }
    }

    pub(super) const fn set_request_timeout(&mut self, timeout: Duration) {
        match self {
            Self::Queue(delivery) => delivery.handle.timeout = timeout,
            Self::Stream(delivery) => delivery.consumer.handle.timeout = timeout,
        }
    }

    pub(super) fn receipts(&self) -> Receipts {
        match self {
            Self::Queue(delivery) => delivery.receipts(),
            Self::Stream(delivery) => delivery.receipts(),
        }
    }

    /// A consumer has a timeout of its own.
    pub(super) async fn extended(mut self, timeout: Duration) -> Result<Self> {
        match &mut self {
            Self::Queue(delivery) => delivery.extend(timeout).await?,
            Self::Stream(delivery) => delivery.extend().await?,
        }
        Ok(self)
    }
}
