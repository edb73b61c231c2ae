//! Memory for requests that have not arrived completely.
//!
//! A client can start thousands of large requests and finish none. So their total size and their duration are limited.
//! Small requests can use twice the limit, so that clients with large ones do not stop the others. For the same reason,
//! a user with a grant can use only a share of the limit.

use std::pin::Pin;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::HeaderName;
use bytes::Bytes;
use http_body::Frame;
use synod_types::{Error, ErrorCode};
use tokio::time::{Sleep, sleep};

use super::buffers::Buffers;
use crate::config::FRAME_BYTES_MAX;
use crate::service::access::Caller;
use crate::service::status;
use crate::telemetry::metrics::Counter;

/// Maximum total size of incomplete requests.
const BYTES_MAX: usize = 256 << 20;

/// Maximum total size of incomplete requests on a node with small buffers. The share of a user has space for the largest frame.
const BYTES_MIN: usize = USER_SHARE * FRAME_BYTES_MAX;

/// The incomplete requests of one user can have one part in this number of the total size.
const USER_SHARE: usize = 4;

/// Number of counters for users.
const SHARES: usize = 4_096;

/// Maximum size of a small request.
const SMALL_BYTES: usize = 16 << 10;

/// No data is smaller with gzip by more than this factor.
const INFLATION_MAX: usize = 1_032;

/// No server inflates a request to more than this.
const INFLATED_BYTES_MAX: usize = 8 << 20;

/// Maximum time to wait for the rest of a request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A gRPC message starts with one byte of flags and four bytes of length.
pub(super) const HEADER_BYTES: usize = 5;

/// The methods with a stream of requests. The request of any other method is complete only at the end of the body.
const STREAMS: [&str; 9] = [
    ".Session/Stream",
    ".Group/Batch",
    ".Group/Consume",
    ".Group/PutObject",
    ".EtcdProbe/Handshake",
    ".Watch/Watch",
    ".Lease/LeaseKeepAlive",
    "/Produce",
    "/ServerReflectionInfo",
];

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The total size of the incomplete requests of this process.
static TOTAL: AtomicUsize = AtomicUsize::new(0);

/// The total size of the incomplete requests for health checks and reflection, which need no credentials.
/// It starts so that 8 MiB of small requests fit.
static ANONYMOUS_TOTAL: AtomicUsize = AtomicUsize::new(2 * BYTES_MAX - (8 << 20));

/// The part of [`TOTAL`] of each user, by its ID, which is a hash. This needs no lock. Rarely, two users have the same counter.
static USER_TOTALS: [AtomicUsize; SHARES] = [const { AtomicUsize::new(0) }; SHARES];

/// The number of requests that this process has rejected while they were incomplete.
pub(crate) static REJECTED: LazyLock<Counter> = LazyLock::new(Counter::default);

/// Applies the limits to the body of a call. Must follow the authentication, if the call needs one.
pub(crate) fn limit(buffers: Buffers) -> impl Fn(Request) -> Request + Clone + Send + Sync {
    move |request| limited(request, &buffers)
}

/// As [`limit`], for one call.
pub(crate) fn limited(request: Request, buffers: &Buffers) -> Request {
    limit_to(request, buffers.bytes(BYTES_MAX).max(BYTES_MIN))
}

fn limit_to(request: Request, bytes_max: usize) -> Request {
    let path = request.uri().path();
    let is_stream = STREAMS.iter().any(|method| path.ends_with(*method));
    let (total, bytes_max) =
        if is_anonymous(path) { (&ANONYMOUS_TOTAL, BYTES_MAX) } else { (&TOTAL, bytes_max) };
    let user = request.extensions().get::<Caller>().and_then(Caller::user);
    let user_total = user.and_then(|id| USER_TOTALS.get(id as usize % SHARES));
    let is_compressed = request.headers().get(&ENCODING).is_some_and(|encoding| encoding == "gzip");
    request.map(|body| {
        let mut limited = Limited::new(body, is_stream, total, user_total);
        (limited.bytes_max, limited.is_compressed) = (bytes_max, is_compressed);
        Body::new(limited)
    })
}

/// Applies the limits only to health checks and reflection.
pub(crate) fn limit_anonymous(request: Request) -> Request {
    if is_anonymous(request.uri().path()) { limit_to(request, BYTES_MAX) } else { request }
}

fn is_anonymous(path: &str) -> bool {
    path.starts_with("/grpc.")
}

