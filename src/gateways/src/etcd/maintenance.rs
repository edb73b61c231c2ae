//! The service `Maintenance`: the status of this node's replica.

use futures::stream::BoxStream;
use prost::Message as _;
use synod_node::Primitive;
use synod_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcd::etcdserverpb::maintenance_server::Maintenance;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::keyspace::v1::check_identity_request::Requirement;
use synod_proto::primitive::v1::query::Operation;
use synod_proto::types::v1::MemberRole;
use synod_types::{Index, Reason};
use tonic::{Code, Request, Response, Status};

use super::VERSION;
use super::caller::{Caller, Gateway};
use super::errors::{etcd, status, unsupported};
use super::life::State;

/// Whether the partition has the alarm `NOSPACE`: a large write no longer fits.
pub(super) async fn is_full(keyspace: &Primitive) -> Result<bool, Status> {
    Ok(keyspace.free_state_bytes().await.map_err(status)? < (1 << 20))
}

impl Caller {
    /// The current and the compacted revision of the replica on this node.
    async fn changes(&self) -> Result<keyspace::ChangesResponse, Status> {
        let changes = keyspace::ChangesRequest { after_revision: i64::MAX, ..Default::default() };
        self.read_here(Operation::KeyspaceChanges(changes), Index(0)).await.map_err(status)
    }

    /// Hashes all keys as of a revision, on this node.
    async fn hash(&self, revision: i64) -> Result<u32, Status> {
        let everything = bytes::Bytes::from_static(b"\0");
        let mut range =
            RangeRequest { key: everything.clone(), range_end: everything, revision, ..Default::default() };
        let mut hash = 0;
        loop {
            let request = keyspace::RangeRequest { range: Some(range.clone()), ..Default::default() };
            let caller = self.renewed();
            let page: keyspace::RangeResponse =
                caller.read_here(Operation::KeyspaceRange(request), Index(0)).await.map_err(status)?;
            for found in &page.kvs {
                hash = crc32c::crc32c_append(hash, &found.encode_to_vec());
            }
            if page.next_key.is_empty() {
                return Ok(hash);
            }
            range.key = page.next_key;
        }
    }
}

#[synod_proto::service]
impl Maintenance for Gateway {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        // Works without a leader, so that the problem can be found.
        let caller = self.caller_without_leader(&request)?;
        let header = caller.header(caller.require(Requirement::User).await?);
        let replica = caller.keyspace.replica().map_err(status)?;
        let progress = caller.keyspace.progress().await.map_err(status)?;
        let bytes = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        let mut errors = Vec::new();
        if replica.leader.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        errors.extend(caller.keyspace.check_commits().await.err().map(|error| error.message().to_owned()));
        if is_full(&caller.keyspace).await? {
            errors.push(format!("memberID:{} alarm:NOSPACE", replica.member));
        }
        if self.state().await == State::Frozen {
            errors.push(status(Reason::KeyspaceFrozen.error("")).message().to_owned());
        }
        Ok(Response::new(StatusResponse {
            header,
            version: VERSION.to_owned(),
            db_size: bytes(progress.state_bytes).max(1),
            leader: replica.leader.unwrap_or(0),
            raft_index: progress.last_index,
            raft_term: replica.term,
            raft_applied_index: progress.applied_index,
            errors,
            db_size_in_use: bytes(progress.state_bytes).max(1),
            is_learner: replica.is_learner,
            storage_version: VERSION.to_owned(),
            db_size_quota: bytes(progress.state_bytes_max),
            downgrade_info: Some(DowngradeInfo::default()),
        }))
    }

    /// A full partition is the only alarm. It ends by itself.
    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let caller = self.caller(&request)?;
        let only_reads = request.get_ref().action == i32::from(AlarmAction::Get);
        let requirement = if only_reads { Requirement::User } else { Requirement::Root };
        let header = caller.header(caller.require(requirement).await?);
        if request.get_ref().action == i32::from(AlarmAction::Activate) {
            return Err(unsupported("only a full partition raises an alarm"));
        }
        // In etcd, this request goes through the log. `etcdctl endpoint health` relies on that: its only other call is a read.
        caller.keyspace.check_commits().await.map_err(status)?;
        let member_id = caller.keyspace.replica().map_err(status)?.member;
        let full = AlarmMember { member_id, alarm: AlarmType::Nospace.into() };
        let alarms = if is_full(&caller.keyspace).await? { vec![full] } else { Vec::new() };
        Ok(Response::new(AlarmResponse { header, alarms }))
    }

    /// There is nothing to defragment.
    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let caller = self.caller(&request)?;
        let revision = caller.require(Requirement::Root).await?;
        Ok(Response::new(DefragmentResponse { header: caller.header(revision) }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let HashKvResponse { header, hash, .. } =
            self.hash_kv(request.map(|_| HashKvRequest::default())).await?.into_inner();
        Ok(Response::new(HashResponse { header, hash }))
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        let caller = self.caller(&request)?;
        caller.require(Requirement::Root).await?;
        let state = caller.changes().await?;
        let requested = request.into_inner().revision;
        let hash_revision = if requested > 0 { requested } else { state.revision };
        let hash = caller.hash(hash_revision).await?;
        let (header, compact_revision) = (caller.header(state.revision), state.compacted_revision);
        Ok(Response::new(HashKvResponse { header, hash, compact_revision, hash_revision }))
    }

    type SnapshotStream = BoxStream<'static, Result<SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        self.snapshots.save(self.caller(&request)?, self.primitives.clone()).await.map(Response::new)
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let (caller, target) = (self.caller(&request)?, request.get_ref().target_id);
        caller.keyspace.check_administers().map_err(status)?;
        let revision = caller.require(Requirement::Root).await?;
        let replica = caller.keyspace.replica().map_err(status)?;
        if replica.leader != Some(replica.member) {
            return Err(etcd(Code::FailedPrecondition, "not leader"));
        }
        let members = caller.keyspace.members().map_err(status)?;
        if !members.iter().any(|member| member.id == target && member.role() != MemberRole::Learner) {
            return Err(etcd(Code::FailedPrecondition, "bad leader transferee"));
        }
        caller.keyspace.transfer_leadership(target).await.map_err(status)?;
        Ok(Response::new(MoveLeaderResponse { header: caller.header(revision) }))
    }

    async fn downgrade(&self, _: Request<DowngradeRequest>) -> Result<Response<DowngradeResponse>, Status> {
        Err(unsupported("the version of etcd does not change"))
    }
}
