//! Client for the admin service of a Synod node: status of its replicas, and membership changes.
//!
//! Calls apply to the replicas on that node. Membership changes must be sent to the leader; other replicas reject them
//! with `NOT_LEADER`.
//!
//! Most programs do not need this module: the operator and `synod dev` manage the members of a group.

use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use synod_proto::GRANT_METADATA;
use synod_proto::admin::v1 as wire;
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_types::{FeatureLevel, LogIndex, MemberId, PartitionId};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;

use crate::connection::pool;
use crate::connection::resolver::Grant;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

pub use synod_proto::admin::v1::{
    BootstrapRequest, MemberStatus, Phase, Replica, Role, StatusResponse as NodeStatus,
};
pub use synod_proto::types::v1::{Limits, Member, MemberRole};

/// Client for the admin service of one node.
#[derive(Clone, Debug)]
pub struct Admin {
    client: AdminClient<Channel>,
}

/// Identifies a replica on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaName<'a> {
    /// The group, as `namespace/name`.
    pub group: &'a str,
    /// The partition.
    pub partition: PartitionId,
}

/// The result of [`Admin::prepare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prepared {
    /// The member ID of the replica.
    pub member: MemberId,
    /// Whether the replica already has data, because it was bootstrapped or has joined.
    pub holds_data: bool,
}

impl Admin {
    /// A node whose port for administrators is at `host:port`, in plain text. Connects on first use, on the Tokio
    /// runtime of the caller.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the address is malformed.
    pub fn new(address: &str) -> Result<Self> {
        Self::with_trust(&Trust::plain_text(), address)
    }

    /// Like [`Admin::new`], but over TLS if `trust` specifies it. The node then requires a client certificate with the
    /// URI `synod://<namespace>/<group>/admin`: see [`Trust::with_certificate`] and
    /// [`Controller::admin_trust`](crate::controller::Controller::admin_trust).
    ///
    /// # Errors
    /// As [`Admin::new`].
    pub fn with_trust(trust: &Trust, address: &str) -> Result<Self> {
        Ok(Self { client: AdminClient::new(pool::channel_to_replica(address, trust)?) })
    }

    /// Returns the status of all replicas on the node.
    ///
    /// # Errors
    /// The error of the node, or a retryable error if it cannot be reached.
    pub async fn status(&self) -> Result<NodeStatus> {
        let status = self.client.clone().status(wire::StatusRequest {}).await.map_err(failed)?;
        Ok(status.into_inner())
    }

