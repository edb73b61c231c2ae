//! Streams. They start and continue also if the partition is not available for a while.
//!
//! The headers of events have no stream headers: clients drop events of streams that they do not know yet.
//!
//! A stream that cannot continue ends with an error, although the Go client panics then. It would ignore a regular end, and its
//! program would miss all later events without knowing it.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use synod_node::UnaryService;
use synod_proto::atomix_2019::headers::ResponseHeader;
use synod_proto::{election, map, set, stream as log, value};
use synod_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use super::headers::code;
use super::session::Call;

/// Maximum time to wait until the partition is available.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// Time between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The events for a client.
pub(super) type Events<B> = BoxStream<'static, Result<B, Status>>;

/// The responses of a watch.
type Changes<W> = BoxStream<'static, Result<W, Status>>;

/// A response of a watch.
pub(super) trait Change: Send + 'static {
    /// What has changed.
    type Event;

    /// The position in the history, the index, and what has changed.
    fn into_parts(self) -> (u64, u64, Option<Self::Event>);
}

macro_rules! changes {
    ($($package:ident),+) => {$(
        impl Change for $package::v1::WatchResponse {
            type Event = $package::v1::Event;

            fn into_parts(self) -> (u64, u64, Option<Self::Event>) {
                (self.position, self.index, self.event)
            }
        }
    )+};
}

changes!(election, map, set, value, log);

/// Errors that a later attempt does not solve.
const FINAL: [ErrorCode; 4] =
    [ErrorCode::Compacted, ErrorCode::Forbidden, ErrorCode::Invalid, ErrorCode::NotSupported];

/// Opens a stream.
pub(super) type Open<R, W> =
    for<'a> fn(&'a UnaryService, Request<R>) -> BoxFuture<'a, Result<Response<Changes<W>>, Status>>;

/// Opens a stream. Waits until the partition is available.
pub(super) async fn open<R, W>(
    call: &Call,
    open: Open<R, W>,
    request: impl Fn() -> R,
) -> Result<Changes<W>, Status> {
    Ok(until_available(call, || open(&call.services, call.request(request()))).await?.into_inner())
}

/// Repeats an idempotent step of a call until the partition is available.
pub(super) async fn until_available<T, F: Future<Output = Result<T, Status>>>(
    call: &Call,
    attempt: impl Fn() -> F,
) -> Result<T, Status> {
    let give_up_at = Instant::now() + OPEN_TIMEOUT;
    loop {
        match attempt().await {
            Err(status)
                if !FINAL.contains(&code(&status))
                    && !call.primitives.is_stopping()
                    && Instant::now() < give_up_at => {}
            done => return done,
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Starts a listener that ends without an error at [`Call::closed`].
///
/// Not for listings: they end by themselves, and a client would take a part for the whole.
pub(super) async fn until_closed<B: Send + 'static>(
    mut closed: BoxFuture<'static, ()>,
    start: impl Future<Output = Result<Events<B>, Status>>,
) -> Result<Response<Events<B>>, Status> {
    let events = tokio::select! {
        biased;
        () = &mut closed => return Ok(Response::new(stream::empty().boxed())),
        events = start => events?,
    };
    Ok(Response::new(events.take_until(closed).boxed()))
}

/// A watch for a client.
pub(super) struct Watch<R, W> {
    call: Call,
    /// Creates the request for a watch after a position.
    request: fn(&Call, u64) -> R,
    open: Open<R, W>,
    changes: Changes<W>,
    position: u64,
}

impl<R: Send + 'static, W: Change> Watch<R, W> {
    /// Starts a watch. It reports everything that changes after this has returned.
    pub(super) async fn start(
        mut call: Call,
        request: fn(&Call, u64) -> R,
        open: Open<R, W>,
    ) -> Result<Self, Status> {
        let changes = self::open(&call, open, || request(&call, 0)).await?;
        call.pass();
        Ok(Self { call, request, open, changes, position: 0 })
    }

    /// The call that has started the watch.
    pub(super) const fn call(&self) -> &Call {
        &self.call
    }

    /// The next change, and its index. An error ends the watch.
    pub(super) async fn next(&mut self) -> Result<(u64, W::Event), Status> {
        loop {
            match self.changes.next().await {
                Some(Ok(change)) => {
                    let (position, index, event) = change.into_parts();
                    self.position = self.position.max(position);
                    if let Some(event) = event {
                        return Ok((index, event));
                    }
                }
                Some(Err(status)) if code(&status) == ErrorCode::Compacted => {
                    return Err(ended(&self.call, &status));
                }
                Some(Err(_)) | None => {
                    let (call, request, position) = (&self.call, self.request, self.position);
                    let opened = open(call, self.open, || request(call, position)).await;
                    self.changes = opened.map_err(|status| ended(call, &status))?;
                }
            }
        }
    }

    /// The events as a client gets them.
    pub(super) fn into_events<B: Send + 'static>(
        self,
        convert: fn(Option<ResponseHeader>, W::Event) -> Option<B>,
    ) -> Events<B> {
        let events = stream::try_unfold(self, move |mut watch| async move {
            loop {
                let (index, event) = watch.next().await?;
                if let Some(event) = convert(watch.call.header(index), event) {
                    return Ok(Some((event, watch)));
                }
            }
        });
        events.boxed()
    }
}

/// The error with which a stream of events ends.
fn ended(call: &Call, cause: &Status) -> Status {
    if !call.primitives.is_stopping() {
        tracing::warn!(session = call.session_id(), error = cause.message(), "event stream ended");
    }
    let message =
        format!("later events are missed: listen again, and read the current state ({})", cause.message());
    Status::new(cause.code(), message)
}
