//! Single calls to one member of etcd.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use synod_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcd::etcdserverpb::auth_client::AuthClient;
use synod_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use synod_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::{self as pb, AlarmType, RangeRequest, RangeResponse};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The first response and the rest.
pub(super) type Watch = (pb::WatchResponse, Streaming<pb::WatchResponse>);

/// As a key, the first one. As the end of a range, no end.
pub(super) const fn zero() -> Bytes {
    Bytes::from_static(&[0])
}

/// The cheapest read. 0 is the current revision.
pub(super) fn probe(revision: i64) -> RangeRequest {
    RangeRequest { key: zero(), count_only: true, revision, ..Default::default() }
}

#[derive(Clone)]
pub(super) struct Link {
    pub(super) channel: Channel,
    pub(super) token: Option<AsciiMetadataValue>,
    /// Another server can take over an address at any time. 0: accept any cluster.
    pub(super) cluster_id: u64,
}

impl Link {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    fn check(&self, header: Option<&pb::ResponseHeader>) -> Result<(), Status> {
        if self.cluster_id == 0 || header.is_some_and(|header| header.cluster_id == self.cluster_id) {
            return Ok(());
        }
        Err(Status::unavailable("another cluster answers at this address"))
    }

    /// Returns a token, unless users are disabled.
    pub(super) async fn authenticate(
        self,
        name: String,
        password: String,
    ) -> Result<Option<AsciiMetadataValue>, Status> {
        match AuthClient::new(self.channel).authenticate(pb::AuthenticateRequest { name, password }).await {
            Ok(response) => Ok(response.into_inner().token.parse().ok()),
            Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
            Err(status) => Err(status),
        }
    }

    pub(super) async fn status(self) -> Result<pb::StatusResponse, Status> {
        let request = self.request(pb::StatusRequest {});
        Ok(MaintenanceClient::new(self.channel).status(request).await?.into_inner())
    }

    pub(super) async fn members(self) -> Result<Vec<pb::Member>, Status> {
        self.clone().revision().await?;
        let request = self.request(pb::MemberListRequest::default());
        Ok(ClusterClient::new(self.channel).member_list(request).await?.into_inner().members)
    }

    /// As [`Link::status`], only from a member of the cluster.
    pub(super) async fn own_status(self) -> Result<pb::StatusResponse, Status> {
        let status = self.clone().status().await?;
        self.check(status.header.as_ref()).map(|()| status)
    }

    /// The ID of the member, and the members that it knows, also without a leader.
    pub(super) async fn local_members(self) -> Result<(u64, Vec<pb::Member>), Status> {
        let request = self.request(pb::MemberListRequest::default());
        let list = ClusterClient::new(self.channel.clone()).member_list(request).await?.into_inner();
        self.check(list.header.as_ref())?;
        Ok((list.header.unwrap_or_default().member_id, list.members))
    }

    pub(super) async fn remove_member(self, id: u64) -> Result<(), Status> {
        self.clone().revision().await?;
        let request = self.request(pb::MemberRemoveRequest { id });
        ClusterClient::new(self.channel).member_remove(request).await.map(drop)
    }

    /// Adds a voter to a cluster with one member. Fails if it has others.
    pub(super) async fn add_second_member(self, peer_url: &str) -> Result<(), Status> {
        let others = || Status::aborted("etcd has another member");
        if self.clone().members().await?.len() != 1 {
            return Err(others());
        }
        let request =
            self.request(pb::MemberAddRequest { peer_ur_ls: vec![peer_url.to_owned()], is_learner: false });
        let members = ClusterClient::new(self.channel).member_add(request).await?.into_inner().members;
        if members.len() == 2 { Ok(()) } else { Err(others()) }
    }

    /// The limit of a request, or `searched + 1` if it is greater. Sends a read, whose rejection names the limit.
    pub(super) async fn request_bytes_max(self, searched: u64) -> Result<u64, Status> {
        const TRANSPORT_EXTRA_BYTES: u64 = 512 << 10;
        let range_end = vec![0; (searched + TRANSPORT_EXTRA_BYTES) as usize].into();
        let Err(status) = self.range(RangeRequest { range_end, serializable: true, ..probe(0) }).await else {
            return Ok(searched + 1);
        };
        let max = status
            .message()
            .rsplit_once(" vs. ")
            .and_then(|(_, max)| max.trim_end_matches(')').parse::<u64>().ok());
        max.map(|max| max.saturating_sub(TRANSPORT_EXTRA_BYTES)).ok_or(status)
    }

