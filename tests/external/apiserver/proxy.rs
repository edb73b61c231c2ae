//! A proxy between an operator and the API server that records requests and can delay, change or fail them.
//!
//! ```text
//!   operator ──HTTP──► Proxy ──► rule: decision for each request ──► API server, with the permissions of an operator
//!                        │
//!                        └── traffic: time, request and response code
//! ```
//!
//! Expectations on the operator belong in the tests.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use kube::Client;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::control_plane::ControlPlane;
use crate::simulation::client;

/// A request, as rules and tests see it.
#[derive(Clone, Debug)]
pub(crate) struct RecordedRequest {
    pub(crate) at: Instant,
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) query: String,
    /// The response code, once there is a response.
    pub(crate) response: Option<StatusCode>,
}

impl RecordedRequest {
    pub(crate) fn writes(&self) -> bool {
        self.method != Method::GET
    }

    pub(crate) fn watches(&self) -> bool {
        self.query.split('&').any(|parameter| parameter == "watch=true")
    }

    /// Whether it is the first page of a list of all objects of a kind.
    pub(crate) fn lists(&self) -> bool {
        let has = |query: &str, parameter: &str| query.contains(&format!("{parameter}="));
        let is_first =
            |query: &str| has(query, "limit") && !has(query, "continue") && !has(query, "fieldSelector");
        self.method == Method::GET && !self.watches() && is_first(&self.query)
    }

    /// Whether it is for leader election.
    pub(crate) fn is_about_lease(&self) -> bool {
        self.path.contains("/leases")
    }

