//! Creation, deletion and listing of primitives, through the leaders of a group's partitions.
//!
//! All requests in this module are idempotent. They are retried until the result is certain or the timeout expires.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::try_join_all;
use prost::Message as _;
use prost::bytes::Bytes;
use synod_proto::controller::v1::{Group, Primitive};
use synod_proto::keyspace::v1::{CheckIdentityRequest, CheckIdentityResponse};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{
    Command, Create, CreateResponse, Delete, DeleteResponse, Describe, DescribeResponse, Description,
    Options, Query as PrimitiveQuery, Usage,
};
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Consistency, Hello, Propose, Query, Request, reply, request};
use synod_proto::types::v1 as wire;
use synod_types::{
    DEFAULT_APPLICATION, Error, ErrorCode, EtcdPermission, PartitionId, PrimitiveId, PrimitiveKind, Slot,
    SlotTable,
};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::catalog::{GroupKey, Groups};
use super::directory::Directory;
use crate::channel::{ClientCertificate, NodeTls, endpoint};

/// Maximum time for a request, including retries.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Identifies a primitive within a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrimitiveKey {
    /// The application.
    pub application: String,
    /// The primitive type.
    pub kind: PrimitiveKind,
    /// The name that clients use.
    pub name: String,
}

impl From<&synod_api::v1alpha1::Primitive> for PrimitiveKey {
    fn from(primitive: &synod_api::v1alpha1::Primitive) -> Self {
        Self {
            application: primitive.spec.application.clone(),
            kind: primitive.spec.kind.into(),
            name: primitive.primitive_name().to_owned(),
        }
    }
}

impl PrimitiveKey {
    fn id(&self) -> u64 {
        PrimitiveId::of(&self.application, self.kind, &self.name).get()
    }
}

/// Creates a primitive on every partition that stores a part of it. If it exists already, only its options can change.
/// Returns the partitions. If the call fails or is canceled, the primitive might exist on some of them. Call it again to
/// complete the creation.
///
/// # Errors
/// - [`ErrorCode::NotFound`] if the group does not exist.
/// - [`ErrorCode::Forbidden`] if a primitive of another type has this name, or etcd's Auth protects it and `etcd` does not allow a change.
/// - [`ErrorCode::Invalid`] if the name or an option is invalid.
/// - The error of a partition that is not available.
pub async fn create_primitive<D: Directory>(
    directory: &D,
    group: &GroupKey,
    primitive: &PrimitiveKey,
    options: Option<Options>,
    etcd: EtcdPermission,
) -> Result<Vec<u32>, Error> {
    let group_client = GroupClient { etcd, ..GroupClient::new(directory, group).await? };
    let create = Write::Create(Create {
        application: primitive.application.clone(),
        kind: primitive.kind.number(),
        name: primitive.name.clone(),
        options,
    });
    let (name_owner, others) = group_client.partitions_of(primitive)?;
    let create_on = |partition| group_client.write::<CreateResponse>(partition, primitive, create.clone());
    create_on(name_owner).await?;
    try_join_all(others.iter().map(|partition| create_on(*partition))).await?;
    let mut partitions: Vec<_> = others.into_iter().chain([name_owner]).map(PartitionId::get).collect();
    partitions.sort_unstable();
    Ok(partitions)
}

/// Deletes a primitive and all its data. If the call fails or is canceled, the primitive might be deleted from some
/// partitions. Call it again to complete the deletion.
///
/// # Errors
/// - [`ErrorCode::NotFound`] if the group or the primitive does not exist.
/// - [`ErrorCode::Forbidden`] if etcd's Auth protects it, and `etcd` does not allow its deletion.
/// - The error of a partition that is not available.
pub async fn delete_primitive<D: Directory>(
    directory: &D,
    group: &GroupKey,
    primitive: &PrimitiveKey,
    etcd: EtcdPermission,
) -> Result<(), Error> {
    let group_client = GroupClient { etcd, ..GroupClient::new(directory, group).await? };
    let (name_owner, others) = group_client.partitions_of(primitive)?;
    let (found, _) = group_client.describe(&primitive.application, usize::MAX, false).await?;
    if !found.iter().any(|(_, description)| is(description, primitive)) {
        let message = format!(
            "{} \"{}\" not found in application \"{}\"",
            primitive.kind, primitive.name, primitive.application
        );
        return Err(Error::new(ErrorCode::NotFound, message));
    }
    let delete_on =
        |partition| group_client.write::<DeleteResponse>(partition, primitive, Write::Delete(Delete {}));
    try_join_all(others.iter().map(|partition| delete_on(*partition))).await?;
    delete_on(name_owner).await.map(drop)
}

