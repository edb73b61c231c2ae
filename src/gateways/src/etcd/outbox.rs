//! The responses of a stream of watches, on their way to the transport.
//!
//! The transport keeps its data until the client reads it, even after the stream has ended. So it gets only small parts, and
//! the task of the stream keeps the rest. The task can then free the rest by ending, also in the middle of a response.
//! After a part of a response, gRPC clients ignore the status and report `Internal`. So such a stream is reset instead.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::{BufMut as _, Bytes, BytesMut};
use futures::StreamExt as _;
use http_body_util::BodyExt as _;
use prost::Message as _;
use prost::encoding::{self, WireType};
use synod_proto::etcd::etcdserverpb::WatchResponse;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::events::split;
use super::watch_memory::WatchMemory;

/// Size from which on a part is complete.
const PART_BYTES: usize = 32 << 10;

/// While memory is full, a stream ends if the transport takes no part for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stream that ends waits until the transport takes its last part.
const END_TIMEOUT: Duration = Duration::from_secs(60);

/// A list of events up to this length does not count as memory.
const FEW_EVENTS: usize = 128;

/// The field number of `WatchResponse.events`.
const EVENTS: u32 = 11;

/// Why a stream ends: an error for the client, or none if the client is gone.
pub(super) type End = Option<Status>;

/// Writes the body of a gRPC response. After an error, call only [`Outbox::end`].
pub(super) struct Outbox {
    /// The next part.
    buffer: BytesMut,
    parts: mpsc::Sender<Bytes>,
    /// Whether the rest of the last response has not been added.
    is_incomplete: bool,
    /// Takes the trailers, or the error that resets the stream.
    ending: oneshot::Sender<Result<HeaderMap, axum::Error>>,
    memory: WatchMemory,
}

impl Outbox {
    pub(super) fn new(memory: WatchMemory) -> (Self, Body) {
        let (parts, receiver) = mpsc::channel::<Bytes>(1);
        let (ending, ended) = oneshot::channel();
        let body = Body::from_stream(ReceiverStream::new(receiver).map(Ok::<Bytes, Infallible>));
        let body = body.with_trailers(async move { ended.await.ok() });
        let buffer = BytesMut::with_capacity(8 << 10);
        (Self { buffer, parts, is_incomplete: false, ending, memory }, Body::new(body))
    }

    /// Adds a response without events.
    pub(super) async fn send(&mut self, response: WatchResponse) -> Result<(), End> {
        self.write(&response, &[]).await
    }

    /// Adds a response with the encoded events of complete revisions.
    pub(super) async fn send_events(
        &mut self,
        mut response: WatchResponse,
        events: Vec<&[u8]>,
        can_split: bool,
    ) -> Result<(), End> {
        let _held =
            (events.len() > FEW_EVENTS).then(|| self.memory.hold(events.capacity() * size_of::<&[u8]>()));
        let fragments = if can_split { split(events) } else { vec![events] };
        for (position, events) in fragments.iter().enumerate() {
            response.fragment = position + 1 < fragments.len();
            self.write(&response, events).await?;
        }
        Ok(())
    }

    async fn write(&mut self, response: &WatchResponse, events: &[&[u8]]) -> Result<(), End> {
        let field_bytes = |event: &&[u8]| 1 + encoding::encoded_len_varint(event.len() as u64) + event.len();
        let length = response.encoded_len() + events.iter().map(field_bytes).sum::<usize>();
        let too_large = |_| Some(Status::out_of_range("the response is too large: request fragments"));
        let length = u32::try_from(length).map_err(too_large)?;
        self.is_incomplete = true;
        // Not compressed.
        self.buffer.put_u8(0);
        self.buffer.put_u32(length);
        response.encode_raw(&mut self.buffer);
        for event in events {
            encoding::encode_key(EVENTS, WireType::LengthDelimited, &mut self.buffer);
            encoding::encode_varint(event.len() as u64, &mut self.buffer);
            let mut rest: &[u8] = event;
            while let Some((first, later)) =
                rest.split_at_checked(PART_BYTES.saturating_sub(self.buffer.len()))
            {
                self.buffer.put_slice(first);
                rest = later;
                self.flush().await?;
                self.buffer.reserve(PART_BYTES);
            }
            self.buffer.put_slice(rest);
        }
        self.is_incomplete = false;
        if self.buffer.len() >= PART_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Passes everything that was added to the transport. Call it before waiting for anything else.
    pub(super) async fn flush(&mut self) -> Result<(), End> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        if self.parts.capacity() == 0 {
            self.wait_for_client().await?;
        }
        self.parts.try_send(self.buffer.split().freeze()).map_err(|_| None)
    }

