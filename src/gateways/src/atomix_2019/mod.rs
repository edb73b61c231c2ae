//! The protocol of Atomix clients of 2019, for one partition.
//!
//! ```text
//!   client ──► MapService, … ──► Call (session, turn) ──► the node's own services ──► leader
//!      ▲                                                          │
//!      └──────────── events without stream headers ◄── watch ─────┘
//! ```
//!
//! These clients find the partition of a key themselves, and have one connection for each. Nothing in a request names the
//! partition, so each one has a port of its own.
//!
//! Invariants:
//! - A session of a client is a session of the partition. So its commands are executed once, also if the leader changes,
//!   and any node can continue it.
//! - A client never repeats a command. So errors that a retry can solve are retried here, until the deadline.
//! - Commands start in the order of their sequence numbers, but a missing number delays the next one only briefly.
//!
//! These clients use neither encryption nor authentication: everyone who can reach the port has access to all data.

mod counter;
mod election;
mod events;
mod headers;
mod lock;
mod log;
mod map;
mod names;
mod service;
mod session;
mod set;
mod timeout;
mod turns;
mod value;

use std::sync::Arc;

use synod_node::{GatewayRoutes, Primitives};
use synod_proto::atomix_2019::counter::counter_service_server::CounterServiceServer;
use synod_proto::atomix_2019::election::leader_election_service_server::LeaderElectionServiceServer;
use synod_proto::atomix_2019::lock::lock_service_server::LockServiceServer;
use synod_proto::atomix_2019::log::log_service_server::LogServiceServer;
use synod_proto::atomix_2019::map::map_service_server::MapServiceServer;
use synod_proto::atomix_2019::set::set_service_server::SetServiceServer;
use synod_proto::atomix_2019::value::value_service_server::ValueServiceServer;
use tonic::service::RoutesBuilder;

use self::session::Gateway;

/// Maximum size of a request. Larger than a value, so that the client gets the error of the partition.
const FRAME_BYTES_MAX: usize = 8 << 20;

/// The routes that serve a partition.
pub fn routes(primitives: Primitives, partition: u32) -> GatewayRoutes {
    let gateway = Arc::new(Gateway::new(primitives, partition));
    let mut routes = RoutesBuilder::default();
    macro_rules! add {
        ($($Server:ident),+) => {
            $(routes.add_service($Server::from_arc(gateway.clone()).max_decoding_message_size(FRAME_BYTES_MAX));)+
        };
    }
    add!(MapServiceServer, SetServiceServer, CounterServiceServer, LockServiceServer);
    add!(LeaderElectionServiceServer, ValueServiceServer, LogServiceServer);
    GatewayRoutes { authenticated: routes.routes().into_axum_router(), open: axum::Router::new() }
}