    /// Whether a transaction can have this many operations. None of them is executed.
    pub(super) async fn accepts_operations(self, count: u64) -> Result<bool, Status> {
        let read = pb::RequestOp { request: Some(Operation::RequestRange(probe(0))) };
        let request =
            self.request(pb::TxnRequest { failure: vec![read; count as usize], ..Default::default() });
        match KvClient::new(self.channel).txn(request).await {
            Err(status) if status.message().contains("too many operations") => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// `None` if the revision was compacted.
    pub(super) async fn range(self, range: RangeRequest) -> Result<Option<RangeResponse>, Status> {
        let mut client = KvClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let response = match client.range(self.request(range)).await {
            Err(status) if status.message().contains("has been compacted") => return Ok(None),
            response => response?.into_inner(),
        };
        self.check(response.header.as_ref())?;
        Ok(Some(response))
    }

    /// The revision of the cluster. Afterward, the member has applied all that was acknowledged before.
    pub(super) async fn revision(self) -> Result<i64, Status> {
        self.revision_for(probe(0)).await
    }

    /// The revision of the member, also without a leader.
    pub(super) async fn local_revision(self) -> Result<i64, Status> {
        self.revision_for(RangeRequest { serializable: true, ..probe(0) }).await
    }

    async fn revision_for(self, range: RangeRequest) -> Result<i64, Status> {
        let header = self.range(range).await?.and_then(|response| response.header);
        Ok(header.ok_or_else(incomplete)?.revision)
    }

    pub(super) async fn alarms(self) -> Result<Vec<pb::AlarmMember>, Status> {
        self.alarm(pb::AlarmRequest::default()).await
    }

    /// etcd accepts any member ID in an alarm, so each freeze has an alarm of its own.
    pub(super) async fn set_frozen(self, member_id: u64, is_frozen: bool) -> Result<(), Status> {
        let action = if is_frozen { AlarmAction::Activate } else { AlarmAction::Deactivate };
        self.alarm(pb::AlarmRequest { action: action.into(), member_id, alarm: AlarmType::Corrupt.into() })
            .await?;
        Ok(())
    }

    async fn alarm(self, request: pb::AlarmRequest) -> Result<Vec<pb::AlarmMember>, Status> {
        self.clone().revision().await?;
        let request = self.request(request);
        Ok(MaintenanceClient::new(self.channel).alarm(request).await?.into_inner().alarms)
    }

    /// Tries a write that changes nothing: no lease has the ID 0. The list of alarms is no proof, because up to etcd 3.5, a
    /// change of the alarm NOSPACE ends the effect of CORRUPT.
    pub(super) async fn rejects_writes(self) -> Result<bool, Status> {
        let request = self.request(pb::LeaseRevokeRequest { id: 0 });
        match LeaseClient::new(self.channel).lease_revoke(request).await {
            Err(status) if status.code() == Code::DataLoss => Ok(true),
            Err(status) if status.code() != Code::NotFound => Err(status),
            _ => Ok(false),
        }
    }

    pub(super) async fn leases(self) -> Result<Vec<pb::LeaseStatus>, Status> {
        // A member lists what it has applied.
        self.clone().revision().await?;
        let request = self.request(pb::LeaseLeasesRequest {});
        let mut client = LeaseClient::new(self.channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        Ok(client.lease_leases(request).await?.into_inner().leases)
    }

    /// The ID with the granted TTL in milliseconds, which is 0 if the lease is gone.
    pub(super) async fn lease(self, id: i64) -> Result<(i64, u64), Status> {
        let request = self.request(pb::LeaseTimeToLiveRequest { id, keys: false });
        let lease = LeaseClient::new(self.channel).lease_time_to_live(request).await?.into_inner();
        Ok((id, u64::try_from(lease.granted_ttl).unwrap_or(0).saturating_mul(1_000)))
    }

    /// Whether users are enabled, and their revision. Since etcd 3.5.
    pub(super) async fn auth_status(self) -> Result<(bool, u64), Status> {
        let request = self.request(pb::AuthStatusRequest {});
        let status = AuthClient::new(self.channel).auth_status(request).await?.into_inner();
        Ok((status.enabled, status.auth_revision.max(1)))
    }

    /// Whether there is a user or a role. Needs the role `root`.
    pub(super) async fn has_accounts(self) -> Result<bool, Status> {
        self.clone().revision().await?;
        let mut client = AuthClient::new(self.channel.clone());
        let users = client.user_list(self.request(pb::AuthUserListRequest {})).await?.into_inner().users;
        let roles = client.role_list(self.request(pb::AuthRoleListRequest {})).await?.into_inner().roles;
        Ok(!users.is_empty() || !roles.is_empty())
    }

    /// The first part and the rest of a snapshot that has all acknowledged changes.
    pub(super) async fn snapshot(
        self,
    ) -> Result<(pb::SnapshotResponse, Streaming<pb::SnapshotResponse>), Status> {
        self.clone().revision().await?;
        let request = self.request(pb::SnapshotRequest {});
        let mut parts = MaintenanceClient::new(self.channel).snapshot(request).await?.into_inner();
        let first = parts.message().await?.ok_or_else(incomplete)?;
        Ok((first, parts))
    }

    /// Watches all keys. From revision 0, it has all changes after the revision of the first response.
    pub(super) async fn watch(self, start_revision: i64) -> Result<Watch, Status> {
        let create = pb::WatchCreateRequest {
            key: zero(),
            range_end: zero(),
            start_revision,
            fragment: true,
            ..Default::default()
        };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut request = self.request(stream::iter([create]).chain(stream::pending()));
        // Otherwise, a member that is cut off stays silent.
        request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
        let mut client = WatchClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let mut responses = client.watch(request).await?.into_inner();
        let first = responses.message().await?.ok_or_else(incomplete)?;
        self.check(first.header.as_ref())?;
        if first.canceled && first.compact_revision == 0 {
            return Err(Status::unknown(first.cancel_reason));
        }
        Ok((first, responses))
    }
}

fn incomplete() -> Status {
    Status::unavailable("the response is incomplete")
}
