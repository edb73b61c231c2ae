//! The JSON gateway over WebSocket.

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::server::{Synod, test_with_both};
use super::statuses::send;

const TEXT: u8 = 1;
const CLOSE: u8 = 8;
const PING: u8 = 9;

struct Socket(BufReader<TcpStream>);

impl Socket {
    async fn open(port: u16, path: &str, headers: &str) -> Self {
        let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n{headers}\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap() > 2 {}
        assert!(head.starts_with("HTTP/1.1 101") && head.contains("BACScCJPNqyz+UBoqMH89VmURoA="), "{head}");
        assert_eq!(head.contains("Bearer"), headers.contains("Bearer"), "{head}");
        Self(stream)
    }

    /// Sends a short text, with a mask of zeros.
    async fn send(&mut self, text: &str) {
        let frame = [&[0x80 | TEXT, 0x80 | text.len() as u8, 0, 0, 0, 0], text.as_bytes()].concat();
        self.0.write_all(&frame).await.unwrap();
    }

    /// The next message, or null if the server closes the socket.
    async fn next(&mut self) -> Value {
        loop {
            let (kind, length) = (self.0.read_u8().await.unwrap() & 0x0f, self.0.read_u8().await.unwrap());
            let length = if length == 126 { self.0.read_u16().await.unwrap() } else { length.into() };
            let mut payload = vec![0; length.into()];
            self.0.read_exact(&mut payload).await.unwrap();
            match kind {
                TEXT => return serde_json::from_slice(&payload).unwrap(),
                CLOSE => return Value::Null,
                other => assert_eq!(other, PING),
            }
        }
    }

    async fn ask(&mut self, request: Value) -> Value {
        self.send(&request.to_string()).await;
        self.next().await["result"].take()
    }
}

async fn open_streams_take_further_requests(port: u16) {
    let mut watch = Socket::open(port, "/v3/watch", "").await;
    assert_eq!(watch.ask(json!({"create_request": {"key": "aw=="}})).await["created"], true);
    send(port, "POST /v3/kv/put", "", r#"{"key":"aw==","value":"dg=="}"#).await;
    assert_eq!(watch.next().await["result"]["events"][0]["kv"]["value"], "dg==");
    assert_eq!(watch.ask(json!({"progress_request": {}})).await["header"]["revision"], "2");
    assert_eq!(watch.ask(json!({"cancel_request": {}})).await["canceled"], true);

    send(port, "POST /v3/lease/grant", "", r#"{"ID":7,"TTL":100}"#).await;
    let mut renewals = Socket::open(port, "/v3/lease/keepalive", "").await;
    assert_eq!(renewals.ask(json!({"ID": 7})).await["TTL"], "100");
    assert_eq!(renewals.ask(json!({"ID": 8})).await["TTL"], Value::Null);
}

#[tokio::test]
async fn socket_closes_after_a_unary_call_or_with_the_reason() {
    let synod = Synod::start(1).await;
    let port = synod.ports()[0];
    let mut put = Socket::open(port, "/v3/kv/put", "").await;
    put.send(r#"{"key":"aw=="}"#).await;
    assert_eq!((&put.next().await["header"]["revision"], put.next().await), (&json!("2"), Value::Null));

    let mut watch = Socket::open(port, "/v3/watch", "").await;
    watch.send("{").await;
    assert_eq!((&watch.next().await["error"]["code"], watch.next().await), (&json!(3), Value::Null));

    let mut watch = Socket::open(port, "/v3/watch", "").await;
    // The header of a frame of 1 MiB.
    watch.0.write_all(&[0x80 | TEXT, 0xff, 0, 0, 0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0]).await.unwrap();
    assert_eq!((&watch.next().await["error"]["code"], watch.next().await), (&json!(3), Value::Null));
    assert!(send(port, "GET /v3/watch", "Upgrade: websocket\r\n", "").await.starts_with("http/1.1 400"));
}

#[tokio::test]
async fn token_in_the_protocols_is_the_user() {
    let synod = Synod::start(1).await;
    let (port, root) = (synod.ports()[0], r#"{"name":"root","password":"p"}"#);
    let mut token = Value::Null;
    for (path, request) in [
        ("user/add", root),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("enable", "{}"),
        ("authenticate", root),
    ] {
        let mut socket = Socket::open(port, &format!("/v3/auth/{path}"), "").await;
        socket.send(request).await;
        token = socket.next().await["token"].take();
    }
    let protocols = format!("Sec-WebSocket-Protocol: Bearer, {}\r\n", token.as_str().unwrap());
    for (headers, canceled) in [("", json!(true)), (&*protocols, Value::Null)] {
        let mut watch = Socket::open(port, "/v3/watch", headers).await;
        let response = watch.ask(json!({"create_request": {"key": "aw=="}})).await;
        assert_eq!((&response["created"], &response["canceled"]), (&json!(true), &canceled));
    }
}

test_with_both!(open_streams_take_further_requests);
