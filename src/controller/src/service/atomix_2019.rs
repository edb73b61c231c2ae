//! The controller service of Atomix clients of 2019, for groups that serve these clients.
//!
//! The clients use neither encryption nor authentication: everyone who can reach the service can create such groups, and
//! delete them.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use synod_api::v1alpha1::manifest::{self, Object};
use synod_proto::atomix_2019::controller::controller_service_server::{
    ControllerService, ControllerServiceServer,
};
use synod_proto::atomix_2019::controller::*;
use synod_proto::controller::v1::Group;
use synod_types::{DEFAULT_NAMESPACE, Error, ErrorCode, check_label};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::catalog::Groups;
use super::directory::Directory;
use super::grpc::status;

/// Maximum time to wait until a new group is ready. Clients use a group as soon as it is created, and try only once.
const READY_TIMEOUT: Duration = Duration::from_secs(180);

/// As [`READY_TIMEOUT`], for a call with a deadline. Its client expects a prompt response.
const READY_TIMEOUT_SHORT: Duration = Duration::from_secs(10);

/// Field 4 with an empty message, from which earlier clients learn that the protocol is Raft.
const EARLY_PROTOCOL: [u8; 2] = [0x22, 0x00];

/// The protocol that the service reports. Clients require a name.
const PROTOCOL: &str = "type.googleapis.com/atomix.protocols.raft.RaftProtocol";

/// As [`EARLY_PROTOCOL`] and [`PROTOCOL`], for the protocol `log`.
const EARLY_LOG_PROTOCOL: [u8; 2] = [0x32, 0x00];
const LOG_PROTOCOL: &str = "type.googleapis.com/atomix.protocols.log.LogProtocol";

/// The service for the groups of a directory.
pub struct Atomix2019Controller<D> {
    directory: Arc<D>,
}

impl<D: Directory> Atomix2019Controller<D> {
    /// Creates the service for a tonic server.
    pub fn server(directory: Arc<D>) -> ControllerServiceServer<Self> {
        ControllerServiceServer::new(Self { directory })
    }

    /// The group if it serves Atomix clients.
    fn group(&self, namespace: &str, name: &str) -> Option<Arc<Group>> {
        let groups = self.directory.groups().borrow().clone();
        groups.get(&(namespace.to_owned(), name.to_owned())).filter(|group| is_served(group)).cloned()
    }

    /// Creates a group unless it exists, and waits until it is ready.
    async fn create(&self, namespace: &str, name: &str, spec: &[u8], wait: Duration) -> Result<(), Error> {
        match self.directory.create_group(new_group(namespace, name, Size::of(spec)?)?).await {
            Err(error) if error.code() == ErrorCode::AlreadyExists => {}
            created => created?,
        }
        if self.group(namespace, name).is_none() {
            let message = format!(
                "group \"{name}\" exists, but does not serve Atomix clients: add \"atomix2019: {{}}\" to its spec"
            );
            return Err(Error::new(ErrorCode::Conflict, message));
        }
        let key = (namespace.to_owned(), name.to_owned());
        let is_ready = |groups: &Groups| groups.get(&key).is_none_or(|group| group.ready);
        let mut groups = self.directory.groups();
        // A group that is not ready in time exists nevertheless.
        let _ = timeout(wait, groups.wait_for(is_ready)).await;
        Ok(())
    }
}

fn is_served(group: &Group) -> bool {
    !group.atomix_2019_endpoints.is_empty()
}

/// The namespace and the name of a group.
fn key(id: Option<PartitionGroupId>) -> (String, String) {
    let PartitionGroupId { name, namespace } = id.unwrap_or_default();
    let namespace = if namespace.is_empty() { DEFAULT_NAMESPACE.to_owned() } else { namespace };
    (namespace, name)
}

/// The size of a group, and the protocol that determines which sizes are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Size {
    partitions: u32,
    replicas: u32,
    is_log: bool,
}

