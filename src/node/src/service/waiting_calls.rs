//! The limit on the calls of one connection that wait: watches, consumers, and requests for locks and messages.
//!
//! Beyond the streams of a connection, gRPC libraries queue new calls, so a renewal would wait behind calls that never end. These
//! calls get an error instead, and leave streams for all others.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures::FutureExt as _;
use futures::future::{self, BoxFuture};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use synod_types::Reason;

use crate::net::tls::Peer;
use crate::service::status;

const WAITING_MAX: u32 = 10_000;

/// Maximum number of streams of a connection.
pub(crate) const STREAMS_MAX: u32 = WAITING_MAX + 4_096;

const METHODS: [&str; 7] = ["Watch", "Follow", "Consume", "Acquire", "AcquireAll", "Receive", "Fetch"];

/// The number of waiting calls, by the address of their client.
#[derive(Clone, Default)]
pub(crate) struct WaitingCalls(Arc<Mutex<BTreeMap<SocketAddr, u32>>>);

/// Counts a call until it is dropped.
struct Permit(WaitingCalls, SocketAddr);

impl WaitingCalls {
    /// Serves a call unless it exceeds the limit.
    pub(crate) fn serve<E: Send + 'static, F: Future<Output = Result<Response, E>> + Send + 'static>(
        &self,
        request: Request,
        serve: impl FnOnce(Request) -> F,
    ) -> future::Either<F, BoxFuture<'static, Result<Response, E>>> {
        let waits = request.uri().path().rsplit('/').next().is_some_and(|method| METHODS.contains(&method));
        let Some(client) = waits.then(|| Peer::address_of(request.extensions())).flatten() else {
            return serve(request).left_future();
        };
        let Some(permit) = self.admit(client) else {
            let message = format!(
                "too many watches and waiting calls on one connection: at most {WAITING_MAX}. Watch a prefix instead of \
                 single keys, or use another client"
            );
            let rejected = status(Reason::TooManyRequests.error(message)).into_http();
            return future::ok(rejected).boxed().right_future();
        };
        let hold = move |body: Body| {
            Body::new(body.map_err(move |error| {
                let _ = &permit;
                error
            }))
        };
        serve(request).map(|response| Ok(response?.map(hold))).boxed().right_future()
    }

    fn admit(&self, client: SocketAddr) -> Option<Permit> {
        let mut counts = self.0.lock();
        *Some(counts.entry(client).or_default()).filter(|count| **count < WAITING_MAX)? += 1;
        Some(Permit(self.clone(), client))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        match counts.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(counts.remove(&self.1)),
        }
    }
}
