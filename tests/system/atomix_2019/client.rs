//! A client with the rules of the Atomix clients of 2019, and a group for it.

use synod_harness::endpoint;
use synod_proto::atomix_2019::controller::controller_service_client::ControllerServiceClient;
use synod_proto::atomix_2019::controller::{GetPartitionGroupsRequest, PartitionGroup, PartitionGroupId};
use synod_proto::atomix_2019::headers::{Name, RequestHeader, ResponseHeader, Timeout};
use synod_tests::running::Dev;
use tempfile::TempDir;
use tonic::transport::Channel;

/// A group that serves Atomix clients.
pub(crate) struct Synod {
    pub(crate) dev: Dev,
    _dir: TempDir,
}

impl Synod {
    pub(crate) async fn start(partitions: u32, replicas: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let spec = format!("partitions: {partitions}, replicas: {replicas}, atomix2019: {{}}");
        let dev = Dev::with_group(dir.path(), "store", &spec, &[]).await;
        Self { dev, _dir: dir }
    }

    /// The controller service.
    pub(crate) fn controller(&self) -> ControllerServiceClient<Channel> {
        ControllerServiceClient::new(connect(&self.dev.controller_address()))
    }

    /// Connects to each partition, as the clients do.
    pub(crate) async fn partitions(&self) -> Vec<Channel> {
        let group = groups(&mut self.controller(), "store").await.remove(0);
        let endpoint = |partition: &synod_proto::atomix_2019::controller::Partition| {
            let first = &partition.endpoints[0];
            connect(&format!("{}:{}", first.host, first.port))
        };
        group.partitions.iter().map(endpoint).collect()
    }
}

/// The groups with a name, or all groups.
pub(crate) async fn groups(
    controller: &mut ControllerServiceClient<Channel>,
    name: &str,
) -> Vec<PartitionGroup> {
    let id = Some(PartitionGroupId { name: name.to_owned(), namespace: String::new() });
    controller.get_partition_groups(GetPartitionGroupsRequest { id }).await.unwrap().into_inner().groups
}

fn connect(address: &str) -> Channel {
    endpoint(address).connect_lazy()
}

/// The partition of a key, or of the name of a primitive that lives on one partition.
pub(crate) fn partition_of(key: &str, partitions: usize) -> usize {
    let hash =
        key.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    hash as usize % partitions
}

/// The session of a primitive on a partition.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    name: Name,
    pub(crate) id: u64,
    pub(crate) index: u64,
    pub(crate) sequence: u64,
}

impl Session {
    pub(crate) fn new(application: &str, name: &str) -> Self {
        let name = Name { name: name.to_owned(), namespace: application.to_owned() };
        Self { name, id: 0, index: 0, sequence: 0 }
    }

    /// The header of a query.
    pub(crate) fn header(&self) -> Option<RequestHeader> {
        Some(RequestHeader {
            name: Some(self.name.clone()),
            session_id: self.id,
            index: self.index,
            sequence_number: self.sequence,
            streams: Vec::new(),
        })
    }

    /// The header of a command.
    pub(crate) fn next_header(&mut self) -> Option<RequestHeader> {
        self.sequence += 1;
        self.header()
    }

    /// Reads the header of a response. The clients crash if there is none.
    pub(crate) fn update(&mut self, header: &Option<ResponseHeader>) {
        let header = header.as_ref().expect("the response has no header");
        if header.session_id > self.id {
            (self.id, self.index) = (header.session_id, header.session_id);
        }
        self.index = self.index.max(header.index);
        assert!(header.streams.is_empty(), "the clients drop events of streams that they do not know");
    }
}

/// A primitive on one partition.
#[derive(Clone, Debug)]
pub(crate) struct Primitive<C> {
    pub(crate) session: Session,
    pub(crate) client: C,
}

/// The timeout that the clients send for 30 seconds.
pub(crate) const WRAPPED_30_S: Option<Timeout> = Some(Timeout { seconds: 30, nanos: -64_771_072 });

/// Sends a request and reads the header of the response. `next` is for commands, `same` for queries.
macro_rules! call {
    ($primitive:expr, next $method:ident $Request:ident { $($field:tt)* }) => {{
        let header = $primitive.session.next_header();
        call!(@send $primitive, header, $method $Request { $($field)* })
    }};
    ($primitive:expr, same $method:ident $Request:ident { $($field:tt)* }) => {{
        let header = $primitive.session.header();
        call!(@send $primitive, header, $method $Request { $($field)* })
    }};
    (@send $primitive:expr, $header:ident, $method:ident $Request:ident { $($field:tt)* }) => {{
        let request = $Request { header: $header, $($field)* };
        let response = $primitive.client.$method(request).await.unwrap().into_inner();
        $primitive.session.update(&response.header);
        response
    }};
}
pub(crate) use call;
