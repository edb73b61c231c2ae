//! A node whose state is limited to 64 MiB stays below 256 MiB of memory, with large requests of every type.

use prost::Message as _;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Query};
use synod_proto::samples::Large;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{self as session, ClientFrame, Hello, Request, ServerFrame, reply, request};
use synod_proto::{map, session_stream};
use synod_tests::running::Dev;
use synod_types::{PrimitiveId, PrimitiveKind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

const SPEC: &str = "partitions: 1, replicas: 1, limits: {stateBytes: 67108864, objectBytes: 67108864}";

const MIB: usize = 1 << 20;
const MEMORY_KB_MAX: u64 = 256 << 10;

/// A session stream on a connection of its own.
struct Stream {
    requests: mpsc::UnboundedSender<ClientFrame>,
    replies: Streaming<ServerFrame>,
}

impl Stream {
    async fn open(address: &str) -> Self {
        let mut client = SessionClient::connect(format!("http://{address}")).await.unwrap();
        client = client.max_decoding_message_size(usize::MAX);
        let (requests, frames) = mpsc::unbounded_channel();
        requests.send(ClientFrame { hello: Some(Hello::default()), ..Default::default() }).unwrap();
        let replies =
            client.stream(session_stream(UnboundedReceiverStream::new(frames))).await.unwrap().into_inner();
        Self { requests, replies }
    }

    fn send(&self, body: request::Body) {
        let requests = vec![Request { tag: 1, body: Some(body) }];
        self.requests.send(ClientFrame { requests, ..Default::default() }).unwrap();
    }

    /// Returns whether the request has succeeded.
    async fn call(&mut self, body: request::Body) -> bool {
        self.send(body);
        loop {
            // A frame can be empty.
            if let Some(reply) = self.replies.message().await.unwrap().unwrap().replies.pop() {
                return matches!(reply.body, Some(reply::Body::Result(_)));
            }
        }
    }
}

fn write(kind: PrimitiveKind, name: &str, operation: Operation) -> request::Body {
    let create =
        Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
    let primitive = PrimitiveId::of("default", kind, name).get();
    let command =
        Command { primitive, first_use: Some(create), operation: Some(operation), ..Default::default() };
    request::Body::Propose(session::Propose { command: command.encode_to_vec().into(), ..Default::default() })
}

fn read(kind: PrimitiveKind, name: &str, operation: Read) -> request::Body {
    let primitive = PrimitiveId::of("default", kind, name).get();
    let query = Query { primitive, operation: Some(operation), must_exist: false }.encode_to_vec().into();
    request::Body::Query(session::Query {
        query,
        consistency: session::Consistency::Linearizable.into(),
        seen_index: 0,
    })
}

fn put(key: usize) -> request::Body {
    let put = map::v1::PutRequest { key: key.to_string(), value: vec![0; MIB].into(), ..Default::default() };
    write(PrimitiveKind::Map, "filler", Operation::MapPut(put))
}

/// Repeats each accepted command with other keys, and reads in between.
async fn grow(client: &mut Stream, kind: PrimitiveKind) {
    let mut bytes = 0;
    for seed in 0..30 {
        for round in 0..20 {
            let command = write(kind, "p", Large::new(kind, seed, round).command().unwrap());
            bytes += command.encoded_len();
            if !client.call(command).await || bytes > 24 * MIB {
                break;
            }
        }
        if let Some(query) = Large::new(kind, seed, 0).query() {
            client.call(read(kind, "p", query)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn node_with_a_small_state_needs_little_memory_for_every_type() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::with_group(dir.path(), "sample", SPEC, &[]).await;
    let node = &dev.state().groups[0].nodes[0];
    let (address, pid) =
        (format!("127.0.0.1:{}", node.ports.client), dev.node_pid("sample", &node.name).unwrap());
    let check = |what: &str| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).unwrap();
        // The code of an unoptimized program is many times as large as that of a release.
        let code = status.lines().find_map(|line| line.strip_prefix("RssFile:")).unwrap();
        let code_kb: u64 = code.split_whitespace().next().unwrap().parse().unwrap();
        let memory_kb = super::cluster::peak_memory_kb(pid) - code_kb;
        println!("{what}: {} MiB", memory_kb >> 10);
        assert!(memory_kb < MEMORY_KB_MAX, "{what}: {memory_kb} kB");
    };

    let mut client = Stream::open(&address).await;
    for key in 0..52 {
        assert!(client.call(put(key)).await);
    }
    for kind in PrimitiveKind::ALL {
        grow(&mut client, kind).await;
        check(kind.as_str());
        assert!(client.call(write(kind, "p", Operation::Delete(Default::default()))).await, "{kind}");
    }

    // Clients that read no replies, and writers that do not wait for them.
    let get = Read::MapGet(map::v1::GetRequest { key: "0".into(), ..Default::default() });
    let mut stalled = Vec::new();
    for number in 0..100 {
        let stream = Stream::open(&address).await;
        (0..20).for_each(|_| stream.send(read(PrimitiveKind::Map, "filler", get.clone())));
        stream.send(put(number));
        stream.send(put(number));
        stalled.push(stream);
    }
    for stream in &mut stalled {
        // The first reply, whether it is a result or an error.
        stream.replies.message().await.unwrap().unwrap();
    }
    check("stalled clients");
    drop(stalled);
    while !client.call(put(0)).await {}
    check("the end");
}
