//! Runs real processes: the `synod` binary, and groups on this host.

mod binary;
mod dev;
mod environment;
mod host;
mod protocol;

pub use binary::{binary, example, rust_driver};
pub use dev::{Dev, Group, Node, Output, Paused, Ports, State, is_running};
pub use environment::command;
pub use host::Host;
pub use protocol::{Register, protocol, protocol_kind};
