//! The messages of [`Consumer::messages`]. Those that wait in the client are extended, and returned when the stream is dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_types::Monotonic;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{Acknowledgment, Consumer, Delivery};
use crate::clock;
use crate::error::Result;
use crate::primitives::settlement::give_back;

/// How many messages one request fetches, and how long it waits.
const FETCHED: u64 = 16;
const FETCH_WAIT: Duration = Duration::from_secs(60);

/// Time between requests that return no message, because the wait has ended, or too many clients wait.
const FETCH_PAUSE: Duration = Duration::from_millis(50);

struct Prefetch {
    consumer: Consumer,
    ready: Arc<Mutex<Ready>>,
    /// The time between extensions: unknown before the first fetch, and `None` if the consumer needs no acknowledgments.
    interval: Option<Option<Duration>>,
    extender: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Ready {
    messages: VecDeque<Delivery>,
    /// When their waits last started.
    since: Monotonic,
}

pub(super) fn messages(consumer: Consumer) -> BoxStream<'static, Result<Delivery>> {
    let prefetch = Prefetch { consumer, ready: Arc::default(), interval: None, extender: None };
    let messages = stream::try_unfold(prefetch, |mut prefetch| async {
        loop {
            match prefetch.next().await {
                Ok(Some(delivery)) => return Ok(Some((delivery, prefetch))),
                Err(error) if !error.can_pass() => return Err(error),
                _ => clock::pause(FETCH_PAUSE).await,
            }
        }
    });
    messages.boxed()
}

impl Prefetch {
    async fn next(&mut self) -> Result<Option<Delivery>> {
        let interval = match self.interval {
            Some(interval) => interval,
            None => self.start().await?,
        };
        let mut ready = self.ready.clone().lock_owned().await;
        // The program can have blocked the task that extends them.
        if !ready.messages.is_empty() && interval.is_some_and(|it| ready.since + 2 * it < clock::now()) {
            // In a task, because only the response has the new receipts.
            let (consumer, (extended, result)) = (self.consumer.clone(), tokio::sync::oneshot::channel());
            self.consumer.handle.group.clean_up(async move {
                let _ = extended.send(ready.extend(&consumer).await);
            });
            return result.await.unwrap_or(Ok(())).map(|()| None);
        }
        if ready.messages.is_empty() {
            ready.messages = self.consumer.fetch().max(FETCHED).wait(FETCH_WAIT).await?.into();
            ready.since = clock::now();
        }
        Ok(ready.messages.pop_front())
    }

    async fn start(&mut self) -> Result<Option<Duration>> {
        let options = self.consumer.info().await?.options;
        let interval = (options.acknowledgment != Acknowledgment::None).then(|| options.shortest_wait() / 3);
        if let Some(interval) = interval {
            let extend = extend_periodically(self.consumer.clone(), self.ready.clone(), interval);
            self.extender = Some(self.consumer.handle.group.runtime()?.spawn(extend));
        }
        Ok(*self.interval.insert(interval))
    }
}

async fn extend_periodically(consumer: Consumer, ready: Arc<Mutex<Ready>>, interval: Duration) {
    loop {
        sleep(interval).await;
        // After a failure, the next message is extended before it is returned.
        let _ = ready.lock().await.extend(&consumer).await;
    }
}

impl Ready {
    fn receipts(&self) -> Vec<Bytes> {
        self.messages.iter().map(|delivery| delivery.receipt.clone()).collect()
    }

    /// Restarts the waits, and forgets the messages that were delivered again.
    async fn extend(&mut self, consumer: &Consumer) -> Result<()> {
        if !self.messages.is_empty() {
            let started = clock::now();
            let mut receipts = consumer.extend_all(self.receipts()).await?;
            self.messages.retain_mut(|delivery| {
                delivery.receipt = receipts.next().unwrap_or_default();
                !delivery.receipt.is_empty()
            });
            self.since = started;
        }
        Ok(())
    }
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        let (consumer, ready, extender) = (self.consumer.clone(), self.ready.clone(), self.extender.take());
        let Some(extender) = extender else { return };
        self.consumer.handle.group.clean_up(async move {
            let ready = ready.lock().await;
            extender.abort();
            if !ready.messages.is_empty() {
                give_back(&consumer.handle, consumer.receipts(ready.receipts())).await;
            }
        });
    }
}