    pub(crate) fn summary(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    pub(crate) fn succeeded(&self) -> bool {
        self.response.is_some_and(|response| response.is_success())
    }
}

/// How to handle a request.
pub(crate) enum Decision {
    /// Forward it.
    Forward,
    /// Forward it, then run this before the response is returned.
    ForwardThen(Box<dyn FnOnce() + Send>),
    /// Forward it with another query string.
    ForwardWithQuery(String),
    /// Do not forward it, and return this error.
    Fail(StatusCode),
    /// Do not forward it, and return the watch event for an expired resource version.
    ExpireWatch,
    /// Do not forward it, and never respond.
    Hang,
}

type Rule = dyn Fn(RecordedRequest) -> BoxFuture<'static, Decision> + Send + Sync;

/// A proxy for one operator. It runs until the runtime stops.
pub(crate) struct Proxy {
    shared: Arc<Shared>,
    /// Kubeconfig with which the operator uses the proxy.
    pub(crate) kubeconfig: PathBuf,
}

struct Shared {
    server: Client,
    rule: Mutex<Arc<Rule>>,
    traffic: Mutex<Vec<RecordedRequest>>,
    /// Changes at each interruption of the watches: whether it is silent.
    cuts: watch::Sender<bool>,
}

impl Proxy {
    /// Starts a proxy for an operator of this name. It forwards all requests.
    pub(crate) async fn start(plane: &ControlPlane, name: &str) -> Self {
        let shared = Arc::new(Shared {
            server: client(&plane.kubeconfig("operator")).await,
            rule: Mutex::new(Arc::new(|_| futures::future::ready(Decision::Forward).boxed())),
            traffic: Mutex::default(),
            cuts: watch::Sender::new(false),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let service = Router::new().fallback(serve).with_state(shared.clone());
        tokio::spawn(async move { axum::serve(listener, service).await });
        let kubeconfig = plane.write_kubeconfig(&format!("proxy-of-{name}"), "proxy", &url);
        Self { shared, kubeconfig }
    }

    /// Sets the rule for all further requests.
    pub(crate) fn rule(
        &self,
        rule: impl Fn(RecordedRequest) -> BoxFuture<'static, Decision> + Send + Sync + 'static,
    ) {
        *self.shared.rule.lock().unwrap() = Arc::new(rule);
    }

    /// Like `rule`, for decisions without waiting.
    pub(crate) fn decide(&self, decide: impl Fn(&RecordedRequest) -> Decision + Send + Sync + 'static) {
        self.rule(move |recorded| futures::future::ready(decide(&recorded)).boxed());
    }

    /// Breaks all watches off.
    pub(crate) fn cut_watches(&self) {
        self.shared.cuts.send_replace(false);
    }

    /// Lets the current watches deliver nothing, and never end.
    pub(crate) fn silence_watches(&self) {
        self.shared.cuts.send_replace(true);
    }

    /// All requests so far.
    pub(crate) fn traffic(&self) -> Vec<RecordedRequest> {
        self.shared.traffic.lock().unwrap().clone()
    }

    /// The requests since `since` that match the filter.
    pub(crate) fn requests_since(
        &self,
        since: Instant,
        matches: impl Fn(&RecordedRequest) -> bool,
    ) -> Vec<RecordedRequest> {
        let is_new = |recorded: &RecordedRequest| recorded.at >= since && matches(recorded);
        self.traffic().into_iter().filter(is_new).collect()
    }
}

async fn serve(State(shared): State<Arc<Shared>>, request: axum::extract::Request) -> Response {
    let recorded = RecordedRequest {
        at: Instant::now(),
        method: request.method().clone(),
        path: request.uri().path().to_owned(),
        query: request.uri().query().unwrap_or_default().to_owned(),
        response: None,
    };
    let number = shared.record(recorded.clone());
    let cuts = shared.cuts.subscribe();
    let rule = shared.rule.lock().unwrap().clone();
    let decision = rule(recorded.clone()).await;
    let response = match decision {
        Decision::Forward => shared.forward(request, &recorded.query).await,
        Decision::ForwardWithQuery(query) => shared.forward(request, &query).await,
        Decision::ForwardThen(then) => {
            let response = shared.forward(request, &recorded.query).await;
            then();
            response
        }
        Decision::Fail(code) => error_response(code),
        Decision::ExpireWatch => expired(),
        Decision::Hang => futures::future::pending().await,
    };
    shared.set_response(number, response.status());
    if recorded.watches() { cuttable(response, cuts) } else { response }
}

impl Shared {
    fn record(&self, recorded: RecordedRequest) -> usize {
        let mut traffic = self.traffic.lock().unwrap();
        traffic.push(recorded);
        traffic.len() - 1
    }

    fn set_response(&self, number: usize, response: StatusCode) {
        self.traffic.lock().unwrap()[number].response = Some(response);
    }

    async fn forward(&self, request: axum::extract::Request, query: &str) -> Response {
        let (mut head, body) = request.into_parts();
        let path = head.uri.path();
        let uri = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
        head.uri = Uri::try_from(uri).unwrap();
        for header in [header::HOST, header::AUTHORIZATION, header::CONNECTION] {
            head.headers.remove(header);
        }
        let Ok(body) = to_bytes(body, usize::MAX).await else {
            return error_response(StatusCode::BAD_REQUEST);
        };
        match self.server.send(axum::http::Request::from_parts(head, body.into())).await {
            Ok(response) => response.map(Body::new),
            Err(_) => error_response(StatusCode::BAD_GATEWAY),
        }
    }
}

/// An error response like that of the API server.
fn error_response(code: StatusCode) -> Response {
    (code, [(header::CONTENT_TYPE, "application/json")], status(code).to_string()).into_response()
}

fn status(code: StatusCode) -> serde_json::Value {
    let message = "injected by the test proxy";
    json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": message, "code": code.as_u16()})
}

/// The watch event with which the API server reports an expired resource version.
fn expired() -> Response {
    let mut event = json!({"type": "ERROR", "object": status(StatusCode::GONE)});
    event["object"]["reason"] = json!("Expired");
    ([(header::CONTENT_TYPE, "application/json")], format!("{event}\n")).into_response()
}

/// A streamed response that breaks off when watches are cut.
fn cuttable(response: Response, mut cuts: watch::Receiver<bool>) -> Response {
    let seen = cuts.clone();
    let cut = async move { drop(cuts.changed().await) };
    let broken = stream::once(async move {
        let is_cut = seen.has_changed();
        if matches!(is_cut, Ok(true)) && *seen.borrow() {
            futures::future::pending::<()>().await;
        }
        is_cut
    })
    .filter_map(async |is_cut| {
        let reset = || axum::Error::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset));
        is_cut.is_ok_and(|is_cut| is_cut).then(|| Err(reset()))
    });
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(cut).chain(broken)))
}
