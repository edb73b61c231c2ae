//! Counts the calls of clients, with the metrics of a gRPC server in Go. Calls of the JSON gateway count, too.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName};
use axum::response::Response;
use axum::routing::Route;
use axum::{BoxError, Router};
use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use synod_proto::ETCD_DESCRIPTORS;
use synod_types::{Error, ErrorCode};
use tonic::Code;
use tower::layer::layer_fn;
use tower::{Service, service_fn};

type Labels = Vec<(&'static str, String)>;

/// Upper bounds of the buckets for durations, in seconds.
const BUCKETS: [f64; 12] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// Unary methods that wait for other clients. Their durations would look like those of a slow server.
const WAITING: [&str; 2] = ["Lock", "Campaign"];

static STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// The metrics of all calls.
pub(super) struct Calls {
    /// By path. Only methods that exist have series.
    methods: HashMap<String, Arc<Method>>,
    started: Family<Labels, Counter>,
    handled: Family<Labels, Counter>,
    seconds: Family<Labels, Histogram>,
    received_bytes: Counter,
    sent_bytes: Counter,
    failed_writes: Counter,
    /// Puts that transactions have executed.
    pub(super) transaction_puts: Counter,
}

/// The series of one method.
struct Method {
    labels: Labels,
    started: Counter,
    succeeded: Counter,
    seconds: Option<Histogram>,
}

impl Default for Calls {
    fn default() -> Self {
        let mut calls = Self {
            methods: HashMap::new(),
            started: Family::default(),
            handled: Family::default(),
            seconds: Family::new_with_constructor(|| Histogram::new(BUCKETS)),
            received_bytes: Counter::default(),
            sent_bytes: Counter::default(),
            failed_writes: Counter::default(),
            transaction_puts: Counter::default(),
        };
        for service in DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap_or_default().services() {
            for method in service.methods() {
                let series = Arc::new(calls.series(&method));
                calls.methods.insert(format!("/{}/{}", service.full_name(), method.name()), series);
            }
        }
        calls
    }
}

impl Calls {
    fn series(&self, method: &MethodDescriptor) -> Method {
        let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
            (false, false) => "unary",
            (false, true) => "server_stream",
            (true, false) => "client_stream",
            (true, true) => "bidi_stream",
        };
        let labels = vec![
            ("grpc_method", method.name().to_owned()),
            ("grpc_service", method.parent_service().full_name().to_owned()),
            ("grpc_type", kind.to_owned()),
        ];
        let is_timed = kind == "unary" && !WAITING.contains(&method.name());
        let seconds = is_timed.then(|| self.seconds.get_or_create(&labels).clone());
        let started = self.started.get_or_create(&labels).clone();
        Method { started, succeeded: self.handled(&labels, Code::Ok), seconds, labels }
    }

    fn handled(&self, labels: &[(&'static str, String)], code: Code) -> Counter {
        let name = match code {
            Code::Ok => "OK".to_owned(),
            Code::Cancelled => "Canceled".to_owned(),
            code => format!("{code:?}"),
        };
        let labels: Labels = [("grpc_code", name)].into_iter().chain(labels.iter().cloned()).collect();
        self.handled.get_or_create(&labels).clone()
    }

    /// Starts a write. It counts as failed unless the keyspace answers it, so also if its client gives up.
    pub(super) const fn start_write(&self) -> Unanswered<'_> {
        Unanswered(Some(&self.failed_writes))
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("grpc_server_started", "Calls that have started", self.started.clone());
        registry.register("grpc_server_handled", "Calls that have ended", self.handled.clone());
        let help = "Duration of unary calls, except Lock and Campaign";
        registry.register("grpc_server_handling_seconds", help, self.seconds.clone());
        let puts: Counter = Counter::default();
        let single = self.methods.get("/etcdserverpb.KV/Put").map_or(0, |put| put.succeeded.get());
        puts.inc_by(single + self.transaction_puts.get());
        for (name, help, counter) in [
            ("etcd_mvcc_put", "Puts that clients have made through this node, also in transactions", &puts),
            (
                "etcd_network_client_grpc_received_bytes",
                "Size of the requests of clients",
                &self.received_bytes,
            ),
            ("etcd_network_client_grpc_sent_bytes", "Size of the responses to clients", &self.sent_bytes),
            ("etcd_server_proposals_failed", "Writes that timed out or found no leader", &self.failed_writes),
        ] {
            registry.register(name, help, counter.clone());
        }
    }
}

/// A write in progress, with the counter of failures.
pub(super) struct Unanswered<'a>(Option<&'a Counter>);

