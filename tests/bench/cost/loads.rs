//! The loads. Each checks its replies, because a request that fails is cheap.

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use synod_grants::{Signer, signer_uri};
use synod_harness::{Certificates, GROUP, Pair, endpoint};
use synod_proto::access::v1::{ApplicationGrant, Grant};
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest};
use synod_proto::lock::v1 as lock;
use synod_proto::map::v1 as map;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Options, Query};
use synod_proto::queue::v1 as queue;
use synod_proto::stream::v1 as stream;
use synod_types::{AccessLevel, PrimitiveId, PrimitiveKind as Kind, partition_of_new_group};
use tonic::transport::Channel;

use crate::group::{Group, leader_of};
use crate::session::Session;

/// Number of requests that are sent together.
pub(crate) const BATCH: usize = 64;

const APPLICATION: &str = "default";
const NAME: &str = "bench";

pub(crate) struct Load {
    pub(crate) name: &'static str,
    pub(crate) operation: Operation,
    pub(crate) partitions: u32,
    /// Without one, the nodes use no TLS.
    pub(crate) credential: Option<Credential>,
    value_bytes: usize,
    /// Number of counted batches. Together, they use each key once.
    pub(crate) batches: usize,
}

impl Load {
    const fn new(name: &'static str, operation: Operation) -> Self {
        Self { name, operation, partitions: 1, credential: None, value_bytes: 256, batches: 32 }
    }

    /// Copies of the value are most of the cost of this load, so one more copy exceeds its budget.
    const fn large(name: &'static str, operation: Operation) -> Self {
        Self { value_bytes: 8 << 10, batches: 4, ..Self::new(name, operation) }
    }
}

pub(crate) static LOADS: &[Load] = &[
    Load::new("put", Operation::Put),
    Load::large("put-large", Operation::Put),
    Load::new("get", Operation::Get),
    Load::new("etcd-put", Operation::EtcdPut),
    Load::large("etcd-put-large", Operation::EtcdPut),
    Load::new("etcd-get", Operation::EtcdGet),
    Load { batches: 16, ..Load::new("stream", Operation::Stream) },
    Load { batches: 16, ..Load::new("queue", Operation::Queue) },
    Load { batches: 16, ..Load::new("lock", Operation::Lock) },
    Load { partitions: 16, ..Load::new("put-16-partitions", Operation::Put) },
    Load { credential: Some(Credential::Grant), ..Load::new("put-grant", Operation::Put) },
    Load { credential: Some(Credential::Certificate), ..Load::new("put-certificate", Operation::Put) },
];

/// How the client proves that it can write its application.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Credential {
    Grant,
    Certificate,
}

fn grant(ca: &Certificates) -> Vec<u8> {
    let Pair { certificate, key } = ca.issue(&[&signer_uri(GROUP)]);
    let grant = Grant {
        group: GROUP.into(),
        user: "system:serviceaccount:default:bench".into(),
        expires_s: u64::MAX,
        applications: vec![ApplicationGrant {
            application: APPLICATION.into(),
            level: AccessLevel::Write.number(),
        }],
        ..Grant::default()
    };
    Signer::from_pem(&certificate, &key).unwrap().sign(&grant).unwrap()
}

#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Put,
    Get,
    EtcdPut,
    EtcdGet,
    Stream,
    Queue,
    Lock,
}

impl Operation {
    /// The operation that fills the state before the count.
    pub(crate) const fn preparation(self) -> Self {
        match self {
            Self::Get => Self::Put,
            Self::EtcdGet => Self::EtcdPut,
            write => write,
        }
    }
}

pub(crate) struct Generator {
    load: &'static Load,
    /// One for each partition.
    sessions: Vec<Session>,
    /// One for each node. The client of etcd uses them in turn, so the followers forward most calls.
    etcd: Vec<KvClient<Channel>>,
    value: Bytes,
    sent: usize,
}

