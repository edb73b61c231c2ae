//! The header `:authority`, which some clients fill with other things than a host and a port.

use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

use super::server::test_with_both;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// A field with its name in the static table.
fn field(start: &[u8], value: &str) -> Vec<u8> {
    [start, &[value.len() as u8], value.as_bytes()].concat()
}

/// The Go client 3.5.0 sends the first value, and `etcdctl` 3.4 with `--cluster` the second.
async fn bug_calls_with_an_invalid_authority_are_served(port: u16) {
    for authority in ["#initially=[127.0.0.1:2379]", "http://127.0.0.1:2379", "/run/etcd.sock"] {
        let mut connection = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let start = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
        connection.write_all(&start).await.unwrap();
        // The second call refers to the entry that the first one has added to the table.
        for (stream, authority) in [(1, field(b"\x41", authority)), (3, vec![0xbe])] {
            let (path, kind) =
                (field(b"\x04", "/etcdserverpb.KV/Put"), field(b"\x0f\x10", "application/grpc"));
            let headers = frame(HEADERS, 4, stream, &[vec![0x83, 0x86], path, authority, kind].concat());
            let put = frame(DATA, 1, stream, b"\0\0\0\0\x03\x0a\x01k");
            connection.write_all(&[headers, put].concat()).await.unwrap();
            loop {
                let mut header = [0; 9];
                connection.read_exact(&mut header).await.unwrap();
                let mut payload = vec![0; usize::from(u16::from_be_bytes([header[1], header[2]]))];
                connection.read_exact(&mut payload).await.unwrap();
                match (header[3], header[4], header[8] == stream) {
                    (SETTINGS, 0, _) => connection.write_all(&frame(SETTINGS, 1, 0, &[])).await.unwrap(),
                    (DATA, _, true) => break,
                    (RESET, _, true) => panic!("the call was reset"),
                    _ => {}
                }
            }
        }
    }
}

/// This client always uses Huffman code, also where that is longer.
async fn calls_with_a_valid_authority_of_any_length_are_served(port: u16) {
    for host in (1..=14).flat_map(|length| ["X", "~"].map(|it| it.repeat(length))).chain(["X".repeat(200)]) {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
        let mut kv = KvClient::new(endpoint.origin(format!("http://{host}").parse().unwrap()).connect_lazy());
        for _ in 0..2 {
            kv.range(RangeRequest { key: "a".into(), ..Default::default() }).await.expect(&host);
        }
    }
}

test_with_both!(
    bug_calls_with_an_invalid_authority_are_served,
    calls_with_a_valid_authority_of_any_length_are_served
);
