//! Items for the other crates of Synod. They can change in any release.

pub use crate::config::Hosting;
pub use crate::disk::replica_dir::{CatchUp, accept_snapshot, restart, set_space_short};
pub use crate::host::notice::{describe_etcd_port, set_gateway_notice};
pub use crate::net::gateway_server::Finite;
pub use crate::node::dispatch::Shortcut;
pub use crate::node::gateways::{GatewayPort, LateBind, PortTls};
pub use crate::service::chunks::Chunks;
pub use crate::service::{WholeRevisions, read_whole_revisions};
pub use crate::telemetry::audit::calls::note_etcd_user;
pub use crate::telemetry::log_output::{LogLine, LogOutput};