impl Generator {
    /// Connects to the nodes, and creates the primitives.
    pub(crate) async fn connect(group: &Group, load: &'static Load) -> Self {
        let (mut nodes, mut etcd) = (Vec::new(), Vec::new());
        let with = |credential| group.ca.as_ref().filter(|_| load.credential == Some(credential));
        let grant = with(Credential::Grant).map(grant);
        let own = with(Credential::Certificate).map(|ca| ca.client(NAME, &format!("write={APPLICATION}")));
        for (node, etcd_address) in &group.nodes {
            let address = node.client_address();
            nodes.push(
                group
                    .ca
                    .as_ref()
                    .map_or_else(|| endpoint(address), |ca| ca.endpoint(address, own.as_ref()))
                    .connect_lazy(),
            );
            etcd.push(KvClient::new(endpoint(etcd_address).connect_lazy()));
        }
        let open = async |partition: u32| {
            let mut session =
                Session::open(nodes[leader_of(partition)].clone(), partition, grant.as_deref()).await;
            session.write::<()>(creation(load.operation)).await;
            session
        };
        let sessions = join_all((0..load.partitions).map(open)).await;
        // Bytes that do not compress.
        let random = std::iter::successors(Some(1_u64), |last| Some(last * 48_271 % 0x7fff_ffff));
        let value = random.map(|number| number as u8).take(load.value_bytes).collect();
        Self { load, sessions, etcd, value, sent: 0 }
    }

    /// Sends one batch, and waits for its replies.
    pub(crate) async fn send(&mut self, operation: Operation) {
        // A prime factor visits all keys, but not in their order.
        let key = |number: usize| format!("key-{:012}", number * 7_919 % (self.load.batches * BATCH));
        let keys: Vec<String> = (self.sent..self.sent + BATCH).map(key).collect();
        match operation {
            Operation::Put => self.put(keys).await,
            Operation::Get => self.get(keys).await,
            Operation::EtcdPut => self.etcd_put(keys).await,
            Operation::EtcdGet => self.etcd_get(keys).await,
            Operation::Stream => self.stream().await,
            Operation::Queue => self.queue().await,
            Operation::Lock => self.lock(keys).await,
        }
        self.sent += BATCH;
    }

    fn request_ids(&self) -> impl Iterator<Item = String> + use<> {
        (self.sent..self.sent + BATCH).map(|number| format!("{number:032}"))
    }

    async fn put(&mut self, keys: Vec<String>) {
        let mut batches: Vec<Vec<Command>> = vec![Vec::new(); self.sessions.len()];
        for key in keys {
            let partition = partition_of_new_group(key.as_bytes(), self.load.partitions);
            let put =
                map::PutRequest { key, value: self.value.clone(), omit_previous: true, ..Default::default() };
            batches[partition.get() as usize].push(command(Kind::Map, NAME, Write::MapPut(put)));
        }
        join_all(self.sessions.iter_mut().zip(batches).map(|(session, puts)| session.write::<()>(puts)))
            .await;
    }

    async fn get(&mut self, keys: Vec<String>) {
        let gets = keys.into_iter().map(|key| Query {
            primitive: PrimitiveId::of(APPLICATION, Kind::Map, NAME).get(),
            operation: Some(Read::MapGet(map::GetRequest { key, ..Default::default() })),
            ..Query::default()
        });
        let found: Vec<map::GetResponse> = self.sessions[0].read(gets).await;
        assert!(found.iter().all(|entry| entry.value == self.value));
    }

    async fn etcd_put(&self, keys: Vec<String>) {
        let puts = keys.into_iter().zip(self.etcd.iter().cloned().cycle()).map(async |(key, mut node)| {
            node.put(PutRequest { key: key.into(), value: self.value.clone(), ..Default::default() }).await
        });
        try_join_all(puts).await.unwrap();
    }

    async fn etcd_get(&self, keys: Vec<String>) {
        let gets = keys.into_iter().zip(self.etcd.iter().cloned().cycle()).map(async |(key, mut node)| {
            node.range(RangeRequest { key: key.into(), ..Default::default() }).await
        });
        let found = try_join_all(gets).await.unwrap();
        assert!(found.iter().all(|range| range.get_ref().kvs[0].value == self.value));
    }

