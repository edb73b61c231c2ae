//! The gRPC services of a node.

mod admin;
mod finish;
mod forward;
mod gateway;
mod group_client;
mod health;
mod peer;
mod session;
mod unary;

use synod_proto::types::v1 as wire;
use synod_types::Error;
use tonic::Status;

pub use admin::running_replica;
pub(crate) use admin::{AdminService, run_command};
pub(crate) use finish::finisher;
#[cfg(test)]
pub(crate) use forward::Destination;
pub(crate) use forward::Forwarder;
pub use gateway::{
    GatewayRoutes, Primitive, Primitives, ReplicaProgress, ReplicaView, Watch, client_common_name,
    is_encrypted,
};
pub(crate) use health::health;
pub(crate) use peer::PeerService;
pub(crate) use session::SessionService;
pub(crate) use unary::add_services;
pub use unary::{AppliedIndex, UnaryService};

/// Converts an error into a gRPC status.
pub(crate) fn status(error: Error) -> Status {
    wire::Error::from(error).into()
}
