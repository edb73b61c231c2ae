//! Invalid input on all ports: the node continues to serve and does not leak memory.

use std::io::ErrorKind;
use std::time::Duration;

use axum::body::Body;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use synod_effort::by_effort;
use synod_proto::DESCRIPTORS;
use synod_proto::map::v1::PutRequest;
use synod_proto::map::v1::map_client::MapClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use tonic::codegen::{Service as _, http};

use super::*;
use crate::telemetry::metrics::resident_bytes;

/// Maximum memory increase after thousands of bad connections.
const RESIDENT_BYTES_MAX: u64 = 400 << 20;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed | 1;
    let mut next = || {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (state >> 33) as u8
    };
    (0..bytes).map(|_| next()).collect()
}

/// Input that is invalid or incomplete in the protocols of all ports.
fn invalid_input() -> Vec<Vec<u8>> {
    let tls_hello = [&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3][..], &noise(7, 506)].concat();
    let frame = |length: u32, kind: u8, flags: u8, stream: u32| {
        [&length.to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes()[..]].concat()
    };
    let settings = frame(0, 4, 0, 0);
    let http2 = |rest: Vec<u8>| [PREFACE, &settings, &rest].concat();
    vec![
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        b"GET /nothing HTTP/1.1\r\n".to_vec(),
        [b"GET / HTTP/1.1\r\nX: ".to_vec(), vec![b'x'; 1 << 20], b"\r\n\r\n".to_vec()].concat(),
        b"POST /metrics HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\nx".to_vec(),
        b"POST /metrics HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n".to_vec(),
        vec![0; 4096],
        noise(1, 100_000),
        noise(2, 9),
        tls_hello,
        PREFACE[..10].to_vec(),
        PREFACE.to_vec(),
        http2(frame(0xff_ffff, 0, 0, 1)),
        http2(frame(100, 1, 4, 1)),
        http2([frame(100, 1, 4, 1), noise(3, 100)].concat()),
        http2([frame(5, 0, 0, 77), noise(4, 5)].concat()),
        http2(frame(0, 9, 4, 1).repeat(1_000)),
        http2(noise(5, 50_000)),
        [PREFACE.to_vec(), noise(6, 50_000)].concat(),
    ]
}

/// Sends bytes and waits briefly for a response.
async fn send(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    // The node can have closed the connection already.
    let _ = stream.write_all(bytes).await;
    let mut answer = vec![0; 4096];
    let _ = timeout(Duration::from_millis(50), stream.read(&mut answer)).await;
}

fn addresses(node: &Node) -> [SocketAddr; 4] {
    [node.client_address(), node.peer_address(), node.admin_address(), node.metrics_address().unwrap()]
}

/// A client that writes continuously, and returns the last acknowledged count.
struct Writer {
    stop: tokio::sync::oneshot::Sender<()>,
    done: tokio::task::JoinHandle<i64>,
}

impl Writer {
    async fn begin(cluster: &Cluster, number: usize) -> Self {
        let mut client = cluster.counter(number).await;
        let (stop, mut stopped) = tokio::sync::oneshot::channel();
        let done = tokio::spawn(async move {
            let mut acknowledged = 0;
            while stopped.try_recv().is_err() {
                let asked = timeout(DEADLINE, increment(&mut client, "hits"));
                acknowledged = asked.await.expect("timeout").expect("increment failed");
                tokio::task::yield_now().await;
            }
            acknowledged
        });
        Self { stop, done }
    }

    /// Stops the client and checks that exactly the acknowledged writes were executed.
    async fn end(self, cluster: &Cluster) {
        self.stop.send(()).unwrap();
        let acknowledged = self.done.await.unwrap();
        assert!(acknowledged > 0);
        assert_eq!(count(&mut cluster.counter(0).await, "hits").await, acknowledged);
        cluster.assert_consistent().await;
    }
}