    /// Assigns a member ID to an uninitialized replica, which then waits to be bootstrapped or to join. Idempotent.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn prepare(&self, replica: ReplicaName<'_>) -> Result<Prepared> {
        let ReplicaName { group, partition } = replica;
        let request = wire::PrepareRequest { group: group.to_owned(), partition: partition.get() };
        let prepared = self.client.clone().prepare(request).await.map_err(failed)?.into_inner();
        Ok(Prepared { member: MemberId(prepared.member_id), holds_data: prepared.holds_data })
    }

    /// Bootstraps a partition on one of its initial members.
    ///
    /// Send the same request to each initial member, once in the life of the partition. Never do this while a member
    /// that has data can be reached.
    ///
    /// # Errors
    /// As [`Admin::status`]. [`ErrorCode::AlreadyExists`](synod_types::ErrorCode::AlreadyExists) if the replica already
    /// has data.
    pub async fn bootstrap(&self, request: BootstrapRequest) -> Result<()> {
        self.client.clone().bootstrap(request).await.map_err(failed)?;
        Ok(())
    }

    /// Adds a prepared replica as a learner. It receives the log but does not vote.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn add_learner(&self, replica: ReplicaName<'_>, member: Member) -> Result<()> {
        let ReplicaName { group, partition } = replica;
        let (group, partition) = (group.to_owned(), partition.get());
        let request = wire::AddLearnerRequest { group, partition, member: Some(member) };
        self.client.clone().add_learner(request).await.map_err(failed)?;
        Ok(())
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// As [`Admin::status`]. [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) if the learner has not caught up
    /// yet.
    pub async fn promote(&self, replica: ReplicaName<'_>, member: MemberId) -> Result<()> {
        let ReplicaName { group, partition } = replica;
        let (group, partition) = (group.to_owned(), partition.get());
        let request = wire::PromoteRequest { group, partition, member_id: member.get() };
        self.client.clone().promote(request).await.map_err(failed)?;
        Ok(())
    }

    /// Removes a member.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn remove(&self, replica: ReplicaName<'_>, member: MemberId) -> Result<()> {
        let ReplicaName { group, partition } = replica;
        let (group, partition) = (group.to_owned(), partition.get());
        let request = wire::RemoveRequest { group, partition, member_id: member.get() };
        self.client.clone().remove(request).await.map_err(failed)?;
        Ok(())
    }

    /// Transfers leadership to a voter, by default to the one with the most complete log. Returns the new leader.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn transfer_leadership(
        &self,
        replica: ReplicaName<'_>,
        to: Option<MemberId>,
    ) -> Result<MemberId> {
        let ReplicaName { group, partition } = replica;
        let (group, partition) = (group.to_owned(), partition.get());
        let member_id = to.map_or(0, MemberId::get);
        let request = wire::TransferLeadershipRequest { group, partition, member_id };
        let done = self.client.clone().transfer_leadership(request).await.map_err(failed)?.into_inner();
        Ok(MemberId(done.member_id))
    }

    /// Raises the feature level of a partition. All members must support the new level: see
    /// [`Replica::supported_feature_level`].
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn raise_feature_level(&self, replica: ReplicaName<'_>, level: FeatureLevel) -> Result<()> {
        let ReplicaName { group, partition } = replica;
        let (group, partition, level) = (group.to_owned(), partition.get(), level.get());
        let request = wire::RaiseFeatureLevelRequest { group, partition, level };
        self.client.clone().raise_feature_level(request).await.map_err(failed)?;
        Ok(())
    }

    /// Changes the limits of a partition. They apply to all later writes.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn set_limits(&self, replica: ReplicaName<'_>, limits: Limits) -> Result<()> {
        let ReplicaName { group, partition } = replica;
        let (group, partition) = (group.to_owned(), partition.get());
        let request = wire::SetLimitsRequest { group, partition, limits: Some(limits) };
        self.client.clone().set_limits(request).await.map_err(failed)?;
        Ok(())
    }

    /// Saves a snapshot of the current state. Returns its log index after the snapshot is durable.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn snapshot(&self, replica: ReplicaName<'_>) -> Result<LogIndex> {
        let ReplicaName { group, partition } = replica;
        let request = wire::SnapshotRequest { group: group.to_owned(), partition: partition.get() };
        let done = self.client.clone().snapshot(request).await.map_err(failed)?.into_inner();
        Ok(LogIndex(done.log_index))
    }

    /// Begins an epoch in a partition that has started from copied or older volumes, so that its fencing tokens, versions and
    /// revisions rise. `epoch` is a random number, with which a repetition has no effect. Send it to the leader.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn begin_epoch(&self, replica: ReplicaName<'_>, epoch: u64) -> Result<()> {
        let ReplicaName { group, partition } = replica;
        let request = wire::BeginEpochRequest { group: group.to_owned(), partition: partition.get(), epoch };
        self.client.clone().begin_epoch(request).await.map(drop).map_err(failed)
    }

    /// Removes the messages, objects and past versions of which no member has an intact copy, and returns their names. With
    /// `dry_run`, only returns the names. Send it to the leader.
    ///
    /// # Errors
    /// As [`Admin::status`]. [`ErrorCode::Unavailable`](synod_types::ErrorCode::Unavailable) while a member does not
    /// respond, because it might have a copy.
    pub async fn discard_lost(
        &self,
        replica: ReplicaName<'_>,
        dry_run: bool,
    ) -> Result<wire::DiscardLostResponse> {
        let ReplicaName { group, partition } = replica;
        let request =
            wire::DiscardLostRequest { group: group.to_owned(), partition: partition.get(), dry_run };
        Ok(self.client.clone().discard_lost(request).await.map_err(failed)?.into_inner())
    }

    /// Uploads a new base of a partition to its backup. Returns when the base is stored.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn create_backup(&self, replica: ReplicaName<'_>) -> Result<wire::CreateBackupResponse> {
        self.upload_base(replica, false).await
    }

    /// As [`Admin::create_backup`], but begins a new backup if the directory of the earlier one is missing.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn start_backup_over(&self, replica: ReplicaName<'_>) -> Result<wire::CreateBackupResponse> {
        self.upload_base(replica, true).await
    }

    async fn upload_base(
        &self,
        replica: ReplicaName<'_>,
        starts_over: bool,
    ) -> Result<wire::CreateBackupResponse> {
        let ReplicaName { group, partition } = replica;
        let request =
            wire::CreateBackupRequest { group: group.to_owned(), partition: partition.get(), starts_over };
        Ok(self.client.clone().create_backup(request).await.map_err(failed)?.into_inner())
    }

    /// Returns the objects of a backup of a partition, in parts: a base, then all changes until the stream is dropped.
    /// If the group requires grants, `grant` must allow reading all applications.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn export_backup(
        &self,
        replica: ReplicaName<'_>,
        grant: Option<&Grant>,
    ) -> Result<BoxStream<'static, Result<wire::ExportBackupResponse>>> {
        let ReplicaName { group, partition } = replica;
        let request = wire::ExportBackupRequest { group: group.to_owned(), partition: partition.get() };
        let mut request = tonic::Request::new(request);
        if let Some(grant) = grant {
            request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(&grant.signed));
        }
        let parts = self.client.clone().export_backup(request).await.map_err(failed)?.into_inner();
        Ok(Box::pin(parts.map_err(failed)))
    }
}

fn failed(status: tonic::Status) -> Error {
    Error::from_status(&status)
}
