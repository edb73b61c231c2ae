//! The shortcut behaves like the router.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::header::DATE;
use axum::http::{HeaderMap, Request};
use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use synod_harness::{endpoint, soon};
use synod_node::{GatewayPort, PortTls};
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use super::{Server, options};
use crate::etcd::caller::Gateway;
use crate::etcd::{front, routes_of};

const RANGE: &[u8] = b"\0\0\0\0\x03\x0a\x01a";

async fn answer(channel: &Channel, method: &str, kind: &str, body: &'static [u8]) -> String {
    let request = Request::post(format!("/etcdserverpb.KV/{method}")).header("content-type", kind);
    send(channel, request.body(Body::new(Full::new(Bytes::from_static(body)))).unwrap()).await
}

/// A range whose body has the given frames.
fn in_frames(parts: &[&'static [u8]], encoding: Option<&str>, has_trailers: bool) -> Request<Body> {
    let mut request = Request::post("/etcdserverpb.KV/Range").header("content-type", "application/grpc");
    if let Some(encoding) = encoding {
        request = request.header("grpc-encoding", encoding);
    }
    let mut trailers = HeaderMap::new();
    trailers.insert("hasleader", "true".parse().unwrap());
    let frames =
        parts.iter().copied().filter(|part| !part.is_empty()).map(Bytes::from_static).map(Frame::data);
    let frames: Vec<Result<Frame<Bytes>, Infallible>> =
        frames.chain(has_trailers.then(|| Frame::trailers(trailers))).map(Ok).collect();
    request.body(Body::new(StreamBody::new(stream::iter(frames)))).unwrap()
}

/// All parts of the response, except its date.
async fn send(channel: &Channel, request: Request<Body>) -> String {
    let (mut head, body) = soon("head", channel.clone().oneshot(request)).await.unwrap().into_parts();
    head.headers.remove(DATE);
    let body = soon("body", body.collect()).await.unwrap();
    let trailers = body.trailers().cloned();
    format!("{} {:?} {:?} {trailers:?}", head.status, head.headers, body.to_bytes())
}

#[tokio::test]
async fn shortcut_and_router_give_the_same_responses() {
    let mut server = Server::start().await;
    server.clients().put("", "a").await.unwrap();
    let (node, any) = (server.group.nodes.get_mut(&0).unwrap(), SocketAddr::new(server.address.ip(), 0));
    let front = |routes| front::layer(routes, Vec::new(), false);
    let gateway = Arc::new(Gateway::new(node.primitives(), options().keyspace, options().port));
    let port = GatewayPort {
        address: any,
        name: "etcd",
        tls: PortTls::OfNode,
        access: None,
        late: None,
        shortcut: None,
    };
    let plain = node.add_gateway(port, |_| routes_of(gateway, None), front).unwrap();
    let plain = endpoint(plain).connect_lazy();
    let short = endpoint(server.address).connect_lazy();
    // Missing, empty, incomplete, invalid, compressed and too large. None changes the revision.
    let bodies: [&[u8]; 6] =
        [b"", &[0; 5], &[0, 0, 0, 0, 2, 10], &[0, 0, 0, 0, 1, 255], &[1, 0, 0, 0, 0], &[0, 1, 0, 0, 0]];
    let mut calls = vec![("Range", RANGE)];
    for method in ["Range", "Put", "DeleteRange", "Txn", "Unknown"] {
        calls.extend(bodies.map(|body| (method, body)));
    }
    for (method, body) in calls {
        for kind in ["application/grpc", "text/plain"] {
            let expected = answer(&plain, method, kind, body).await;
            assert_eq!(answer(&short, method, kind, body).await, expected, "{method} {kind} {body:?}");
        }
    }
    let ends: [&[u8]; 3] = [b"", b"\0", RANGE];
    for ((first, second), end) in (0..=RANGE.len()).flat_map(|at| ends.map(|end| (RANGE.split_at(at), end))) {
        for (encoding, has_trailers) in [(None, false), (None, true), (Some("gzip"), false)] {
            let request = || in_frames(&[first, second, end], encoding, has_trailers);
            let expected = send(&plain, request()).await;
            assert_eq!(
                send(&short, request()).await,
                expected,
                "{first:?} {end:?} {encoding:?} {has_trailers}"
            );
        }
    }
}