#[tokio::test]
async fn invalid_input_on_any_port_does_not_disturb_clients() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let writer = Writer::begin(&cluster, 0).await;
    for bytes in invalid_input() {
        for node in cluster.nodes.values() {
            let sending = addresses(node).map(|address| send(address, &bytes));
            futures::future::join_all(sending).await;
        }
    }
    writer.end(&cluster).await;
}

#[tokio::test]
async fn half_open_connections_do_not_block_clients() {
    in_own_process(async {
        const EACH: usize = 1_000;
        const AT_ONCE: usize = 40;
        let cluster = Cluster::of_partitions(3, 1).await;
        let writer = Writer::begin(&cluster, 0).await;
        let before = resident_bytes().unwrap();
        let connect = async |address, number: usize| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all([&b""[..], &PREFACE[..12], PREFACE, b"GET /"][number % 4]).await.unwrap();
            stream
        };
        let mut open = Vec::new();
        for address in addresses(&cluster.nodes[&0]) {
            // Many at once: on a busy host, the node would otherwise close the first as idle before the last is open.
            for _ in 0..EACH / AT_ONCE {
                open.extend(
                    futures::future::join_all((0..AT_ONCE).map(|number| connect(address, number))).await,
                );
            }
        }
        // While all of them are open, every port still accepts connections.
        assert!(count(&mut cluster.counter(0).await, "hits").await > 0);
        let connections = async |port: &str| {
            super::http::metric(&cluster.nodes[&0], &format!("synod_node_connections{{port=\"{port}\"}} "))
                .await
        };
        for port in ["clients", "nodes", "administrators", "metrics"] {
            eventually(port, async || check(connections(port).await, |count| *count >= EACH as i64 * 3 / 4))
                .await;
        }
        let held = resident_bytes().unwrap().saturating_sub(before);
        assert!(held < RESIDENT_BYTES_MAX, "{held} bytes for {} connections", open.len());
        drop(open);
        eventually("closed connections are not counted", async || {
            check(connections("clients").await, |count| *count < 50)
        })
        .await;
        writer.end(&cluster).await;
    })
    .await;
}

async fn post(channel: &Channel, path: &str, body: Vec<u8>) -> http::Response<tonic::body::Body> {
    let request = http::Request::post(path)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(tonic::body::Body::new(Body::from(body)))
        .unwrap();
    let mut channel = channel.clone();
    std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    timeout(DEADLINE, channel.call(request)).await.expect("timeout").unwrap()
}

fn status_in(headers: &http::HeaderMap) -> Option<Code> {
    headers.get("grpc-status").map(|status| Code::from_bytes(status.as_bytes()))
}

/// The status with which a call ends.
async fn final_status(channel: &Channel, path: &str, body: Vec<u8>) -> Option<Code> {
    let (head, body) = post(channel, path, body).await.into_parts();
    let rest = timeout(DEADLINE, http_body_util::BodyExt::collect(body)).await.expect("timeout").unwrap();
    status_in(rest.trailers().unwrap_or(&head.headers))
}

/// Calls a method with an arbitrary body. Returns the status if the call failed.
async fn raw(channel: &Channel, path: &str, body: Vec<u8>) -> Option<Code> {
    let response = post(channel, path, body).await;
    let status = status_in(response.headers());
    if status.is_none() {
        // Read the response, but not an endless stream.
        let rest = axum::body::to_bytes(Body::new(response.into_body()), 1 << 20);
        let _ = timeout(Duration::from_millis(50), rest).await;
    }
    status
}

fn framed(length: u32, body: &[u8]) -> Vec<u8> {
    [&[0], &length.to_be_bytes()[..], body].concat()
}

/// The paths of all methods.
fn methods() -> Vec<String> {
    let files = FileDescriptorSet::decode(DESCRIPTORS).unwrap().file;
    let mut methods = Vec::new();
    for file in &files {
        for service in &file.service {
            for method in &service.method {
                methods.push(format!("/{}.{}/{}", file.package(), service.name(), method.name()));
            }
        }
    }
    methods
}

