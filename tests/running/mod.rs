//! Runs real processes: the `synod` binary, and groups on this host.

mod binary;
mod console;
mod dev;
mod environment;
mod feature_level;
mod host;
mod ports;
mod protocol;

pub use binary::{binary, example};
pub use console::get_from_console;
pub use dev::{Dev, Group, Node, Output, Ports, State, eventually, is_running};
pub use environment::command;
pub use feature_level::raise_feature_level;
pub use host::Host;
pub use protocol::{Register, protocol, protocol_kind};
