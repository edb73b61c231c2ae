//! Requests for the command line and the gateways: imports, exports, undos and diagnostics. They expose messages of the protocol or
//! skip checks, so they are not part of the API.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::BoxStream;
use prost::Message as _;
use synod_proto::GRANT_METADATA;
use synod_proto::admin::v1::etcd_probe_client::EtcdProbeClient;
use synod_proto::admin::v1::load_client::LoadClient;
use synod_proto::admin::v1::{
    HandshakeRequest, HandshakeResponse, TopRequest, TopResponse, TrustRequest, TrustResponse,
};
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{DescribeRequest, EtcdPort};
use synod_proto::keyspace::v1::{
    ExportRequest, ExportResponse, FreezeRequest, FreezeResponse, ImportRequest, ImportResponse,
    StateRequest, StateResponse,
};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Undo, UndoResponse};
use synod_types::{PartitionId, PrimitiveId, PrimitiveKind};
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use crate::connection::pool::channel_to_replica;
use crate::handle::{Handle, decode};
use crate::partition::Consistency;
use crate::partition::pipeline::SessionScope;
pub use crate::primitives::queue::windows::{DuplicateWindow, add_duplicate_windows, duplicate_windows};
use crate::{Error, ErrorCode, Group, Keyspace, Result, clock};

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Gives a primitive its first options, and creates it if it does not exist. From feature level 6 on, fails with
/// [`ErrorCode::Conflict`] if it has options.
pub async fn store_options(group: &Group, kind: PrimitiveKind, name: &str, options: OfType) -> Result<()> {
    Handle::new(group, kind, name.to_owned())
        .expecting_options(Some(Default::default()))
        .configure(options)
        .await
}

/// The number of partitions.
pub fn partition_count(group: &Group) -> u64 {
    group.partition_ids().count() as u64
}

/// Executes a step of an import.
pub async fn import_step(Keyspace { handle }: &Keyspace, request: ImportRequest) -> Result<ImportResponse> {
    handle.write(handle.name_partition(), Write::KeyspaceImport(request)).await
}

/// Executes a step of an undo. Only one that is about the whole partition names no primitive.
pub async fn undo_step(
    group: &Group,
    partition: PartitionId,
    create: Option<&Create>,
    undo: Undo,
) -> Result<UndoResponse> {
    let named = create.and_then(|create| Some((PrimitiveKind::from_number(create.kind)?, create)));
    let primitive = named.map_or(0, |(kind, it)| PrimitiveId::of(&it.application, kind, &it.name).get());
    let operation = Some(Write::Undo(undo));
    let command = Command { primitive, first_use: create.cloned(), operation, ..Command::default() };
    let deadline = clock::now() + group.request_timeout();
    group.authorized(deadline).await?;
    let answer =
        group.partition(partition)?.write(command.encode_to_vec().into(), SessionScope::Any, deadline).await;
    let about = |error: Error| match named {
        Some((kind, create)) => error.context(format!("{kind} \"{}\"", create.name)),
        None => error,
    };
    decode(answer.map_err(about)?.result)
}

/// Reads a page of an export.
pub async fn export_page(Keyspace { handle }: &Keyspace, request: ExportRequest) -> Result<ExportResponse> {
    Ok(handle.read(handle.name_partition(), Read::KeyspaceExport(request)).await?.unwrap_or_default())
}

/// Reads the current state of a keyspace. One that does not exist is unused.
pub async fn keyspace_state(Keyspace { handle }: &Keyspace) -> Result<StateResponse> {
    let mut handle = handle.clone();
    (handle.consistency, handle.must_exist) = (Consistency::Linearizable, false);
    Ok(handle.read(handle.name_partition(), Read::KeyspaceState(StateRequest {})).await?.unwrap_or_default())
}

/// Stops or continues all changes of a keyspace. Returns its revision.
pub async fn freeze_keyspace(Keyspace { handle }: &Keyspace, frozen: bool) -> Result<i64> {
    let freeze = Write::KeyspaceFreeze(FreezeRequest { frozen });
    Ok(handle.write::<FreezeResponse>(handle.name_partition(), freeze).await?.revision)
}

