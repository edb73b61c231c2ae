//! The first layer for every request that is not gRPC: CORS, unknown paths, and HTTP statuses.
//!
//! gRPC reports an error in a header, with the status 200. Other clients would take that for success, so no such response
//! passes this layer.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, Version, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Redirect, Response};
use synod_types::shortened;
use tonic::Status;

use super::json::{self, failure};
use super::{host, http};

/// The response for an unknown path outside the JSON gateway.
pub(super) const NOT_FOUND: (StatusCode, &str) = (StatusCode::NOT_FOUND, "404 page not found\n");

/// Adds the layer to all routes of the port.
pub(super) fn layer(routes: Router, mut allowed_origins: Vec<String>, is_loopback: bool) -> Router {
    allowed_origins.retain(|origin| !origin.is_empty());
    let is_private = is_loopback && allowed_origins.is_empty();
    routes.layer(from_fn_with_state((Arc::<[String]>::from(allowed_origins), is_private), handle))
}

pub(super) fn is_grpc(request: &Request) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

async fn handle(
    State((allowed, is_private)): State<(Arc<[String]>, bool)>,
    request: Request,
    next: Next,
) -> Response {
    if is_grpc(&request) {
        return next.run(request).await;
    }
    let host = host::of(&request);
    let is_encrypted = synod_node::is_encrypted(request.extensions());
    let checks_host = is_private && !is_encrypted;
    if let Some(host) = host.filter(|host| checks_host && !host::is_loopback(host)) {
        let message = format!(
            "the host \"{}\" is not allowed: use localhost or 127.0.0.1, or set spec.etcd.allowedOrigins",
            shortened(host)
        );
        return failure(&Status::permission_denied(message));
    }
    // WebSocket libraries send the port itself as the origin. It serves no pages. But a foreign page can make its own DNS name
    // resolve to this port, so a name counts only with TLS, where the browser has checked the certificate.
    let is_own = |origin: &HeaderValue| {
        let named = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        named.is_some_and(|(_, named)| Some(named) == host && (is_encrypted || host::is_fixed(named)))
    };
    let allows_all = allowed.iter().any(|origin| origin == "*");
    let origin = match request.headers().get(header::ORIGIN) {
        _ if allows_all => Some(HeaderValue::from_static("*")),
        None => None,
        Some(origin) if is_own(origin) => None,
        Some(origin) if allowed.iter().any(|it| it.as_bytes().eq_ignore_ascii_case(origin.as_bytes())) => {
            Some(origin.clone())
        }
        // Browsers send WebSocket handshakes and simple writes without asking first.
        Some(origin) => {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            let message =
                format!("the origin \"{origin}\" is not allowed: add it to spec.etcd.allowedOrigins");
            return failure(&Status::permission_denied(message));
        }
    };
    let mut response = respond(request, next).await;
    let headers = response.headers_mut();
    if !allows_all {
        headers.append(header::VARY, HeaderValue::from_static("origin"));
    }
    if let Some(origin) = origin {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        for (name, value) in [
            (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, "accept, content-type, authorization"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
    }
    response
}

async fn respond(request: Request, next: Next) -> Response {
    if request.method() == Method::OPTIONS {
        return StatusCode::OK.into_response();
    }
    match request.uri().path() {
        path if json::has_route(path) || http::has_route(path) => {}
        "/v3" => return Redirect::temporary("/v3/").into_response(),
        path if path.starts_with("/v3/") || path.starts_with("/v3beta/") => {
            return failure(&Status::not_found("Not Found"));
        }
        _ => return NOT_FOUND.into_response(),
    }
    let response = next.run(request).await;
    Status::from_header_map(response.headers()).map_or(response, |status| failure(&status))
}