impl Size {
    /// Reads the spec of a client. Only the later version has a protocol in the third field.
    fn of(spec: &[u8]) -> Result<Self, Error> {
        let (partitions, replicas, is_log) = match LateSpec::decode(spec) {
            Ok(LateSpec { partitions, partition_size, protocol: Some(protocol) }) => {
                (partitions, partition_size, protocol.type_url == LOG_PROTOCOL)
            }
            _ => {
                let spec = EarlySpec::decode(spec).map_err(|error| {
                    Error::new(ErrorCode::Invalid, format!("cannot decode the spec of the group: {error}"))
                })?;
                (spec.partitions, spec.partition_size, spec.log.is_some())
            }
        };
        // An even number of replicas tolerates no more failures than one replica less. Raft requires an odd one.
        let replicas = if is_log { replicas.max(1) } else { replicas | 1 };
        Ok(Self { partitions: partitions.max(1), replicas, is_log })
    }

    /// The size in the fields that clients of both versions read.
    fn encode(self) -> Vec<u8> {
        let Self { partitions, replicas: partition_size, is_log } = self;
        let (late, early) =
            if is_log { (LOG_PROTOCOL, EARLY_LOG_PROTOCOL) } else { (PROTOCOL, EARLY_PROTOCOL) };
        let protocol = Some(Protocol { type_url: late.to_owned(), ..Protocol::default() });
        let mut spec = LateSpec { partitions, partition_size, protocol }.encode_to_vec();
        spec.extend(EarlySpec { partition_size, ..EarlySpec::default() }.encode_to_vec());
        spec.extend(early);
        spec
    }
}

/// The manifest of a new group.
fn new_group(namespace: &str, name: &str, size: Size) -> Result<synod_api::v1alpha1::PartitionGroup, Error> {
    // So the manifest below needs no quotation marks.
    check_label("namespace", namespace)?;
    check_label("group", name)?;
    let Size { partitions, replicas, is_log } = size;
    let protocol = if is_log { "Log" } else { "Raft" };
    let manifest = format!(
        "apiVersion: {}\nkind: PartitionGroup\nmetadata: {{namespace: '{namespace}', name: '{name}'}}\n\
         spec: {{partitions: {partitions}, replicas: {replicas}, protocol: {{type: {protocol}}}, atomix2019: {{}}}}",
        synod_api::API_VERSION
    );
    let read = manifest::read("the group", manifest.as_bytes());
    let invalid = |error: String| Error::new(ErrorCode::Invalid, error);
    match read.map_err(|error| invalid(error.to_string()))?.pop().map(|manifest| manifest.object) {
        Some(Object::PartitionGroup(group)) => Ok(*group),
        _ => Err(invalid("the manifest contains no group".to_owned())),
    }
}

/// The group for clients. `None` if an endpoint is invalid.
fn describe(group: &Group) -> Option<PartitionGroup> {
    let Group { namespace, name, replicas, atomix_2019_endpoints: endpoints, .. } = group;
    let partition = |(partition_id, endpoint): (i32, &String)| {
        let (host, port) = endpoint.rsplit_once(':')?;
        let endpoint = PartitionEndpoint { host: host.to_owned(), port: port.parse().ok()? };
        Some(Partition { partition_id, endpoints: vec![endpoint] })
    };
    let size = Size {
        partitions: u32::try_from(endpoints.len()).ok()?,
        replicas: *replicas,
        is_log: group.protocol == "Log",
    };
    Some(PartitionGroup {
        id: Some(PartitionGroupId { name: name.clone(), namespace: namespace.clone() }),
        spec: size.encode().into(),
        partitions: (1..).zip(endpoints).map(partition).collect::<Option<_>>()?,
    })
}

#[tonic::async_trait]
impl<D: Directory> ControllerService for Atomix2019Controller<D> {
    async fn create_partition_group(
        &self,
        request: Request<CreatePartitionGroupRequest>,
    ) -> Result<Response<CreatePartitionGroupResponse>, Status> {
        let has_deadline = request.metadata().contains_key("grpc-timeout");
        let wait = if has_deadline { READY_TIMEOUT_SHORT } else { READY_TIMEOUT };
        let CreatePartitionGroupRequest { id, spec } = request.into_inner();
        let (namespace, name) = key(id);
        self.create(&namespace, &name, &spec, wait).await.map_err(status)?;
        Ok(Response::new(CreatePartitionGroupResponse {}))
    }

    async fn delete_partition_group(
        &self,
        request: Request<DeletePartitionGroupRequest>,
    ) -> Result<Response<DeletePartitionGroupResponse>, Status> {
        let (namespace, name) = key(request.into_inner().id);
        if self.group(&namespace, &name).is_none() {
            let message = format!("no group \"{name}\" for Atomix clients in namespace \"{namespace}\"");
            return Err(status(Error::new(ErrorCode::NotFound, message)));
        }
        self.directory.delete_group(&namespace, &name).await.map_err(status)?;
        Ok(Response::new(DeletePartitionGroupResponse {}))
    }