/// The address and the etcd port of each known node for a keyspace. Uses the grant of an earlier request.
pub async fn etcd_ports(Keyspace { handle }: &Keyspace) -> Vec<(String, Result<Option<EtcdPort>>)> {
    let addresses = handle.group.topology().partition(handle.name_partition()).endpoints;
    let ports = join_all(addresses.iter().map(|address| etcd_port(&handle.group, address))).await;
    addresses.into_iter().zip(ports).collect()
}

async fn etcd_port(group: &Group, address: &str) -> Result<Option<EtcdPort>> {
    let topology = group.topology();
    let request = granted(group, DescribeRequest { group: topology.full_name() });
    let mut client = GroupClient::new(channel_to_replica(address, &topology.trust)?);
    Ok(in_time(client.describe(request)).await?.etcd_port)
}

/// Starts a TLS handshake with the etcd port of the node at an address of [`etcd_ports`].
pub async fn etcd_handshake(
    Keyspace { handle }: &Keyspace,
    address: &str,
    requests: BoxStream<'static, HandshakeRequest>,
) -> Result<Streaming<HandshakeResponse>> {
    let mut client = EtcdProbeClient::new(channel_to_replica(address, &handle.group.topology().trust)?);
    in_time(client.handshake(granted(&handle.group, requests))).await
}

/// Asks the node at an address of [`etcd_ports`] for the CAs and the revocations of its etcd port.
pub async fn etcd_trust(
    Keyspace { handle }: &Keyspace,
    address: &str,
    request: TrustRequest,
) -> Result<TrustResponse> {
    let mut client = EtcdProbeClient::new(channel_to_replica(address, &handle.group.topology().trust)?);
    in_time(client.trust(granted(&handle.group, request))).await
}

/// The address and the accounts of each known node.
pub async fn top(group: &Group) -> Result<Vec<(String, Result<TopResponse>)>> {
    group.authorized(crate::clock::now() + group.request_timeout()).await?;
    let topology = group.topology();
    let known = BTreeSet::from_iter(group.partition_ids().flat_map(|id| topology.partition(id).endpoints));
    let is_single = known.len() == 1;
    let first = top_of(group, known, is_single).await;
    let named = |responses: &[(String, Result<TopResponse>)]| -> BTreeSet<_> {
        responses.iter().flat_map(|(_, response)| response).flat_map(|it| it.nodes.clone()).collect()
    };
    // A single address can be a Service. Its node names the leaders, and they name their followers.
    let asked = named(&first);
    if !is_single || asked.len() < 2 {
        return Ok(first);
    }
    let mut all = top_of(group, asked.clone(), false).await;
    let members = named(&all);
    // Any other address is the Service of a partition, whose node would count twice.
    all.retain(|(address, response)| response.is_err() || members.contains(address));
    all.extend(top_of(group, &members - &asked, false).await);
    Ok(if all.iter().any(|(_, response)| response.is_ok()) { all } else { first })
}

async fn top_of(
    group: &Group,
    addresses: BTreeSet<String>,
    finds_leaders: bool,
) -> Vec<(String, Result<TopResponse>)> {
    let ask = async |address: &String| {
        let request = TopRequest { group: group.name().to_owned(), finds_leaders, ..TopRequest::default() };
        in_time(LoadClient::new(group.channel(address)?).top(granted(group, request))).await
    };
    let responses = join_all(addresses.iter().map(ask)).await;
    addresses.into_iter().zip(responses).collect()
}

fn granted<T>(group: &Group, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(grant) = group.grants().signed() {
        request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(&grant));
    }
    request
}

async fn in_time<T>(call: impl Future<Output = std::result::Result<Response<T>, Status>>) -> Result<T> {
    match timeout(DESCRIBE_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Error::from_status(&status)),
        Err(_) => Err(Error::new(ErrorCode::Timeout, "no response")),
    }
}

/// Withdraws a candidate without the check for a loss, for a gateway whose protocol reports none.
///
/// # Errors
/// See [`Error`](crate::Error).
pub async fn leave_election(candidacy: crate::election::Candidacy) -> crate::Result<()> {
    candidacy.leave().await
}
