//! What other tasks send to a replica.

use synod_proto::log::v1::proposal;
use synod_proto::session::v1::Request;
use synod_protocol::Message;
use synod_replica::{ClientId, FitnessReport, Input, Replica, Status};
use synod_types::{Error, EtcdPermission, MemberId, Monotonic};
use tokio::sync::oneshot;

use crate::host::backup::BackupMail;
use crate::memory::outbox::Outbox;
use crate::net::peers::Address;
use crate::telemetry::accounts::{Callers, Origin};
use crate::telemetry::audit::Source;
use crate::telemetry::trace_id::TraceId;

/// An item in the queue of a replica's task.
pub(crate) enum Mail {
    /// Input for the core.
    Input(Input),
    /// A message from another member.
    Message(Message, Sender),
    /// A new client, the outbox for its replies, who it is, for the accounts and the audit log, and its etcd permission.
    Connect(ClientId, Outbox, Origin, Option<Source>, EtcdPermission),
    /// Requests of a client, their size in bytes, and the time of their arrival.
    Requests(ClientId, Vec<Request>, usize, Monotonic),
    /// The trace IDs of the last requests of a client.
    TraceIds(ClientId, Vec<(synod_replica::Tag, TraceId)>),
    /// The callers for which another node forwards its next requests.
    Callers(ClientId, Callers),
    /// A client has disconnected.
    Disconnect(ClientId),
    /// The node at this address seems to be down.
    PeerLost(Address),
    /// A request for the current status.
    Status(oneshot::Sender<Status>),
    /// A request that concerns the backup.
    Backup(BackupMail),
    /// A request from an operator.
    Admin(synod_replica::Admin, oneshot::Sender<Result<u64, Error>>),
    /// A request from an operator that is a proposal for the log.
    Propose(proposal::Body, oneshot::Sender<Result<u64, Error>>),
    /// A request from an operator to discard the next lost pieces.
    DiscardLost(oneshot::Sender<Result<u64, Error>>),
    /// A request from an operator to swap a voter with a learner.
    Swap(synod_protocol::Swap, oneshot::Sender<Result<u64, Error>>),
    /// An offer of the leadership to a member. The answer is [`ErrorCode::Conflict`] if clients would notice the transfer.
    HandOver(MemberId, oneshot::Sender<Result<u64, Error>>),
    /// A short read of the core. Only an input can change it.
    Inspect(Box<dyn FnOnce(&Replica) + Send>),
}

/// The facts about the sender that a node adds to each message of its replicas.
pub(crate) struct Sender {
    /// The address for replies.
    pub(crate) address: Option<Address>,
    pub(crate) fitness: FitnessReport,
}
