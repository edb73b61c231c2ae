//! Memory for the responses of unary calls.
//!
//! The transport keeps a response until its client reads it, and a client can start thousands of calls. So the total size
//! of unread responses is limited. At the limit, a read drops its result and is repeated when there is space. Small
//! responses can use twice the limit, so that clients with large ones do not stop the others.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use http_body::Frame;
use tokio::sync::watch;

use super::buffers::Buffers;

/// Maximum total size of unread responses.
const UNREAD_BYTES_MAX: usize = 128 << 20;

/// The total size at which large reads wait.
const READS_BYTES_MAX: usize = UNREAD_BYTES_MAX / 2;

/// Maximum size of a small response.
const SMALL_BYTES: usize = 16 << 10;

/// The transport takes a response in parts of this size, each when the client is ready to receive it.
const PART_BYTES: usize = 16 << 10;

/// The total size of the unread responses of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responses {
    unread: watch::Sender<usize>,
    buffers: Buffers,
}

impl Responses {
    pub(crate) fn new(buffers: Buffers) -> Self {
        Self { buffers, ..Self::default() }
    }

    /// Reserves memory for a response. Returns `None` if there is no space: drop the response.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<Unread> {
        let max = if bytes <= SMALL_BYTES {
            self.large_max() + self.buffers.bytes(UNREAD_BYTES_MAX)
        } else {
            self.reads_max()
        };
        self.reserve_below(max, bytes)
    }

    /// Reserves memory for what cannot wait: the response of a write, or a further page. These can be as large as the state.
    pub(crate) fn reserve_more(&self, bytes: usize) -> Option<Unread> {
        self.reserve(bytes).or_else(|| self.reserve_below(self.large_max(), bytes))
    }

    fn reads_max(&self) -> usize {
        self.buffers.bytes(READS_BYTES_MAX)
    }

    fn large_max(&self) -> usize {
        usize::try_from(self.buffers.state_bytes()).unwrap_or(usize::MAX).min(UNREAD_BYTES_MAX)
    }

    fn reserve_below(&self, max: usize, bytes: usize) -> Option<Unread> {
        let mut has_space = false;
        self.unread.send_if_modified(|unread| {
            has_space = *unread < max;
            *unread += if has_space { bytes } else { 0 };
            false
        });
        has_space.then(|| Unread(vec![Arc::new(Reservation { all: self.unread.clone(), bytes })]))
    }

    /// Whether large reads must wait.
    pub(crate) fn is_full(&self) -> bool {
        *self.unread.borrow() >= self.reads_max()
    }

    /// Waits until a large response has space.
    pub(crate) async fn has_space(&self) {
        // The sender exists as long as `self`.
        let _ = self.unread.subscribe().wait_for(|unread| *unread < self.reads_max()).await;
    }
}

/// The memory of one response, until the last clone is dropped. Attach it to the response as an extension.
#[derive(Clone, Debug)]
pub struct Unread(Vec<Arc<Reservation>>);

impl Unread {
    /// Adds the memory of another part of the response.
    pub fn add(&mut self, part: Self) {
        self.0.extend(part.0);
    }

    /// Reserves a part of the same response that is freed on its own. The response was admitted, so no limit applies.
    #[must_use]
    pub fn beside(&self, bytes: usize) -> Self {
        let reservation = self.0.first().map(|part| {
            part.all.send_if_modified(|unread| {
                *unread += bytes;
                false
            });
            Arc::new(Reservation { all: part.all.clone(), bytes })
        });
        Self(Vec::from_iter(reservation))
    }
}

#[derive(Debug)]
struct Reservation {
    all: watch::Sender<usize>,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.all.send_if_modified(|unread| {
            *unread -= self.bytes;
            // Reads wait only at the limit.
            self.all.receiver_count() > 0
        });
    }
}

/// Keeps the [`Unread`] of a response until the transport has taken its last part.
pub(crate) fn hold(mut response: Response) -> Response {
    match response.extensions_mut().remove::<Unread>() {
        Some(unread) => {
            response.map(|body| Body::new(HeldBody { body, next: Bytes::new(), _unread: unread }))
        }
        None => response,
    }
}

struct HeldBody {
    body: Body,
    /// Data of the body that the transport has not taken.
    next: Bytes,
    _unread: Unread,
}

impl HttpBody for HeldBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.next.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.next = data,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end),
            }
        }
        let bytes = self.next.len().min(PART_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.next.split_to(bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.next.is_empty() && self.body.is_end_stream()
    }
}
