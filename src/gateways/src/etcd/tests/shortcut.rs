//! The shortcut behaves like the router.

use std::net::SocketAddr;

use axum::http::Request;
use axum::http::header::DATE;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use synod_harness::{endpoint, soon};
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use super::{Server, options};
use crate::etcd::{front, routes};

/// All parts of the response, except its date.
async fn answer(channel: &Channel, method: &str, kind: &str, body: &'static [u8]) -> String {
    let request = Request::post(format!("/etcdserverpb.KV/{method}")).header("content-type", kind);
    let request = request.body(Body::new(Full::new(Bytes::from_static(body)))).unwrap();
    let (mut head, body) = soon(method, channel.clone().oneshot(request)).await.unwrap().into_parts();
    head.headers.remove(DATE);
    let body = soon(method, body.collect()).await.unwrap();
    let trailers = body.trailers().cloned();
    format!("{} {:?} {:?} {trailers:?}", head.status, head.headers, body.to_bytes())
}

#[tokio::test]
async fn shortcut_and_router_give_the_same_responses() {
    let mut server = Server::start().await;
    server.clients().put("", "a").await.unwrap();
    let (node, any) = (server.group.nodes.get_mut(&0).unwrap(), SocketAddr::new(server.address.ip(), 0));
    let front = |routes| front::layer(routes, Vec::new(), false);
    let plain = node.add_gateway_with_front(any, "etcd", None, |it| routes(it, options()), front);
    let plain = endpoint(plain.await.unwrap()).connect_lazy();
    let short = endpoint(server.address).connect_lazy();
    // Missing, empty, incomplete, invalid, compressed and too large. None changes the revision.
    let bodies: [&[u8]; 6] =
        [b"", &[0; 5], &[0, 0, 0, 0, 2, 10], &[0, 0, 0, 0, 1, 255], &[1, 0, 0, 0, 0], &[0, 1, 0, 0, 0]];
    let mut calls = vec![("Range", &b"\0\0\0\0\x03\x0a\x01a"[..])];
    for method in ["Range", "Put", "DeleteRange", "Txn", "Unknown"] {
        calls.extend(bodies.map(|body| (method, body)));
    }
    for (method, body) in calls {
        for kind in ["application/grpc", "text/plain"] {
            let expected = answer(&plain, method, kind, body).await;
            assert_eq!(answer(&short, method, kind, body).await, expected, "{method} {kind} {body:?}");
        }
    }
}
