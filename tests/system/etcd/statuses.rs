//! HTTP statuses and CORS.

use synod_harness::{ProcessGroup, eventually, http, ports};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::server::{Synod, test_with_both};

const KEY: &str = r#"{"key":"aw=="}"#;
const TEXT: &str = "404 page not found";

/// The whole response, in lower case. `start` is the method and the path.
pub(crate) async fn send(port: u16, start: &str, headers: &str, body: &str) -> String {
    let mut connection = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let length = body.len();
    let head = format!(
        "{start} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}"
    );
    connection.write_all(format!("{head}\r\n{body}").as_bytes()).await.unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    response.to_lowercase()
}

async fn check(port: u16, cases: &[(&str, &str, &str, u16, &str)]) {
    for (start, headers, body, status, part) in cases {
        let response = send(port, start, headers, body).await;
        for expected in [&*format!("http/1.1 {status} "), "access-control-allow-origin: *", part] {
            assert!(response.contains(expected), "{start} lacks {expected}: {response}");
        }
    }
}

async fn bug_unknown_paths_and_methods_do_not_look_like_success(port: u16) {
    let cases = [
        ("POST /v3alpha/kv/put", "", KEY, 404, TEXT),
        ("POST /v3/kv/putt", "", KEY, 404, r#""message":"not found""#),
        ("POST /v3beta/kv/putt", "", KEY, 404, r#""code":5"#),
        ("PUT /v2/keys/k", "", "value=v", 404, TEXT),
        ("GET /healthz", "", "", 404, TEXT),
        ("GET /", "", "", 404, TEXT),
        ("GET /v3", "", "", 307, "location: /v3/"),
        ("GET /readyz/other", "", "", 404, TEXT),
        ("GET /readyz/linearizable_read", "", "", 200, "ok"),
        ("GET /livez/serializable_read", "", "", 200, "ok"),
        ("POST /etcdserverpb.KV/Put", "Content-Type: application/grpc\r\n", "", 404, TEXT),
        ("PUT /v3/kv/put", "", KEY, 501, "method not allowed"),
        ("GET /v3/kv/range", "", "", 501, r#""code":12"#),
        ("POST /health", "", "", 405, "allow: get"),
        (
            "OPTIONS /v3/kv/put",
            "Origin: http://a\r\n",
            "",
            200,
            "allow-headers: accept, content-type, authorization",
        ),
        ("POST /v3/kv/range", "", KEY, 200, r#""revision":"1""#),
    ];
    check(port, &cases).await;
}

async fn errors_have_the_http_statuses_of_etcd(port: u16) {
    let put = |bytes: usize| format!(r#"{{"key":"aw==","value":"{}"}}"#, "AAAA".repeat(bytes / 3));
    let (large, larger, lease) = (put(1_600_000), put(2_200_000), r#"{"ID":7,"TTL":100}"#);
    let cases = [
        ("POST /v3/kv/put", "", "{", 400, r#""code":3"#),
        ("POST /v3/kv/put", "", "", 400, "key is not provided"),
        ("POST /v3/kv/put", "", r#"{"key":"aw=="}x"#, 200, r#""revision":"2""#),
        ("POST /v3/kv/put", "", r#"{"key":"aw==","lease":5}"#, 404, "requested lease not found"),
        ("POST /v3/kv/put", "", &large, 400, "etcdserver: request is too large"),
        ("POST /v3/kv/put", "", &larger, 429, "grpc: received message larger than max"),
        ("POST /v3/kv/range", "", r#"{"key":"aw==","revision":99}"#, 400, "future revision"),
        ("POST /v3/lease/grant", "", lease, 200, r#""id":"7""#),
        ("POST /v3/lease/grant", "", lease, 400, "lease already exists"),
        ("POST /v3/election/leader", "", r#"{"name":"aw=="}"#, 500, "election: no leader"),
        ("POST /v3/kv/range", "Grpc-Timeout: 1n\r\n", KEY, 504, r#""code":4"#),
        ("POST /v3/auth/user/add", "", r#"{"name":"root","options":{"no_password":true}}"#, 200, "header"),
        ("POST /v3/auth/user/grant", "", r#"{"user":"root","role":"root"}"#, 200, "header"),
        ("POST /v3/auth/enable", "", "", 200, "header"),
        ("POST /v3/kv/range", "", KEY, 400, "user name is empty"),
        ("POST /v3/kv/range", "Authorization: x\r\n", KEY, 401, "invalid auth token"),
        // A stream that fails before its first response.
        ("POST /v3/lease/keepalive", "", r#"{"ID":7}"#, 400, r#"{"error":{"#),
    ];
    check(port, &cases).await;
}

#[tokio::test]
async fn only_pages_of_allowed_origins_can_send_requests() {
    let synod = Synod::with_spec(
        "replicas: 1, etcd: {allowedOrigins: ['http://a', 'http://b:80'], revisionsByClock: false}",
        &[],
    )
    .await;
    let port = synod.ports()[0];
    let upgrade = "Origin: http://c\r\nUpgrade: websocket\r\n";
    for (start, headers) in [("POST /v3/kv/put", "Origin: http://c\r\n"), ("GET /v3/watch", upgrade)] {
        let denied = send(port, start, headers, KEY).await;
        assert!(denied.starts_with("http/1.1 403") && !denied.contains("access-control"), "{denied}");
    }
    let allowed = send(port, "POST /v3/kv/range", "Origin: http://b:80\r\n", KEY).await;
    assert!(
        allowed.contains("allow-origin: http://b:80") && allowed.contains(r#""revision":"1""#),
        "{allowed}"
    );
    assert!(send(port, "POST /v3/kv/put", "", KEY).await.starts_with("http/1.1 200"));
}

#[tokio::test]
async fn synod_dev_serves_no_page_of_another_origin_by_default() {
    let synod = Synod::with_spec("replicas: 1, etcd: {revisionsByClock: false}", &[]).await;
    let port = synod.ports()[0];
    let foreign = "Origin: https://other.example\r\n";
    let upgrade = format!("{foreign}Upgrade: websocket\r\n");
    for (start, headers) in
        [("POST /v3/kv/put", foreign), ("GET /metrics", foreign), ("GET /v3/watch", &upgrade)]
    {
        assert!(send(port, start, headers, KEY).await.starts_with("http/1.1 403"), "{start}");
    }
    let rebound = synod_harness::http::Request::new("GET", format!("127.0.0.1:{port}"), "/metrics");
    assert_eq!(rebound.header("host", "other.example").send().await.unwrap().status, 403);
    for headers in ["", "Origin: http://localhost\r\n"] {
        let served = send(port, "POST /v3/kv/range", headers, KEY).await;
        assert!(served.contains(r#""revision":"1""#) && !served.contains("access-control"), "{served}");
    }
}

#[tokio::test]
async fn bug_node_serves_no_foreign_page_and_no_names_by_default() {
    let held = ports::hold([127, 0, 0, 1].into());
    let address = held.local_addr().unwrap();
    let group = ProcessGroup::default().with_config(move |node| {
        node.program = std::process::Command::new(synod_tests::running::binary());
        node.arguments = vec![format!("--etcd-listen={address}"), "--wal-segment-bytes=8Mi".into()];
    });
    let _group = group.started(1).await.bootstrapped(1).await;
    let is_healthy = async || http::get(address, "/health").await.is_ok_and(|page| page.status == 200);
    eventually("the port is healthy", is_healthy).await;
    for (headers, status) in [("", "http/1.1 200"), ("Origin: https://other.example\r\n", "http/1.1 403")] {
        let response = send(address.port(), "POST /v3/kv/put", headers, KEY).await;
        assert!(response.starts_with(status), "{response}");
    }
    let page = http::get(address, "/metrics").await.unwrap().body;
    assert!(page.contains("etcd_mvcc_put_total 1") && !page.contains("application="), "{page}");
}

#[tokio::test]
async fn origin_of_the_port_itself_is_allowed_unless_dns_can_redirect_it() {
    let synod = Synod::with_spec("replicas: 1, etcd: {allowedOrigins: ['http://a']}", &[]).await;
    let address = format!("127.0.0.1:{}", synod.ports()[0]);
    for (host, origin, status) in [
        ("192.0.2.1:2379", "http://192.0.2.1:2379", 200),
        ("192.0.2.1:2379", "http://192.0.2.1:8080", 403),
        ("db.example", "null", 403),
        ("other.example:2379", "http://other.example:2379", 403),
    ] {
        let put = http::Request::new("POST", &address, "/v3/kv/put").header("host", host).body(KEY);
        assert_eq!(put.header("origin", origin).send().await.unwrap().status, status, "{host} {origin}");
    }
}

test_with_both!(
    bug_unknown_paths_and_methods_do_not_look_like_success,
    errors_have_the_http_statuses_of_etcd
);
