//! The Synod server process: hosts replicas with real threads, disks, network connections, gRPC services and metrics.
//!
//! ```text
//!   tokio (one thread)
//!     clients ── session streams, unary calls ──┐          ┌── peer streams ── other nodes
//!                                               ▼          ▼
//!                                           services     peers
//!                                               │ inbox    ▲ messages
//!     one task per replica                      ▼          │
//!                                             driver ── Replica (pure)
//!   one thread per replica's log                │ writes   ▲ completions
//!                                               ▼          │
//!                                             writer ── write-ahead log
//! ```
//!
//! Invariants:
//! - One task owns one replica's core, and its queues are bounded. The task runs on the network thread: an uncontended
//!   write passes from the socket through the core to the other members without waking a thread, which would cost more
//!   than the work itself. A slow step delays the whole node, so no step can block.
//! - [Another runtime](Hosting::connections) can serve clients and gateways. They reach a replica only through its
//!   queue, so they must not rely on sharing its thread.
//! - A third runtime can run the replicas, if there are many.
//! - The network never waits for the disk, and the disk never waits for the network.
//! - Every request and every peer message names its partition. A node can host any number of replicas.
//! - A failed replica does not affect the other replicas.
//! - With certificates, every connection is encrypted, nodes accept messages only from members of the same partition,
//!   and administrators need a certificate for their group. Clients need a grant, unless access is open.
//!
//! Decisions about data do not belong here. They belong in the replica, where the simulator covers them.

mod clock;
mod config;
mod disk;
mod drain;
mod host;
mod memory;
mod net;
mod node;
mod reserve;
mod service;
mod telemetry;

pub use clock::SystemClock;
pub use config::{Config, Hosting, ListenError};
pub use disk::log::{LogWriter, Write};
pub use disk::replica_dir::{
    CatchUp, Opened, OwnValues, ReplicaDir, ReplicaDirError, accept_snapshot, restart, set_space_short,
};
pub use host::notice::{describe_etcd_port, set_gateway_notice};
pub use memory::buffers::Buffers;
pub use memory::responses::Unread;
pub use net::accept::{connections, grpc_server};
pub use net::gateway_server::Finite;
pub use node::dispatch::Shortcut;
pub use node::gateways::{GatewayPort, LateBind, PortTls};
pub use node::{Node, StartError};
pub use service::access::ClientAccess;
pub use service::chunks::Chunks;
pub use service::{
    AppliedIndex, GatewayRoutes, Primitive, Primitives, ReplicaProgress, ReplicaView, UnaryService, Watch,
    WholeRevisions, call_timeout, client_common_name, is_encrypted, read_whole_revisions, running_replica,
};
pub use synod_grants::{TlsError, check_tls_dir};
pub use synod_storage::state::FileThresholds;
pub use telemetry::audit::AuditLevel;
pub use telemetry::audit::calls::note_etcd_user;
pub use telemetry::http::http_paths;
pub use telemetry::log_output::{LogLine, LogOutput};
pub use telemetry::measurements::{Measurements, PeerTraffic};
pub use telemetry::metrics::sample_metrics;

#[cfg(test)]
mod tests;