#[tokio::test]
async fn invalid_calls_are_rejected_and_do_not_disturb_clients() {
    in_own_process(async {
        let cluster = Cluster::of_partitions(3, 1).await;
        let writer = Writer::begin(&cluster, 0).await;
        let before = resident_bytes().unwrap();
        let methods = methods();
        assert!(methods.len() > 50, "{methods:?}");
        let node = &cluster.nodes[&0];
        let ports = [node.client_address(), node.peer_address(), node.admin_address()];
        for address in ports {
            let channel = endpoint(address).connect().await.unwrap();
            assert_eq!(raw(&channel, "/", Vec::new()).await, Some(Code::Unimplemented));
            assert_eq!(
                raw(&channel, "/synod.map.v1.Map/Nothing", framed(0, b"")).await,
                Some(Code::Unimplemented)
            );
            for (seed, path) in (1..).zip(&methods).step_by(by_effort(7, 1)) {
                let noise = noise(seed, 200);
                for body in [
                    framed(200, &noise),
                    framed(u32::MAX, b"x"),
                    framed(0x7fff_ffff, &noise),
                    framed(100, b"half"),
                    [1, 0, 0, 0, 1, 0].to_vec(),
                    noise.clone(),
                    Vec::new(),
                ] {
                    raw(&channel, path, body).await;
                }
            }
        }
        let channel = endpoint(ports[0]).connect().await.unwrap();
        let increment = "/synod.counter.v1.Counter/Increment";
        assert_eq!(raw(&channel, increment, framed(u32::MAX, b"x")).await, Some(Code::OutOfRange));
        assert_eq!(raw(&channel, increment, framed(2, b"\xff\xff")).await, Some(Code::Internal));
        let held = resident_bytes().unwrap().saturating_sub(before);
        assert!(held < RESIDENT_BYTES_MAX, "{held} bytes");
        writer.end(&cluster).await;
    })
    .await;
}

#[tokio::test]
async fn unary_request_for_a_primitive_is_rejected_if_it_has_an_unknown_field() {
    const UNKNOWN: [u8; 3] = [0xf8, 0x07, 0];
    let cluster = Cluster::of_partitions(1, 1).await;
    let channel = cluster.channel(0).await;
    let call = async |path: &str, parts: &[&[u8]]| {
        let body = parts.concat();
        final_status(&channel, path, framed(u32::try_from(body.len()).unwrap(), &body)).await
    };
    let mut client = cluster.counter(0).await;
    assert_eq!(increment(&mut client, "hits").await.unwrap(), 1);
    let known = IncrementRequest { primitive: named("hits"), delta: 1, wrap: false }.encode_to_vec();
    let path = "/synod.counter.v1.Counter/Increment";
    assert_eq!(call(path, &[&known, &UNKNOWN]).await, Some(Code::Unimplemented));
    assert_eq!(
        call(path, &[&known, &[0x0a, 3], &UNKNOWN]).await,
        Some(Code::Unimplemented),
        "in the reference"
    );
    assert_eq!(count(&mut client, "hits").await, 1);
    assert_eq!(
        call(path, &[&[0x10, 0], &known]).await,
        Some(Code::Ok),
        "a known field with its default value"
    );

    for path in methods() {
        let package = path.split('.').nth(1).unwrap();
        if !["admin", "controller", "peer", "session"].contains(&package) {
            assert_eq!(call(&path, &[&UNKNOWN]).await, Some(Code::Unimplemented), "{path}");
        }
    }
    // A newer operator manages older nodes during an update.
    let admin = endpoint(cluster.nodes[&0].admin_address()).connect().await.unwrap();
    assert_eq!(raw(&admin, "/synod.admin.v1.Admin/Status", framed(3, &UNKNOWN)).await, None);
}