    async fn wait_for_client(&self) -> Result<(), End> {
        while !self.memory.is_exceeded() {
            match timeout(STALL_TIMEOUT, self.parts.reserve()).await {
                Ok(permit) => return permit.map(drop).map_err(|_| None),
                Err(_) if self.memory.is_full() => break,
                Err(_) => {}
            }
        }
        Err(Some(Status::unavailable("the node has no memory for unread events: resume the watches")))
    }

    /// Waits until the client is gone.
    pub(super) async fn closed(&self) {
        self.parts.closed().await;
    }

    /// Ends the stream after everything that was added. Waits for the client up to [`END_TIMEOUT`], so free all else first.
    pub(super) async fn end(self, status: Status) {
        let ending = if self.is_incomplete {
            Err(reset(status.message()))
        } else if self.buffer.is_empty()
            || timeout(END_TIMEOUT, self.parts.send(self.buffer.freeze())).await.is_ok()
        {
            let mut trailers = HeaderMap::new();
            // Fails only for invalid metadata. Clients treat trailers without a status as an error.
            let _ = status.add_header(&mut trailers);
            Ok(trailers)
        } else {
            Err(reset("the client did not read the last events in time: resume the watches"))
        };
        // The client might be gone.
        let _ = self.ending.send(ending);
    }
}

/// The error that resets a stream with the one reason that gRPC clients report as `Unavailable`. Only JSON clients get the message.
fn reset(message: &str) -> axum::Error {
    let mut status = Status::unavailable(message);
    status.set_source(Arc::new(h2::Error::from(h2::Reason::REFUSED_STREAM)));
    axum::Error::new(status)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use hyper::body::Frame;
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn stream_that_must_wait_ends_at_once_only_far_above_the_limit() {
        for (bytes, expected) in [(128 << 20, None), (512 << 20, Some(Code::Unavailable))] {
            let memory = WatchMemory::new(Default::default());
            let _held = memory.hold(bytes);
            let (mut outbox, _body) = Outbox::new(memory);
            let event = vec![0_u8; 3 * PART_BYTES];
            let sent = outbox.send_events(WatchResponse::default(), vec![&event], false).now_or_never();
            assert_eq!(sent.map(|sent| sent.unwrap_err().unwrap().code()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn end_waits_for_the_client_only_until_the_timeout() {
        // An empty response has 5 bytes.
        for (reads, bytes, code) in [(true, 10, Code::Ok), (false, 5, Code::Unavailable)] {
            let (mut outbox, body) = Outbox::new(WatchMemory::new(Default::default()));
            outbox.send(WatchResponse::default()).await.unwrap();
            outbox.flush().await.unwrap();
            outbox.send(WatchResponse::default()).await.unwrap();
            let ending = tokio::spawn(outbox.end(Status::ok("")));
            let wait = if reads { END_TIMEOUT / 2 } else { END_TIMEOUT * 2 };
            assert_eq!(timeout(wait, ending).await.is_err(), reads);
            assert_eq!(receive(body).await, (bytes, code));
        }
    }

    #[tokio::test]
    async fn stream_that_ends_inside_a_response_gets_no_trailers() {
        let (mut outbox, body) = Outbox::new(WatchMemory::new(Default::default()));
        let event = vec![0_u8; 3 * PART_BYTES];
        assert!(outbox.send_events(WatchResponse::default(), vec![&event], false).now_or_never().is_none());
        outbox.end(Status::ok("")).await;
        assert_eq!(receive(body).await, (PART_BYTES, Code::Unavailable));
    }

    /// The size of a body, and the code of its trailers or of its error.
    async fn receive(mut body: Body) -> (usize, Code) {
        let mut bytes = 0;
        loop {
            match body.frame().await.unwrap().map(Frame::into_data) {
                Ok(Ok(data)) => bytes += data.len(),
                Ok(Err(last)) => {
                    return (bytes, Status::from_header_map(last.trailers_ref().unwrap()).unwrap().code());
                }
                Err(error) => return (bytes, Status::from_error(error.into()).code()),
            }
        }
    }
}