/// Whether etcd's Auth protects a keyspace of the application `default`.
///
/// # Errors
/// - [`ErrorCode::NotFound`] if the group does not exist.
/// - The error of a partition that is not available.
pub async fn is_etcd_auth_enabled<D: Directory>(
    directory: &D,
    group: &GroupKey,
    keyspace: &str,
) -> Result<bool, Error> {
    let group_client = GroupClient::new(directory, group).await?;
    let query = PrimitiveQuery {
        primitive: PrimitiveId::of(DEFAULT_APPLICATION, PrimitiveKind::Keyspace, keyspace).get(),
        operation: Some(Read::KeyspaceCheckIdentity(CheckIdentityRequest::default())),
        ..Default::default()
    };
    let query = query.encode_to_vec().into();
    let body = Query { consistency: Consistency::Linearizable as i32, seen_index: 0, query };
    let partition = group_client.slots.partition_of(keyspace.as_bytes());
    let response: CheckIdentityResponse =
        decoded(group_client.call(partition, request::Body::Query(body)).await?)?;
    Ok(response.enabled)
}

/// Lists the primitives of an application, or of all applications if `application` is empty. Sorted by application
/// and name.
pub(super) async fn list_primitives<D: Directory>(
    directory: &D,
    group: &GroupKey,
    application: &str,
) -> Result<Vec<Primitive>, Error> {
    let group_client = GroupClient::new(directory, group).await?;
    let mut found: Vec<Primitive> = Vec::new();
    let (mut descriptions, _) = group_client.describe(application, usize::MAX, true).await?;
    // The sort is stable, so the parts of a primitive stay in the order of their partitions.
    descriptions
        .sort_by(|(_, a), (_, b)| (&a.application, &a.name, a.kind).cmp(&(&b.application, &b.name, b.kind)));
    for (partition, description) in descriptions {
        let Some(kind) = PrimitiveKind::from_number(description.kind) else { continue };
        let next = Primitive {
            namespace: group.0.clone(),
            group: group.1.clone(),
            application: description.application,
            kind: kind.as_str().to_owned(),
            name: description.name,
            partitions: vec![partition.get()],
            options: description.options,
            usage: description.usage,
        };
        let is_same = |last: &&mut Primitive| {
            (&last.application, &last.kind, &last.name) == (&next.application, &next.kind, &next.name)
        };
        match found.last_mut().filter(is_same) {
            Some(last) => {
                last.partitions.push(partition.get());
                last.usage = Usage::sum(last.usage, next.usage);
            }
            None => found.push(next),
        }
    }
    Ok(found)
}

/// Lists about `max` primitives of an application, or of all applications if `application` is empty, in no order. Also
/// returns whether these are all. A primitive on several partitions is listed once for each part, with its usage.
///
/// # Errors
/// - [`ErrorCode::NotFound`] if the group does not exist.
/// - The error of a partition that is not available.
pub async fn first_parts<D: Directory>(
    directory: &D,
    group: &GroupKey,
    application: &str,
    max: usize,
) -> Result<(Vec<Description>, bool), Error> {
    let (found, is_complete) =
        GroupClient::new(directory, group).await?.describe(application, max, true).await?;
    Ok((found.into_iter().map(|(_, part)| part).collect(), is_complete))
}

fn is(description: &Description, primitive: &PrimitiveKey) -> bool {
    description.primitive == primitive.id()
}

