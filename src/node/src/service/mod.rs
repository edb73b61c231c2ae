//! The gRPC services of a node.

mod abandoned_transactions;
pub(crate) mod access;
mod admin;
mod calls;
mod changes;
pub(crate) mod chunks;
pub(crate) mod etcd_probe;
mod forward;
mod gateway;
pub(crate) mod group_client;
mod health;
mod leader_poll;
pub(crate) mod load;
mod patience;
mod peer;
mod relay;
pub(crate) mod scans;
mod session;
mod unfit;
pub(crate) mod waiting_calls;
mod waits;

use synod_proto::types::v1 as wire;
use synod_types::Error;
use tonic::Status;

pub(crate) use abandoned_transactions::finisher;
pub use admin::running_replica;
pub(crate) use admin::{AdminService, ask, reject_on_client_port, run_command};
pub use calls::{AppliedIndex, UnaryService};
pub(crate) use calls::{SERVICE_NAMES, add_services, serve_batch};
pub use changes::{WholeRevisions, read_whole_revisions};
pub(crate) use forward::{Destination, Forwarder};
pub use gateway::{
    GatewayRoutes, Primitive, Primitives, ReplicaProgress, ReplicaView, Watch, call_timeout,
    client_common_name, is_encrypted,
};
pub(crate) use health::health;
pub(crate) use peer::PeerService;
pub(crate) use session::SessionService;

/// Converts an error into a gRPC status.
pub(crate) fn status(error: Error) -> Status {
    wire::Error::from(error).into()
}
