//! Unary calls on one stream. They run as part of the stream of their results, so a client that does not read starts no more.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use synod_proto::group::v1::{BatchRequest, BatchResponse, Call, CallResult};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode, shortened};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};

use super::{Answers, invalid};
use crate::drain::shutting_down;
use crate::memory::responses::Unread;
use crate::memory::streams::Requests;
use crate::net::tls::Peer;
use crate::service::access::Caller;
use crate::service::calls::{RequestId, UnaryService, call_by_path};
use crate::service::group_client::Timeout;
use crate::service::status;
use crate::telemetry::trace_id::TraceId;

/// Maximum number of calls in flight.
const CALLS_MAX: usize = 1_024;

/// Size of the requests in flight from which on no call starts, and of the results from which on a response is complete.
const BYTES_MAX: usize = 1 << 20;

/// Maximum timeout of a call.
const TIMEOUT_MAX: Duration = Duration::from_secs(86_400);

/// Where the calls of a stream come from.
struct Origin {
    service: UnaryService,
    caller: Caller,
    peer: Option<Peer>,
}

/// The tag of a call, the size of its request, and its outcome.
type Finished = (u64, usize, Result<Response<Bytes>, Status>);

struct Batch {
    origin: Arc<Origin>,
    requests: Requests<BatchRequest>,
    /// The rest of the last request.
    queued: VecDeque<Call>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    running_bytes: usize,
    cancellations: BTreeMap<u64, AbortHandle>,
    /// Completes when the grant of the caller expires, or the node shuts down.
    interruption: BoxFuture<'static, Error>,
    /// How the stream ends after the calls in flight.
    end: Option<Result<(), Status>>,
    /// The memory of the last response, which the transport has until it asks for the next one.
    unread: Vec<Unread>,
}

pub(crate) fn serve(
    service: &UnaryService,
    request: Request<Requests<BatchRequest>>,
) -> Result<Answers<BatchResponse>, Status> {
    service.host.drain.admit_call().map_err(status)?;
    let (caller, peer) = (Caller::of(request.extensions()), request.extensions().get().cloned());
    let (host, expired) = (service.host.clone(), caller.expired());
    let interruption = async move {
        tokio::select! {
            error = expired => error,
            () = host.drain.started() => shutting_down(),
        }
    };
    let batch = Batch {
        origin: Arc::new(Origin { service: service.clone(), caller, peer }),
        requests: request.into_inner(),
        queued: VecDeque::new(),
        running: FuturesUnordered::new(),
        running_bytes: 0,
        cancellations: BTreeMap::new(),
        // The error ends all calls that have no result yet, whatever has become of them.
        interruption: interruption.map(|error| error.with_ambiguity(true)).boxed(),
        end: None,
        unread: Vec::new(),
    };
    Ok(stream::try_unfold(batch, |mut batch| async { Ok(batch.next().await?.map(|it| (it, batch))) }).boxed())
}

impl Batch {
    /// The next results. `None` after the last one.
    async fn next(&mut self) -> Result<Option<BatchResponse>, Status> {
        self.unread.clear();
        let mut finished = loop {
            while self.running.len() < CALLS_MAX
                && self.running_bytes < BYTES_MAX
                && let Some(call) = self.queued.pop_front()
            {
                self.start(call);
            }
            if self.running.is_empty()
                && let Some(end) = self.end.take()
            {
                return end.map(|()| None);
            }
            tokio::select! {
                biased;
                error = &mut self.interruption => return Err(status(error)),
                request = self.requests.try_next(), if self.queued.is_empty() && self.end.is_none() => match request {
                    Ok(Some(request)) => self.received(request),
                    end => self.end = Some(end.map(drop)),
                },
                Some(finished) = self.running.next() => break Some(finished),
            }
        };
        let (mut results, mut bytes) = (Vec::new(), 0);
        while let Some(result) = finished.map(|finished| self.finish(finished)) {
            bytes += result.response.len();
            results.push(result);
            finished = if bytes < BYTES_MAX { self.running.next().now_or_never().flatten() } else { None };
        }
        Ok(Some(BatchResponse { results }))
    }

    fn received(&mut self, BatchRequest { calls, canceled }: BatchRequest) {
        self.queued.extend(calls);
        if !canceled.is_empty() {
            let canceled = std::collections::BTreeSet::from_iter(canceled);
            self.queued.retain(|call| !canceled.contains(&call.tag));
            canceled.iter().filter_map(|tag| self.cancellations.get(tag)).for_each(AbortHandle::abort);
        }
    }

    fn start(&mut self, call: Call) {
        let (origin, tag, bytes) = (self.origin.clone(), call.tag, call.request.len());
        let (outcome, cancellation) = abortable(async move { origin.execute(call).await });
        let canceled = |_| Err(status(Error::ambiguous(ErrorCode::Cancelled, "the call was canceled")));
        self.running.push(outcome.map(move |outcome| (tag, bytes, outcome.unwrap_or_else(canceled))).boxed());
        self.running_bytes += bytes;
        self.cancellations.insert(tag, cancellation);
    }

    fn finish(&mut self, (tag, bytes, outcome): Finished) -> CallResult {
        self.running_bytes -= bytes;
        self.cancellations.remove(&tag);
        match outcome.map(Response::into_parts) {
            Ok((_, response, mut extensions)) => {
                self.unread.extend(extensions.remove::<Unread>());
                CallResult { tag, response, error: None }
            }
            Err(status) => CallResult { tag, response: Bytes::new(), error: Some(error_of(&status)) },
        }
    }
}

/// Only a request that cannot be decoded has a status without an error of Synod.
fn error_of(status: &Status) -> WireError {
    if status.metadata().contains_key(synod_proto::ERROR_METADATA) {
        return WireError::from_status(status);
    }
    Error::new(ErrorCode::Invalid, status.message()).into()
}

impl Origin {
    async fn execute(&self, call: Call) -> Result<Response<Bytes>, Status> {
        let mut extensions = Extensions::new();
        extensions.insert(RequestId::of_call(&call).map_err(status)?);
        extensions.insert(self.caller.clone());
        if let Some(peer) = &self.peer {
            extensions.insert(peer.clone());
        }
        if let Some(trace_id) = TraceId::of_bytes(&call.trace_id) {
            extensions.insert(trace_id);
        }
        if call.timeout_ms > 0 {
            extensions.insert(Timeout(Duration::from_millis(call.timeout_ms).min(TIMEOUT_MAX)));
        }
        let request = Request::from_parts(MetadataMap::new(), extensions, call.request);
        let unknown = || {
            let method = shortened(&call.method);
            invalid(format!(
                "invalid method \"{method}\": use a unary one of a type, such as /synod.map.v1.Map/Put"
            ))
        };
        call_by_path(&self.service, &call.method, request).ok_or_else(unknown)?.await
    }
}