/// Sends requests to the partitions of one group.
struct GroupClient {
    groups: watch::Receiver<Groups>,
    key: GroupKey,
    slots: SlotTable,
    /// With it, the replicas accept every request. `None` without TLS.
    certificate: Option<ClientCertificate>,
    /// The permission of the user for which the controller acts. It limits what the certificate allows.
    etcd: EtcdPermission,
}

impl GroupClient {
    async fn new<D: Directory>(directory: &D, key: &GroupKey) -> Result<Self, Error> {
        let groups = directory.groups();
        let group = group(&groups, key)?;
        let certificate = if group.ca_pem.is_empty() {
            None
        } else {
            Some(directory.operator_certificate(&key.0, &key.1).await?)
        };
        let partitions = u32::try_from(group.partitions.len()).unwrap_or(u32::MAX);
        let moved = group
            .moved_slots
            .iter()
            .filter_map(|moved| Some((Slot(u16::try_from(moved.slot).ok()?), PartitionId(moved.partition))));
        let slots = SlotTable::with_moves(partitions, group.slots, moved)?;
        Ok(Self { groups, key: key.clone(), slots, certificate, etcd: EtcdPermission::Missing })
    }

    /// The partition that owns the name, and the other partitions that store a part of the primitive.
    fn partitions_of(&self, primitive: &PrimitiveKey) -> Result<(PartitionId, Vec<PartitionId>), Error> {
        let name_owner = self.slots.partition_of(primitive.name.as_bytes());
        let all = (0..self.slots.partitions()).map(PartitionId);
        let others = all.filter(|partition| primitive.kind.is_keyed() && *partition != name_owner);
        Ok((name_owner, others.collect()))
    }

