//! The requests of the clients for the cloud, as a proxy on loopback sees them. `tests/external/backup/run` uses real servers.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;

use super::*;
use crate::Credentials;

const OK: &str = "200 OK";
const REJECTED: &str = "400 Bad Request";
const UNKNOWN: &str = "501 Not Implemented";
const BUSY: &str = "503 Service Unavailable";

/// The next request in lower case, without its body.
fn request(stream: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(stream.read_line(&mut head).unwrap() > 0, "{head}");
    }
    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.read_exact(&mut vec![0; length.unwrap_or_default()]).unwrap();
    head
}

/// A store behind a proxy that answers its requests itself, with these statuses. Also returns the requests.
fn open(
    query: &str,
    is_writer: bool,
    statuses: Vec<&'static str>,
) -> (Arc<dyn Store>, mpsc::Receiver<String>) {
    let (url, requests) = serve(query, statuses);
    (connect(&url, is_writer), requests)
}

/// The URL of such a store, and its requests.
fn serve(query: &str, statuses: Vec<&'static str>) -> (String, mpsc::Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    let url = format!(
        "s3://bucket/p?endpoint=http://127.0.0.1:1&proxy=http://{}&{query}",
        listener.local_addr().unwrap()
    );
    std::thread::spawn(move || {
        for status in statuses {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let tunnel = request(&mut stream);
            stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            let request = request(&mut stream);
            let body = if request.starts_with("post") {
                "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"
            } else {
                ""
            };
            sender.send(tunnel + &request).unwrap();
            let response = format!(
                "HTTP/1.1 {status}\r\nETag: 1\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
                body.len()
            );
            stream.get_mut().write_all(response.as_bytes()).unwrap();
        }
    });
    (url, requests)
}

fn connect(url: &str, is_writer: bool) -> Arc<dyn Store> {
    let dir = tempfile::tempdir().unwrap();
    let account = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("service-account.json", account),
        ("PROXY_AUTHORIZATION", "Basic x"),
    ] {
        std::fs::write(dir.path().join(name), value).unwrap();
    }
    let location = Location { credentials: Credentials::Directory(dir.path().into()), ..Location::new(url) };
    crate::store::open(&location, is_writer).unwrap()
}

fn put(store: &dyn Store, expected_bytes: u64) -> Result<()> {
    store.write("a", expected_bytes, &mut std::iter::once(Ok(Bytes::from("data"))))
}

#[test]
fn bug_upload_has_a_checksum_and_the_options_of_its_store() {
    let sent = |query| {
        let (store, requests) = open(query, true, vec![OK]);
        put(&*store, 0).unwrap();
        requests.recv().unwrap()
    };
    let plain = sent("region=eu");
    for part in [
        "connect 127.0.0.1:1 ",
        "proxy-authorization: basic x",
        "put /bucket/p/a ",
        "x-amz-checksum-sha256",
        "/eu/s3/",
    ] {
        assert!(plain.contains(part), "{part}: {plain}");
    }
    let other = sent(
        "endpoint=http://s3.invalid:1&addressing=VirtualHost&checksum=None&serverSideEncryption=aws:kms&kmsKeyId=alias/a",
    );
    for part in
        ["connect bucket.s3.invalid:1 ", "put /p/a ", "side-encryption: aws:kms", "kms-key-id: alias/a"]
    {
        assert!(other.contains(part) && !other.contains("checksum"), "{part}: {other}");
    }
}

#[test]
fn bug_base_outlasts_an_outage_that_a_segment_reports() {
    let (store, _requests) = open("", true, [vec![BUSY; 9], vec![OK]].concat());
    assert_fails(put(&*store, 0), "503");
    put(&*store, 4).unwrap();
}

#[test]
fn bug_restore_outlasts_an_outage_after_the_first_response() {
    let (store, _requests) = open("", false, [vec![OK], vec![BUSY; 6], vec!["404 Not Found"]].concat());
    put(&*store, 0).unwrap();
    assert_fails(store.read("a", 0..4), "is missing");
}

#[test]
fn bug_delete_needs_no_api_for_batches() {
    for scheme in ["s3:", "gs:"] {
        let (url, requests) = serve("", vec![OK]);
        let deleted = connect(&url.replacen("s3:", scheme, 1), true).delete("a");
        let request = requests.recv().unwrap();
        assert!(request.contains("delete /bucket/"), "{request}");
        deleted.unwrap();
    }
}

#[test]
fn bug_rejected_listing_is_an_outage() {
    for status in ["401 Unauthorized", "403 Forbidden", "404 Not Found"] {
        let (store, _requests) = open("", false, vec![status; 2]);
        for error in [store.list("a").unwrap_err(), store.children("a").unwrap_err()] {
            assert_eq!(error.code(), ErrorCode::Unavailable, "{error}");
            assert!(error.message().contains(&format!("status code: {}", &status[..3])), "{error}");
        }
    }
}

/// Whether each request so far had a checksum.
fn checksums(requests: &mpsc::Receiver<String>) -> Vec<bool> {
    requests.try_iter().map(|request| request.contains("x-amz-checksum")).collect()
}

#[test]
fn uploads_continue_without_a_checksum_that_the_server_rejects() {
    for (query, status, expected_bytes) in [("region=segment", REJECTED, 0), ("region=base", UNKNOWN, 4)] {
        let (url, requests) = serve(query, vec![status, OK, OK]);
        put(&*connect(&url, true), expected_bytes).unwrap();
        put(&*connect(&url, true), expected_bytes).unwrap();
        assert_eq!(checksums(&requests), [true, false, false]);
    }
}

#[test]
fn next_large_upload_omits_the_checksum_if_only_a_part_was_rejected() {
    // Each upload has a start, one part, and an abort or a completion.
    let (url, requests) = serve("region=parts", vec![OK, UNKNOWN, OK, OK, OK, OK]);
    let write = || connect(&url, true).write("a", 1, &mut std::iter::once(Ok(vec![0; 8 << 20].into())));
    assert_fails(write(), "cannot write");
    assert_eq!(checksums(&requests), [true, true, false]);
    write().unwrap();
    assert_eq!(checksums(&requests), [false; 3]);
}

#[test]
fn checksum_returns_if_the_server_rejects_uploads_without_it() {
    let (store, requests) = open("region=locked", true, vec![REJECTED, REJECTED, REJECTED, OK, REJECTED, OK]);
    assert_fails(put(&*store, 0), "without a checksum");
    put(&*store, 0).unwrap();
    put(&*store, 0).unwrap();
    assert_eq!(checksums(&requests), [true, false, true, false, false, true]);
}

#[test]
fn checksum_stays_if_it_is_demanded_or_not_the_cause() {
    for (query, status) in [("checksum=SHA256", REJECTED), ("region=denied", "403 Forbidden")] {
        let (store, requests) = open(query, true, vec![status, OK]);
        assert_fails(put(&*store, 0), &format!("status code: {}", &status[..3]));
        put(&*store, 0).unwrap();
        assert_eq!(checksums(&requests), [true, true]);
    }
}

#[test]
fn checksum_stays_after_a_rejection_if_the_server_has_accepted_one() {
    let (store, requests) = open("region=damaged", true, vec![OK, REJECTED, OK]);
    put(&*store, 0).unwrap();
    assert_fails(put(&*store, 0), "status code: 400");
    put(&*store, 0).unwrap();
    assert_eq!(checksums(&requests), [true; 3]);
}