#[tokio::test]
async fn too_large_requests_are_rejected_with_the_limit() {
    let cluster = Cluster::of_partitions(3, 1).await;
    let leader = cluster.leader().await;
    for number in [leader, (leader + 1) % 3] {
        let mut client = MapClient::new(cluster.channel(number).await);
        let mut put = async |key: String, bytes: usize| {
            let request =
                PutRequest { primitive: named("m"), key, value: vec![1; bytes].into(), ..Default::default() };
            client.put(request).await
        };
        put("k".into(), 1 << 20).await.unwrap();
        let value = put("k".into(), (1 << 20) + 1).await.unwrap_err();
        assert_eq!(code(&value), ErrorCode::Invalid);
        assert!(value.message().contains("at most 1048576"), "{value}");
        let request = put("k".into(), 2 << 20).await.unwrap_err();
        assert!(request.message().contains("at most 1572864"), "{request}");
        let message = put("k".into(), 20 << 20).await.unwrap_err();
        assert_eq!(message.code(), Code::OutOfRange, "{message}");
        let key = put("x".repeat(4_097), 1).await.unwrap_err();
        assert_eq!(
            (code(&key), key.message()),
            (ErrorCode::Invalid, "the key has 4097 bytes: use at most 4096")
        );
        let empty = put(String::new(), 1).await.unwrap_err();
        assert_eq!(
            (code(&empty), empty.message()),
            (ErrorCode::Invalid, "the key is empty: use 1 to 4096 bytes")
        );
    }
    cluster.assert_consistent().await;
}

#[tokio::test]
async fn idle_connection_is_closed() {
    let cluster = Cluster::new(1).await;
    let begin = Instant::now();
    let mut silent = TcpStream::connect(cluster.nodes[&0].client_address()).await.unwrap();
    silent.write_all(&PREFACE[..5]).await.unwrap();
    tokio::time::pause();
    let mut bytes = [0; 64];
    let ended = loop {
        match silent.read(&mut bytes).await {
            Ok(0) => break None,
            Ok(_) => {}
            Err(error) => break Some(error.kind()),
        }
    };
    assert!(matches!(ended, None | Some(ErrorKind::ConnectionReset)), "{ended:?}");
    assert!(begin.elapsed() >= Duration::from_secs(30));
}

fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The node runs on the thread of the test, so it finds all frames at once, as after a pause.
#[tokio::test]
async fn calls_that_are_canceled_before_they_start_leave_the_connection_open() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const GO_AWAY: u8 = 7;
    const LAST_CALL: u32 = 2_001;
    let cluster = Cluster::of_partitions(1, 1).await;
    // `POST http:/` from the static table of HPACK, without a body.
    let call = |stream| http2_frame(HEADERS, 5, stream, &[0x83, 0x86, 0x84]);
    let canceled = |stream| [call(stream), http2_frame(RESET, 0, stream, &8_u32.to_be_bytes())].concat();
    let canceled: Vec<u8> = (1..LAST_CALL).step_by(2).flat_map(canceled).collect();
    let bytes = [PREFACE, &http2_frame(4, 0, 0, &[]), &canceled, &call(LAST_CALL)].concat();
    let node = cluster.nodes.values().next().unwrap();
    for address in [node.client_address(), node.peer_address(), node.admin_address()] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        let mut head = [0; 9];
        while head[3] != HEADERS || head[5..] != LAST_CALL.to_be_bytes() {
            timeout(DEADLINE, stream.read_exact(&mut head)).await.unwrap().unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            stream.read_exact(&mut payload).await.unwrap();
            assert_ne!(head[3], GO_AWAY, "{}", String::from_utf8_lossy(&payload));
        }
    }
}

#[tokio::test]
async fn gateway_without_tls_rejects_web_pages() {
    let mut cluster = Cluster::new(1).await;
    let (any, node) = ((cluster.address, 0).into(), cluster.nodes.get_mut(&0).unwrap());
    let authenticated = axum::Router::new().route("/write", axum::routing::post(|| async {}));
    let routes = |_| crate::GatewayRoutes { authenticated, open: axum::Router::new() };
    let address = node.add_plain_text_gateway(any, "test", routes).await.unwrap();
    let post = || synod_harness::http::Request::new("POST", address, "/write");
    assert_eq!(post().send().await.unwrap().status, 200);
    assert_eq!(post().header("origin", "https://other.example").send().await.unwrap().status, 403);
}
