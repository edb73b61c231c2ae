//! The HTTP server: connections, routes, and the headers of all responses.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::json;
use synod_types::{Error, ErrorCode, shortened};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::host::Hosts;
use crate::parameters::Parameters;
use crate::viewer::Viewer;
use crate::{Console, files, groups, load, metrics, primitives, reads};

/// Maximum number of open connections. Further ones wait.
const CONNECTIONS_MAX: usize = 256;

/// Maximum age of a connection, so that a client that stops reading does not keep it.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(3_600);

/// Time in which the head of a request must arrive. It also ends idle connections.
const HEAD_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum size of the head of a request.
const HEAD_BYTES_MAX: usize = 128 << 10;

/// Time in which a response must begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// Delay after a failure to accept a connection, for example without a free file descriptor.
const ACCEPT_RETRY: Duration = Duration::from_millis(200);

/// With Trusted Types and no policy, the browser rejects every assignment of a string to `innerHTML` and the like.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
     connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) async fn serve(console: Arc<Console>, listener: TcpListener) -> Infallible {
    let is_loopback = listener.local_addr().map_or(true, |address| address.ip().to_canonical().is_loopback());
    let hosts = Hosts::of(is_loopback, console.access.is_open());
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => drop(connections.spawn(connection(console.clone(), hosts, stream))),
            Err(error) => {
                tracing::debug!(%error, "console cannot accept a connection, will retry");
                sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

async fn connection(console: Arc<Console>, hosts: Hosts, stream: TcpStream) {
    // Only makes responses faster.
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request: Request<_>| {
        let (console, (request, _)) = (console.clone(), request.into_parts());
        async move {
            let mut response = respond(&console, hosts, &request).await;
            for (name, value) in HEADERS {
                response.headers_mut().insert(name, HeaderValue::from_static(value));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    // Browsers close connections at any time.
    let _ = timeout(CONNECTION_LIFETIME, builder.serve_connection(TokioIo::new(stream), service)).await;
}

async fn respond(console: &Console, hosts: Hosts, request: &Parts) -> Response<Body> {
    if let Err(error) = hosts.check(text_of(&request.headers, "host")) {
        return failure(StatusCode::MISDIRECTED_REQUEST, &error);
    }
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        let error = Error::new(ErrorCode::NotSupported, "the console is read-only: use the method GET");
        let mut response = failure(StatusCode::METHOD_NOT_ALLOWED, &error);
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    let path = request.uri.path();
    let result = match path.strip_prefix("/api/") {
        Some(route) => {
            timeout(RESPONSE_TIMEOUT, Box::pin(api(console, route, request))).await.unwrap_or_else(|_| {
                let message =
                    format!("no response within {RESPONSE_TIMEOUT:?}: check the conditions of the group");
                Err(Error::new(ErrorCode::Timeout, message))
            })
        }
        None => {
            files::get(path).map(|(kind, text)| content(kind, text.into())).ok_or_else(|| not_found(path))
        }
    };
    result.unwrap_or_else(|error| failure(status_of(error.code()), &error))
}

async fn api(console: &Console, route: &str, request: &Parts) -> Result<Response<Body>, Error> {
    // Such a page cannot read the response, but it could cause work.
    if matches!(text_of(&request.headers, "sec-fetch-site"), "cross-site" | "same-site") {
        return Err(Error::new(ErrorCode::Forbidden, "only the pages of the console can send this request"));
    }
    let viewer = Viewer::identify(console, &request.headers).await?;
    let parameters = Parameters::parse(request.uri.query().unwrap_or_default())?;
    let value = match route.split_once('/').unwrap_or((route, "")) {
        ("groups", "") => groups::list(&viewer, parameters).await?,
        ("group", "") => groups::get(&viewer, parameters).await?,
        ("load", "") => load::get(&viewer, parameters).await?,
        ("metrics", "") => metrics::get(&viewer, parameters).await?,
        ("primitives", "") => primitives::list(&viewer, parameters).await?,
        ("read", name) => reads::read(&viewer, name, parameters).await?,
        ("watch", name) => {
            let lines = reads::watch(&viewer, name, parameters).await?;
            return Ok(content("application/x-ndjson", Body::from_stream(lines)));
        }
        _ => return Err(not_found(request.uri.path())),
    };
    Ok(content("application/json", value.to_string().into()))
}

fn text_of<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn not_found(path: &str) -> Error {
    Error::new(ErrorCode::NotFound, format!("path \"{}\" not found: the console is at /", shortened(path)))
}

fn content(kind: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// An error as the pages read it.
pub(crate) fn error_json(error: &Error) -> serde_json::Value {
    json!({"error": {"code": error.code().as_str(), "message": error.message()}})
}

fn failure(status: StatusCode, error: &Error) -> Response<Body> {
    let mut response = content("application/json", error_json(error).to_string().into());
    *response.status_mut() = status;
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

const fn status_of(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::Invalid => StatusCode::BAD_REQUEST,
        ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorCode::Forbidden => StatusCode::FORBIDDEN,
        ErrorCode::NotFound | ErrorCode::UnknownPrimitive => StatusCode::NOT_FOUND,
        ErrorCode::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        ErrorCode::NotSupported => StatusCode::NOT_IMPLEMENTED,
        ErrorCode::Timeout => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}
