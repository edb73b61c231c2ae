//! An etcd client that keeps its addresses, and uses the next one after a failure.

use std::time::Duration;

use futures::StreamExt as _;
use prost::Message;
use synod_harness::{DEADLINE, eventually};
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::mvccpb::KeyValue;
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

const BACKOFF: Duration = Duration::from_millis(20);

/// A request that has one response.
pub(super) trait Call: Message + Clone + 'static {
    type Response: Message + Default + 'static;
    const PATH: &'static str;
}

macro_rules! calls {
    ($($path:literal: $request:ty => $response:ty,)*) => {$(
        impl Call for $request {
            type Response = $response;
            const PATH: &'static str = concat!("/etcdserverpb.", $path);
        }
    )*};
}

calls! {
    "Auth/AuthEnable": AuthEnableRequest => AuthEnableResponse,
    "Auth/Authenticate": AuthenticateRequest => AuthenticateResponse,
    "Auth/RoleAdd": AuthRoleAddRequest => AuthRoleAddResponse,
    "Auth/UserAdd": AuthUserAddRequest => AuthUserAddResponse,
    "Auth/UserChangePassword": AuthUserChangePasswordRequest => AuthUserChangePasswordResponse,
    "Auth/UserDelete": AuthUserDeleteRequest => AuthUserDeleteResponse,
    "Auth/UserGrantRole": AuthUserGrantRoleRequest => AuthUserGrantRoleResponse,
    "Auth/UserList": AuthUserListRequest => AuthUserListResponse,
    "Cluster/MemberAdd": MemberAddRequest => MemberAddResponse,
    "Cluster/MemberList": MemberListRequest => MemberListResponse,
    "Cluster/MemberRemove": MemberRemoveRequest => MemberRemoveResponse,
    "KV/Compact": CompactionRequest => CompactionResponse,
    "KV/DeleteRange": DeleteRangeRequest => DeleteRangeResponse,
    "KV/Put": PutRequest => PutResponse,
    "KV/Range": RangeRequest => RangeResponse,
    "KV/Txn": TxnRequest => TxnResponse,
    "Lease/LeaseGrant": LeaseGrantRequest => LeaseGrantResponse,
    "Lease/LeaseKeepAlive": LeaseKeepAliveRequest => LeaseKeepAliveResponse,
    "Lease/LeaseLeases": LeaseLeasesRequest => LeaseLeasesResponse,
    "Lease/LeaseRevoke": LeaseRevokeRequest => LeaseRevokeResponse,
    "Lease/LeaseTimeToLive": LeaseTimeToLiveRequest => LeaseTimeToLiveResponse,
    "Maintenance/Alarm": AlarmRequest => AlarmResponse,
    "Maintenance/Status": StatusRequest => StatusResponse,
}

pub(super) fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() }
}

pub(super) fn user(name: &str, password: &str) -> AuthUserAddRequest {
    AuthUserAddRequest {
        name: name.into(),
        password: password.into(),
        options: Some(Default::default()),
        ..Default::default()
    }
}

/// Reads the keys that start with `directory/`.
pub(super) fn below(directory: &str) -> RangeRequest {
    let (key, range_end) = (format!("{directory}/").into(), format!("{directory}0").into());
    RangeRequest { key, range_end, ..Default::default() }
}

#[derive(Clone)]
pub(super) struct Client {
    /// The first one is in use.
    channels: Vec<Channel>,
    timeout: Duration,
}

impl Client {
    pub(super) fn new(channels: Vec<Channel>) -> Self {
        Self { channels, timeout: DEADLINE }
    }

    /// A client that starts with the address of this machine, and soon gives up a request that a dead leader has lost.
    pub(super) fn impatient(&self, machine: usize) -> Self {
        let mut channels = self.channels.clone();
        channels.rotate_left(machine % self.channels.len());
        Self { channels, timeout: Duration::from_secs(2) }
    }