impl Unanswered<'_> {
    pub(super) fn end(mut self, error: Option<&Error>) {
        let code = error.map(Error::code);
        if !matches!(code, Some(ErrorCode::Timeout | ErrorCode::NotLeader | ErrorCode::Unavailable)) {
            self.0.take();
        }
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(counter) = self.0 {
            counter.inc();
        }
    }
}

/// Counts the calls of the services.
pub(super) fn counted(services: Router, calls: Arc<Calls>) -> Router {
    services.layer(layer_fn(move |mut route: Route| {
        let calls = calls.clone();
        service_fn(move |request: Request| count(&calls, &mut route, request))
    }))
}

/// Calls a service that is always ready, and counts the call.
pub(super) fn count<S, B>(
    calls: &Arc<Calls>,
    service: &mut S,
    request: Request,
) -> BoxFuture<'static, Result<Response, Infallible>>
where
    S: Service<Request, Response = Response<B>, Error = Infallible> + 'static,
    S::Future: Send + 'static,
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<BoxError>,
{
    let Some(method) = calls.methods.get(request.uri().path()).cloned() else {
        return Box::pin(service.call(request).map_ok(|response| response.map(Body::new)));
    };
    method.started.inc();
    let received = calls.received_bytes.clone();
    let call = Call { calls: calls.clone(), method, started: Instant::now(), code: Code::Cancelled };
    let request = request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            received.inc_by(frame.data_ref().map_or(0, Bytes::len) as u64);
            frame
        }))
    });
    Box::pin(service.call(request).map_ok(move |response| call.follow(response)))
}

/// A call. It ends when it is dropped.
struct Call {
    calls: Arc<Calls>,
    method: Arc<Method>,
    started: Instant,
    /// Without a status, the client has canceled the call.
    code: Code,
}

impl Call {
    /// Continues the call until the body of its response is dropped.
    fn follow<B>(mut self, response: Response<B>) -> Response
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<BoxError>,
    {
        self.note(None, Some(response.headers()));
        response.map(|body| Body::new(Followed { body, call: self }))
    }

    /// Takes a part of the response.
    fn note(&mut self, data: Option<&Bytes>, headers: Option<&HeaderMap>) {
        self.calls.sent_bytes.inc_by(data.map_or(0, Bytes::len) as u64);
        if let Some(code) = headers.and_then(|headers| headers.get(&STATUS)) {
            self.code = Code::from_bytes(code.as_bytes());
        }
    }
}

/// The body of a response, and its call.
struct Followed<B> {
    body: B,
    call: Call,
}

impl<B: HttpBody<Data = Bytes> + Unpin> HttpBody for Followed<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => self.call.note(frame.data_ref(), frame.trailers_ref()),
            // The stream is reset.
            Some(Err(_)) => self.call.code = Code::Unavailable,
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        match self.code {
            Code::Ok => self.method.succeeded.inc(),
            code => self.calls.handled(&self.method.labels, code).inc(),
        };
        if let Some(seconds) = &self.method.seconds {
            seconds.observe(self.started.elapsed().as_secs_f64());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    #[tokio::test]
    async fn call_whose_stream_is_reset_counts_as_unavailable() {
        const PATH: &str = "/etcdserverpb.Watch/Watch";
        let calls = Arc::new(Calls::default());
        let mut service = service_fn(|_| async {
            Ok(Response::new(Body::from_stream(stream::iter([Err::<Bytes, _>("reset")]))))
        });
        let request = Request::post(PATH).body(Body::empty()).unwrap();
        let response = count(&calls, &mut service, request).await.unwrap();
        response.into_body().collect().await.unwrap_err();
        let handled = |code| calls.handled(&calls.methods[PATH].labels, code).get();
        assert_eq!([Code::Unavailable, Code::Cancelled].map(handled), [1, 0]);
    }
}
