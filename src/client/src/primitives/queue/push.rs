//! Adds messages to a queue.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::queue::v1 as wire;
use synod_types::ErrorCode;

use super::JobRecord;
use crate::clock::millis;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::handle::propagation::TRACEPARENT;

/// The result of [`Push::enqueue`] for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Enqueued {
    /// The ID that the producer has chosen, or that the queue has assigned.
    pub id: String,
    /// The ID was in use, so nothing was stored.
    pub duplicate: bool,
}

/// A pending [`Queue::push`](super::Queue::push). Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Push {
    handle: Handle,
    request: wire::PushRequest,
    id: Option<String>,
    headers: Vec<wire::MessageHeader>,
}

impl Push {
    pub(super) fn new(handle: Handle, values: Vec<Bytes>) -> Self {
        let request = wire::PushRequest { values, ..Default::default() };
        Self { handle, request, id: None, headers: Vec::new() }
    }

    /// Adds the messages at the front. The first one is delivered first.
    pub const fn front(mut self) -> Self {
        self.request.front = true;
        self
    }

    /// Sets the priority [default: 0]. Messages with a higher priority are delivered first.
    pub fn priority(mut self, priority: u8) -> Self {
        self.request.priority = priority.into();
        self
    }

    /// Removes the messages after this time instead of delivering them, 1 millisecond to 10 years [default: as in the options].
    /// A received message can still be acknowledged, and dead letters do not expire.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.ttl_ms = Some(millis(ttl));
        self
    }

    /// Delivers the messages only after this time, at most 10 years [default: at once]. It must be shorter than the TTL.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.request.delay_ms = Some(millis(delay));
        self
    }

    /// Sets the ID of the only message, 1 to 255 bytes [default: the queue assigns one]. The message is not stored while another one
    /// with this ID is in the queue, or within its [duplicate window](Push::duplicate_window).
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Adds a header to each message. A message can have 64 headers with different names, and 8 KiB in total.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.push(wire::MessageHeader { name: name.into(), value: value.into() });
        self
    }

    /// Sets one record for each message: its ID and headers, and for an import also its history.
    pub fn records(mut self, records: impl IntoIterator<Item = JobRecord>) -> Self {
        self.request.records = records.into_iter().map(JobRecord::into_wire).collect();
        self
    }

    /// Sets how long from now the IDs prevent duplicates, even after their messages have left the queue. At most 10 years
    /// [default: 2 minutes].
    pub fn duplicate_window(mut self, window: Duration) -> Self {
        self.request.duplicate_window_ms = Some(millis(window));
        self
    }

    /// Adds the messages to the dead letters, for an import.
    pub const fn dead(mut self) -> Self {
        self.request.dead = true;
        self
    }

    /// Sends the write, and returns the ID of each message.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn enqueue(mut self) -> Result<Vec<Enqueued>> {
        // Only a message with a record gets a result.
        records_of(&mut self.request);
        let results = self.send().await?.into_iter();
        Ok(results.map(|wire::PushResult { id, duplicate }| Enqueued { id, duplicate }).collect())
    }

    async fn send(self) -> Result<Vec<wire::PushResult>> {
        let Self { handle, mut request, id, headers } = self;
        if let Some(id) = id {
            match records_of(&mut request) {
                _ if id.is_empty() => {
                    return Err(Error::new(ErrorCode::Invalid, "id is empty: use 1 to 255 bytes"));
                }
                [record] => record.id = id,
                _ => {
                    return Err(Error::new(
                        ErrorCode::Invalid,
                        "id names one message: push one value for each ID",
                    ));
                }
            }
        }
        if !headers.is_empty() {
            for record in records_of(&mut request) {
                record.headers.extend_from_slice(&headers);
            }
        }
        let response: wire::PushResponse = handle.write_traced(request, Write::QueuePush, add_trace).await?;
        Ok(response.results)
    }
}

/// The records of a request. Adds empty ones if it has none.
fn records_of(request: &mut wire::PushRequest) -> &mut [wire::MessageRecord] {
    if request.records.is_empty() {
        request.records = vec![wire::MessageRecord::default(); request.values.len()];
    }
    &mut request.records
}

fn add_trace(request: &mut wire::PushRequest, parent: &str) {
    for record in records_of(request) {
        if record.headers.iter().all(|header| header.name != TRACEPARENT) {
            record
                .headers
                .push(wire::MessageHeader { name: TRACEPARENT.to_owned(), value: parent.to_owned() });
        }
    }
}

impl IntoFuture for Push {
    type Output = Result<()>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move { self.send().await.map(drop) }.boxed()
    }
}
