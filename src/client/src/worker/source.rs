//! What a worker needs of a queue or of the consumer of a stream.

use std::time::Duration;

use bytes::Bytes;
use synod_types::ErrorCode;

use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::primitives::waiting;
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

/// A message of a worker. When dropped, it is returned in the background, unless it is settled.
pub(super) struct Held {
    handle: Handle,
    pub(super) delivery: Delivery,
    pub(super) is_started: bool,
    pub(super) is_settled: bool,
}

impl Source {
    pub(super) const fn handle(&self) -> &Handle {
        match self {
            Self::Queue(receive) => &receive.handle,
            Self::Stream(consumer) => &consumer.handle,
        }
    }

    /// The shortest time for which a message stays with the worker.
    pub(super) async fn timeout(&self) -> Result<Duration> {
        let consumer = match self {
            Self::Queue(receive) => return Ok(receive.visibility),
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
        Ok(options.shortest_wait())
    }

    pub(super) async fn receive(&self, max: u64, wait: Duration) -> Result<Vec<Held>> {
        let held =
            |delivery| Held { handle: self.handle().clone(), delivery, is_started: false, is_settled: false };
        Ok(match self {
            Self::Queue(receive) => receive
                .clone()
                .max(max)
                .wait(wait)
                .await?
                .into_iter()
                .map(Delivery::Queue)
                .map(held)
                .collect(),
            Self::Stream(consumer) => consumer
                .fetch()
                .max(max)
                .wait(wait)
                .await?
                .into_iter()
                .map(Delivery::Stream)
                .map(held)
                .collect(),
        })
    }

    /// Whether no message is left that is ready, delayed or in progress, also in another process.
    pub(super) async fn is_empty(&self) -> Result<bool> {
        Ok(match self {
            Self::Queue(receive) => {
                let counts = Queue { handle: receive.handle.clone() }.counts().await?;
                counts.ready + counts.delayed + counts.received == 0
            }
            // In this order, because a message moves from the backlog to the pending ones.
            Self::Stream(consumer) => consumer.backlog().await? == 0 && consumer.info().await?.pending == 0,
        })
    }
}

impl Delivery {
    /// The value, the count of deliveries, and the message of a stream.
    pub(super) fn content(&self) -> (Bytes, u32, Option<stream::Message>) {
        match self {
            Self::Queue(delivery) => (delivery.value.clone(), delivery.deliveries, None),
            Self::Stream(delivery) => {
                (delivery.message.payload.clone(), delivery.deliveries, Some(delivery.message.clone()))
            }
        }
    }

    pub(super) async fn acknowledge(&self) -> Result<bool> {
        match self {
            Self::Queue(delivery) => delivery.acknowledge().await,
            Self::Stream(delivery) => delivery.acknowledge().await,
        }
    }

    pub(super) async fn reject(&self, delay: Duration) -> Result<bool> {
        match self {
            Self::Queue(delivery) => delivery.reject(Some(delay)).await,
            Self::Stream(delivery) => delivery.reject(Some(delay)).await,
        }
    }

    /// A consumer has a timeout of its own.
    pub(super) async fn extend(&mut self, timeout: Duration) -> Result<()> {
        match self {
            Self::Queue(delivery) => delivery.extend(timeout).await,
            Self::Stream(delivery) => delivery.extend().await,
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.is_settled {
            return;
        }
        let (handle, delivery, unstarted) = (self.handle.clone(), self.delivery.clone(), !self.is_started);
        self.handle.group.clean_up(async move {
            let command = |unstarted| match &delivery {
                Delivery::Queue(delivery) => delivery.rejection(None, unstarted),
                Delivery::Stream(delivery) => delivery.rejection(None, unstarted),
            };
            waiting::give_back(&handle, command, unstarted).await;
        });
    }
}