struct Limited {
    body: Body,
    is_stream: bool,
    is_compressed: bool,
    /// The size of the current request so far.
    received: usize,
    /// The last four bytes of its header so far.
    length: u32,
    /// What this body has added to `total` and `user_total`.
    counted: usize,
    total: &'static AtomicUsize,
    /// The limit of `total`.
    bytes_max: usize,
    user_total: Option<&'static AtomicUsize>,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Limited {
    const fn new(
        body: Body,
        is_stream: bool,
        total: &'static AtomicUsize,
        user_total: Option<&'static AtomicUsize>,
    ) -> Self {
        Self {
            body,
            is_stream,
            is_compressed: false,
            received: 0,
            length: 0,
            counted: 0,
            total,
            bytes_max: BYTES_MAX,
            user_total,
            deadline: None,
        }
    }

    /// Counts the next part of the body. Returns false if there is no memory for it.
    fn admit(&mut self, data: &[u8]) -> bool {
        let mut inflated = 0;
        if self.body.is_end_stream() {
            self.release();
        } else if self.is_stream {
            self.follow_messages(data);
        } else if self.is_compressed {
            inflated = self.follow_compressed(data);
        } else {
            self.received += data.len();
        }
        let added = self.received + inflated - self.counted;
        self.counted += added;
        if added == 0 {
            return true;
        }
        let factor = if self.counted <= SMALL_BYTES { 2 } else { 1 };
        let add = |total: &AtomicUsize, max: usize| {
            total.fetch_add(added, Ordering::Relaxed) + added <= factor * max
        };
        // Both counters must grow, because `release` subtracts from both.
        let fits_share = self.user_total.is_none_or(|total| add(total, self.bytes_max / USER_SHARE));
        add(self.total, self.bytes_max) && fits_share
    }

    /// Returns the maximum size that the server has inflated. It does so when the message is complete, and then waits for the end
    /// of the body.
    fn follow_compressed(&mut self, data: &[u8]) -> usize {
        for &byte in data.iter().take(HEADER_BYTES.saturating_sub(self.received)) {
            self.length = (self.length << 8) | u32::from(byte);
        }
        self.received += data.len();
        let is_complete = self.received.checked_sub(HEADER_BYTES) >= Some(self.length as usize);
        if is_complete { self.received.saturating_mul(INFLATION_MAX).min(INFLATED_BYTES_MAX) } else { 0 }
    }

    fn follow_messages(&mut self, mut data: &[u8]) {
        while let Some(&byte) = data.first() {
            let taken = if self.received < HEADER_BYTES {
                self.length = (self.length << 8) | u32::from(byte);
                1
            } else {
                data.len().min(self.length as usize - (self.received - HEADER_BYTES))
            };
            data = data.get(taken..).unwrap_or_default();
            self.received += taken;
            if self.received.checked_sub(HEADER_BYTES) == Some(self.length as usize) {
                self.release();
            }
        }
    }

    fn release(&mut self) {
        if self.counted > 0 {
            self.total.fetch_sub(self.counted, Ordering::Relaxed);
            if let Some(total) = self.user_total {
                total.fetch_sub(self.counted, Ordering::Relaxed);
            }
        }
        (self.received, self.counted, self.deadline) = (0, 0, None);
    }
}

impl Drop for Limited {
    fn drop(&mut self) {
        self.release();
    }
}