    async fn write<T: prost::Message + Default>(
        &self,
        partition: PartitionId,
        primitive: &PrimitiveKey,
        operation: Write,
    ) -> Result<T, Error> {
        let command = Command { primitive: primitive.id(), operation: Some(operation), ..Default::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
        decoded(self.call(partition, request::Body::Propose(propose)).await?)
    }

    /// Lists the primitives on each partition, and returns whether these are all. A partition reads no further page when it
    /// has its share of `max`.
    async fn describe(
        &self,
        application: &str,
        max: usize,
        with_usage: bool,
    ) -> Result<(Vec<(PartitionId, Description)>, bool), Error> {
        let share = max / self.slots.partitions().max(1) as usize;
        let on_each = (0..self.slots.partitions()).map(PartitionId).map(|partition| async move {
            let mut primitives = Vec::new();
            let mut page = 0;
            loop {
                let describe =
                    Describe { application: application.to_owned(), name: String::new(), page, with_usage };
                let operation = Some(Read::Describe(describe));
                let query = PrimitiveQuery { operation, ..Default::default() }.encode_to_vec().into();
                let body = Query { consistency: Consistency::Linearizable as i32, seen_index: 0, query };
                let response: DescribeResponse =
                    decoded(self.call(partition, request::Body::Query(body)).await?)?;
                primitives.extend(response.primitives.into_iter().map(|found| (partition, found)));
                let is_complete = response.next_page <= page;
                if is_complete || primitives.len() >= share {
                    return Ok::<_, Error>((primitives, is_complete));
                }
                page = response.next_page;
            }
        });
        let found = try_join_all(on_each).await?;
        let is_complete = found.iter().all(|(_, is_complete)| *is_complete);
        Ok((found.into_iter().flat_map(|(primitives, _)| primitives).collect(), is_complete))
    }

    /// Sends a request to the leader of a partition. Retries and follows leader changes until there is a result or
    /// the timeout expires.
    async fn call(&self, partition: PartitionId, body: request::Body) -> Result<Bytes, Error> {
        let deadline = Instant::now() + TIMEOUT;
        let mut hint = None;
        loop {
            let error = match hint.take().map_or_else(|| self.leader_of(partition), Ok) {
                Ok(address) => {
                    let tls = self.tls()?;
                    let response = ask(&address, tls.as_ref(), &self.key, partition, self.etcd, body.clone());
                    match timeout_at(deadline, response).await {
                        Ok(Ok(response)) => return Ok(response),
                        Ok(Err(error)) => {
                            hint = error.leader.map(|leader| leader.client_address);
                            hint = hint.filter(|address| !address.is_empty());
                            Error::from(wire::Error { leader: None, ..error })
                        }
                        Err(_) => Error::ambiguous(ErrorCode::Timeout, "the request timed out"),
                    }
                }
                Err(error) => error,
            };
            if !error.is_retryable() || Instant::now() + RETRY_DELAY >= deadline {
                return Err(error.context(format!("partition {partition} of {}/{}", self.key.0, self.key.1)));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// How to verify replicas, or `None` without TLS.
    fn tls(&self) -> Result<Option<NodeTls>, Error> {
        let ca_pem = group(&self.groups, &self.key)?.ca_pem.clone();
        let is_encrypted = !ca_pem.is_empty();
        let client = self.certificate.clone();
        Ok(is_encrypted.then_some(NodeTls { ca_pem, server_name: None, client }))
    }

    fn leader_of(&self, partition: PartitionId) -> Result<String, Error> {
        let group = group(&self.groups, &self.key)?;
        let of_partition = group.partitions.iter().find(|candidate| candidate.id == partition.get());
        let leader = of_partition.and_then(|found| {
            found.members.iter().find(|member| member.id == found.leader && member.id != 0)
        });
        leader.map(|member| member.endpoint.clone()).ok_or_else(|| {
            let why = if group.message.is_empty() { "try again" } else { &group.message };
            Error::new(ErrorCode::Unavailable, format!("no leader: {why}"))
        })
    }
}

fn group(groups: &watch::Receiver<Groups>, key: &GroupKey) -> Result<std::sync::Arc<Group>, Error> {
    groups.borrow().get(key).cloned().ok_or_else(|| {
        Error::new(ErrorCode::NotFound, format!("group \"{}\" not found in namespace \"{}\"", key.1, key.0))
    })
}

fn decoded<T: prost::Message + Default>(response: Bytes) -> Result<T, Error> {
    T::decode(response)
        .map_err(|error| Error::new(ErrorCode::Internal, format!("cannot decode the response: {error}")))
}

/// Sends one request to a node and returns its response.
async fn ask(
    address: &str,
    tls: Option<&NodeTls>,
    group: &GroupKey,
    partition: PartitionId,
    etcd: EtcdPermission,
    body: request::Body,
) -> Result<Bytes, wire::Error> {
    let unavailable = |why: &dyn std::fmt::Display| {
        wire::Error::from(Error::ambiguous(ErrorCode::Unavailable, format!("cannot reach {address}: {why}")))
    };
    let endpoint = endpoint(address, tls).map_err(|error| unavailable(&error))?;
    let hello = Hello {
        group: format!("{}/{}", group.0, group.1),
        partition: partition.get(),
        client: "controller".to_owned(),
    };
    let frame = ClientFrame {
        hello: Some(hello),
        requests: vec![Request { tag: 1, body: Some(body) }],
        ..Default::default()
    };
    // The request stream must end when this call ends. Otherwise the connection would stay open.
    let (_until_done, done) = oneshot::channel::<()>();
    let no_more = futures::stream::once(done).filter_map(|_| futures::future::ready(None));
    let frames = futures::stream::once(async { frame }).chain(no_more);
    let mut client = SessionClient::new(endpoint.connect_lazy());
    let mut request = synod_proto::session_stream(frames);
    synod_proto::limit_etcd_permission(request.metadata_mut(), etcd);
    let responses = client.stream(request).await.map_err(|status| {
        // Only errors of the connection have a source.
        std::error::Error::source(&status)
            .map_or_else(|| wire::Error::from_status(&status), |error| unavailable(&error))
    })?;
    let mut responses = responses.into_inner();
    while let Some(frame) = responses.next().await {
        let mut frame = frame.map_err(|status| wire::Error::from_status(&status))?;
        match frame.replies.pop().map(|reply| reply.body) {
            None => {}
            Some(Some(reply::Body::Result(result))) => return Ok(result),
            Some(Some(reply::Body::Error(error))) => return Err(error),
            Some(_) => return Err(unavailable(&"unexpected type of response")),
        }
    }
    Err(unavailable(&"the stream ended without a response"))
}