    /// Publishes each message by itself. The consumer fetches and acknowledges them together.
    async fn stream(&mut self) {
        let request_id = self.request_ids().next().unwrap();
        let (session, command) = (&mut self.sessions[0], |write: Write| command(Kind::Stream, NAME, write));
        let message =
            stream::NewMessage { subject: NAME.into(), payload: self.value.clone(), ..Default::default() };
        let publish = stream::PublishRequest { messages: vec![message], ..Default::default() };
        session.write::<()>(vec![command(Write::StreamPublish(publish)); BATCH]).await;

        let fetch = stream::FetchRequest {
            request_id,
            consumer: NAME.into(),
            count: BATCH as u64,
            ..Default::default()
        };
        let fetched: Vec<stream::FetchResponse> = session.write([command(Write::StreamFetch(fetch))]).await;

        let receipts = fetched[0].deliveries.iter().map(|delivery| delivery.receipt.clone()).collect();
        let acknowledge =
            stream::AcknowledgeRequest { consumer: NAME.into(), receipts, ..Default::default() };
        let done: Vec<stream::AcknowledgeResponse> =
            session.write([command(Write::StreamAcknowledge(acknowledge))]).await;
        assert_eq!(done[0].acknowledged, BATCH as u64);
    }

    /// Pushes the messages together. Each is received and acknowledged by itself.
    async fn queue(&mut self) {
        let request_ids = self.request_ids();
        let (session, command) = (&mut self.sessions[0], |write: Write| command(Kind::Queue, NAME, write));
        let push = queue::PushRequest { values: vec![self.value.clone(); BATCH], ..Default::default() };
        session.write::<()>([command(Write::QueuePush(push))]).await;

        let receives = request_ids.map(|request_id| queue::ReceiveRequest {
            request_id,
            count: 1,
            visibility_ms: 30_000,
            ..Default::default()
        });
        let received: Vec<queue::ReceiveResponse> =
            session.write(receives.map(Write::QueueReceive).map(command)).await;

        let acknowledgments = received.iter().map(|it| queue::AcknowledgeRequest {
            receipts: vec![it.messages[0].receipt],
            ..Default::default()
        });
        let done: Vec<queue::AcknowledgeResponse> =
            session.write(acknowledgments.map(Write::QueueAcknowledge).map(command)).await;
        assert!(done.iter().all(|it| it.acknowledged == 1));
    }

    /// Acquires and releases free locks.
    async fn lock(&mut self, names: Vec<String>) {
        let acquisitions = names.iter().zip(self.request_ids()).map(|(name, request_id)| {
            let acquire =
                lock::AcquireRequest { request_id, mode: lock::Mode::Write.into(), ..Default::default() };
            command(Kind::Lock, name, Write::LockAcquire(acquire))
        });
        self.sessions[0].write::<()>(acquisitions).await;

        let releases = names.iter().zip(self.request_ids()).map(|(name, request_id)| {
            let release = lock::ReleaseRequest { request_id, ..Default::default() };
            command(Kind::Lock, name, Write::LockRelease(release))
        });
        let released: Vec<lock::ReleaseResponse> = self.sessions[0].write(releases).await;
        assert!(released.iter().all(|it| it.was_held));
    }
}

/// The commands that create the primitive of an operation, unless its first use does.
fn creation(operation: Operation) -> Vec<Command> {
    let create = |kind: Kind, options: Option<Options>| Command {
        first_use: None,
        ..command(kind, NAME, Write::Create(Create { options, ..description(kind, NAME) }))
    };
    match operation {
        Operation::Put | Operation::Get => vec![create(Kind::Map, None)],
        Operation::Stream => {
            let limit = stream::Options { max_messages: 1_000, ..Default::default() };
            let consumer = stream::CreateConsumerRequest { name: NAME.into(), ..Default::default() };
            vec![
                create(Kind::Stream, Some(Options { of_type: Some(OfType::Stream(limit)) })),
                command(Kind::Stream, NAME, Write::StreamCreateConsumer(consumer)),
            ]
        }
        Operation::EtcdPut | Operation::EtcdGet | Operation::Queue | Operation::Lock => Vec::new(),
    }
}

fn description(kind: Kind, name: &str) -> Create {
    Create { application: APPLICATION.into(), kind: kind.number(), name: name.into(), options: None }
}

/// A command as the Rust client sends it.
fn command(kind: Kind, name: &str, write: Write) -> Command {
    Command {
        primitive: PrimitiveId::of(APPLICATION, kind, name).get(),
        first_use: (!kind.is_keyed()).then(|| description(kind, name)),
        operation: Some(write),
        ..Command::default()
    }
}