    /// Sends a request once.
    pub(super) async fn attempt<M: Call>(&mut self, message: M) -> Result<M::Response, Status> {
        let result = timeout(self.timeout, send(self.channels[0].clone(), message)).await;
        let result = result.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        if result.is_err() {
            self.fail_over().await;
        }
        result
    }

    /// Repeats a request until it succeeds.
    pub(super) async fn call<M: Call>(&mut self, message: M) -> M::Response {
        eventually(M::PATH, async || self.attempt(message.clone()).await).await
    }

    /// Repeats a request until it fails with this code. It must never succeed.
    pub(super) async fn assert_rejects<M: Call>(&mut self, message: M, code: Code) {
        let rejected = async || match self.attempt(message.clone()).await {
            Ok(_) => panic!("{} has succeeded", M::PATH),
            Err(status) => (status.code() == code).then_some(()).ok_or(status),
        };
        eventually(M::PATH, rejected).await;
    }

    /// The header of a linearizable read.
    pub(super) async fn header(&mut self) -> ResponseHeader {
        self.call(below("nothing")).await.header.unwrap()
    }

    pub(super) async fn enable_users(&mut self, password_of_root: &str) {
        self.call(user("root", password_of_root)).await;
        self.call(AuthRoleAddRequest { name: "root".into() }).await;
        self.call(AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() }).await;
        self.call(AuthEnableRequest {}).await;
    }

    pub(super) async fn alarms(&mut self) -> Vec<AlarmMember> {
        self.call(AlarmRequest::default()).await.alarms
    }

    /// As `etcdctl alarm disarm`.
    pub(super) async fn disarm(&mut self) {
        for AlarmMember { member_id, alarm } in self.alarms().await {
            let action = alarm_request::AlarmAction::Deactivate.into();
            self.call(AlarmRequest { action, member_id, alarm }).await;
        }
    }

    pub(super) fn watch_after(&self, revision: i64) -> Watch {
        Watch { client: self.clone(), revision, responses: None }
    }

    async fn fail_over(&mut self) {
        self.channels.rotate_left(1);
        sleep(BACKOFF).await;
    }
}

async fn send<M: Call>(channel: Channel, message: M) -> Result<M::Response, Status> {
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = ProstCodec::<M, M::Response>::default();
    Ok(grpc.unary(Request::new(message), M::PATH.parse().unwrap(), codec).await?.into_inner())
}

/// A watch of all keys. It panics if a revision is missing or repeated, or if the server cancels it.
pub(super) struct Watch {
    client: Client,
    /// The last revision that it has returned.
    pub(super) revision: i64,
    responses: Option<Streaming<WatchResponse>>,
}

impl Watch {
    /// The changes in the next response. A deletion has version 0.
    pub(super) async fn changes(&mut self) -> Vec<KeyValue> {
        let response = self.response().await;
        assert!(!response.canceled, "after revision {}: {response:?}", self.revision);
        let changes = Vec::from_iter(response.events.into_iter().map(|event| event.kv.unwrap()));
        for of_revision in changes.chunk_by(|first, second| first.mod_revision == second.mod_revision) {
            self.revision += 1;
            assert_eq!(of_revision[0].mod_revision, self.revision, "a revision is missing or repeated");
        }
        changes
    }

    async fn response(&mut self) -> WatchResponse {
        loop {
            if let Some(responses) = &mut self.responses
                && let Ok(Some(response)) = responses.message().await
            {
                return response;
            }
            self.client.fail_over().await;
            let (key, range_end, start_revision) = ("\0".into(), "\0".into(), self.revision + 1);
            let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
            let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
            let requests = futures::stream::iter([request]).chain(futures::stream::pending());
            let mut client =
                WatchClient::new(self.client.channels[0].clone()).max_decoding_message_size(64 << 20);
            self.responses = client.watch(requests).await.ok().map(tonic::Response::into_inner);
        }
    }
}