    async fn get_partition_groups(
        &self,
        request: Request<GetPartitionGroupsRequest>,
    ) -> Result<Response<GetPartitionGroupsResponse>, Status> {
        let (namespace, name) = key(request.into_inner().id);
        let groups = self.directory.groups().borrow().clone();
        let fits = |group: &&Arc<Group>| {
            group.namespace == namespace && (name.is_empty() || group.name == name) && is_served(group)
        };
        let groups = groups.values().filter(fits).filter_map(|group| describe(group)).collect();
        Ok(Response::new(GetPartitionGroupsResponse { groups }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_a_spec_are_understood() {
        let early = EarlySpec { partitions: 7, partition_size: 3, ..EarlySpec::default() };
        // The settings of Raft, in field 4.
        let early = [early.encode_to_vec(), vec![0x22, 0x00]].concat();
        assert_eq!(Size::of(&early).unwrap(), Size { partitions: 7, replicas: 3, is_log: false });
        let protocol = Some(Protocol { type_url: PROTOCOL.to_owned(), ..Protocol::default() });
        let late = LateSpec { partitions: 5, partition_size: 2, protocol };
        assert_eq!(
            Size::of(&late.encode_to_vec()).unwrap(),
            Size { partitions: 5, replicas: 3, is_log: false }
        );
        assert_eq!(Size::of(&[]).unwrap(), Size { partitions: 1, replicas: 1, is_log: false });
        assert_eq!(Size::of(&[0xff]).unwrap_err().code(), ErrorCode::Invalid);
    }

    #[test]
    fn protocol_log_creates_a_primary_with_backups() {
        let early = EarlySpec { partitions: 5, partition_size: 2, ..EarlySpec::default() };
        let protocol = Some(Protocol { type_url: LOG_PROTOCOL.to_owned(), ..Protocol::default() });
        let late = LateSpec { partitions: 5, partition_size: 2, protocol };
        for spec in [[early.encode_to_vec(), vec![0x32, 0x00]].concat(), late.encode_to_vec()] {
            let spec = new_group("shop", "orders", Size::of(&spec).unwrap()).unwrap().spec;
            assert_eq!((spec.protocol.protocol, spec.replicas), (synod_api::v1alpha1::ProtocolType::Log, 2));
        }
    }

    #[test]
    fn size_is_readable_by_both_versions_of_clients() {
        let encoded = Size { partitions: 3, replicas: 3, is_log: false }.encode();
        // Partitions; partition size; protocol (later clients); partition size and protocol (earlier clients).
        let start = [0x08, 3, 0x10, 3, 0x1a];
        assert_eq!((&encoded[..5], &encoded[encoded.len() - 4..]), (&start[..], &[0x18, 3, 0x22, 0][..]));
    }

    #[test]
    fn partitions_are_in_the_order_of_their_ids() {
        let endpoints = ["a:5677", "b:5677", "[::1]:5687"].map(str::to_owned).to_vec();
        let group = Group { name: "sample".to_owned(), atomix_2019_endpoints: endpoints, ..Group::default() };
        let partitions = describe(&group).unwrap().partitions;
        let found: Vec<_> = partitions
            .iter()
            .map(|it| (it.partition_id, &*it.endpoints[0].host, it.endpoints[0].port))
            .collect();
        assert_eq!(found, [(1, "a", 5677), (2, "b", 5677), (3, "[::1]", 5687)]);
    }

    #[test]
    fn new_group_serves_atomix_clients() {
        let group = new_group("shop", "orders", Size { partitions: 7, replicas: 3, is_log: false }).unwrap();
        assert!(group.spec.atomix_2019.is_some());
        assert_eq!((group.spec.partitions, group.spec.replicas), (7, 3));
        let replicas = Size { partitions: 1, replicas: 9, is_log: false };
        assert_eq!(new_group("shop", "orders", replicas).unwrap_err().code(), ErrorCode::Invalid);
        assert_eq!(new_group("shop", "a b", replicas).unwrap_err().code(), ErrorCode::Invalid);
    }
}