impl HttpBody for Limited {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        let message = match polled {
            Poll::Ready(Some(Ok(frame))) => {
                if frame.data_ref().is_none_or(|data| self.admit(data)) {
                    return Poll::Ready(Some(Ok(frame)));
                }
                "this node is receiving too many large requests: try again"
            }
            Poll::Pending if self.received > 0 => {
                let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(TIMEOUT)));
                ready!(deadline.as_mut().poll(context));
                "the request was incomplete after 60 seconds: check the network, and try again"
            }
            other => return other,
        };
        REJECTED.inc();
        Poll::Ready(Some(Err(axum::Error::new(status(Error::new(ErrorCode::ResourceExhausted, message))))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};
    use prost::Message as _;
    use tokio::time::timeout;
    use tonic::{Code, Status};

    use super::*;

    /// A body that never ends.
    fn stalled(data: &[u8], is_stream: bool, total: &'static AtomicUsize) -> Limited {
        let parts = stream::iter([Ok::<_, Status>(Bytes::copy_from_slice(data))]).chain(stream::pending());
        Limited::new(Body::from_stream(parts), is_stream, total, None)
    }

    /// `None` if the body keeps waiting.
    async fn next(body: &mut Limited) -> Option<Code> {
        let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
        let frame = timeout(2 * TIMEOUT, frame).await.ok()?.unwrap();
        Some(frame.map_or_else(|error| Status::from_error(Box::new(error)).code(), |_| Code::Ok))
    }

    #[tokio::test]
    async fn only_methods_with_credentials_can_start_large_requests() {
        for (path, is_admitted) in [("/grpc.health.v1.Health/Check", false), ("/etcdserverpb.KV/Put", true)] {
            let body = Body::from_stream(stream::iter([Ok::<_, Status>(vec![0_u8; SMALL_BYTES + 1])]));
            let body = limit(Buffers::default())(Request::post(path).body(body).unwrap()).into_body();
            assert_eq!(body.into_data_stream().next().await.unwrap().is_ok(), is_admitted, "{path}");
        }
    }

    /// The rest of an incomplete request of a user, if its first part is admitted.
    async fn start(user: u64, bytes: usize) -> Option<axum::body::BodyDataStream> {
        let body = Body::from_stream(stream::iter([Ok::<_, Status>(vec![0_u8; bytes])]));
        let request = Request::post("/etcdserverpb.KV/Put").extension(Caller::of_user(user));
        let mut parts = limit(Buffers::default())(request.body(body).unwrap()).into_body().into_data_stream();
        let is_admitted = parts.next().await.unwrap().is_ok();
        is_admitted.then_some(parts)
    }

    #[tokio::test]
    async fn bug_one_user_cannot_take_the_memory_of_others() {
        let whole_share = start(1, BYTES_MAX / USER_SHARE).await.unwrap();
        assert!(start(1, SMALL_BYTES + 1).await.is_none());
        assert!(start(1, SMALL_BYTES).await.is_some());
        assert!(start(2, SMALL_BYTES + 1).await.is_some());
        drop(whole_share);
        assert!(start(1, BYTES_MAX / USER_SHARE).await.is_some());
    }

    #[test]
    fn list_of_streams_matches_the_services() {
        let sets = [synod_proto::DESCRIPTORS, synod_proto::ETCD_DESCRIPTORS];
        let files =
            sets.into_iter().flat_map(|set| prost_types::FileDescriptorSet::decode(set).unwrap().file);
        for service in files.flat_map(|file| file.service).filter(|service| service.name() != "Peer") {
            for method in &service.method {
                let path = format!(".{}/{}", service.name(), method.name());
                assert_eq!(
                    STREAMS.iter().any(|end| path.ends_with(end)),
                    method.client_streaming(),
                    "{path}"
                );
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bug_incomplete_requests_are_limited_in_size_and_time() {
        static USED: AtomicUsize = AtomicUsize::new(BYTES_MAX - 20_000);
        let (large, rejected_before) = (vec![1; 20_000], REJECTED.get());
        for is_stream in [false, true] {
            let mut first = stalled(&large, is_stream, &USED);
            assert_eq!(next(&mut first).await, Some(Code::Ok));
            assert_eq!(next(&mut stalled(&large, is_stream, &USED)).await, Some(Code::ResourceExhausted));
            assert_eq!(next(&mut stalled(&[1; 100], is_stream, &USED)).await, Some(Code::Ok));
            assert_eq!(next(&mut first).await, Some(Code::ResourceExhausted));
        }
        assert_eq!(USED.load(Ordering::Relaxed), BYTES_MAX - 20_000);
        assert!(REJECTED.get() >= rejected_before + 4, "other tests can add more");
    }

    #[tokio::test(start_paused = true)]
    async fn complete_messages_of_a_stream_do_not_count() {
        static USED: AtomicUsize = AtomicUsize::new(0);
        let messages = [0, 0, 0, 0, 2, 7, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 7];
        let mut body = stalled(&messages, true, &USED);
        assert_eq!(next(&mut body).await, Some(Code::Ok));
        for size in 1..messages.len() {
            assert!(messages.chunks(size).all(|part| body.admit(part)));
            assert_eq!(USED.load(Ordering::Relaxed), 0);
        }
        assert_eq!(next(&mut body).await, None);
    }

    #[test]
    fn compressed_message_counts_as_inflated_until_its_body_ends() {
        static USED: AtomicUsize = AtomicUsize::new(0);
        let mut body = stalled(&[], false, &USED);
        body.is_compressed = true;
        let parts: [(&[u8], usize); 4] = [
            (&[1, 0, 0], 3),
            (&[0, 2, 7], 6),
            (&[7], 7 + 7 * INFLATION_MAX),
            (&[0; 9_993], 10_000 + INFLATED_BYTES_MAX),
        ];
        for (part, counted) in parts {
            assert!(body.admit(part));
            assert_eq!(USED.load(Ordering::Relaxed), counted);
        }
        drop(body);
        assert_eq!(USED.load(Ordering::Relaxed), 0);
    }
}
