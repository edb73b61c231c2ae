//! Groups on plain machines. No controller runs there: a command observes the nodes, runs the planner of the operator until
//! the group matches its file, and ends.
//!
//! ```text
//!   GroupFile ──► synod node
//!       │             ▲ admin service
//!       └──► Machines: survey ──► plan ──► carry out ──► survey …
//! ```
//!
//! Invariants:
//! - A node never bootstraps a partition or changes its members by itself. So no start, with or without data, forms a group.
//! - Only [`Machines::init`] bootstraps, and only while every node responds and none has data of an earlier group.
//! - No command removes a node that its caller has not named. So an outdated file cannot shrink a group.
//! - After an interruption, the same command continues. Only a restore keeps state for this, next to the file.
//!
//! Out of scope: how nodes are started, and how files reach them.

mod address;
mod backup;
mod certificates;
mod changes;
mod describe;
mod file;
mod files;
mod init;
mod installation;
mod recover;
mod restore;
mod revocations;
mod settings;
mod steps;
mod survey;
mod zones;

pub use address::Address;
pub use certificates::{Issuing, is_only_for_clients};
pub use file::GroupFile;
pub use files::read_text;
pub use steps::Pace;
pub use survey::{Machines, read_tls_dir};
pub use synod_controller::channel::NodeTls;
pub use synod_controller::decide::verification::is_due_by_report;

fn invalid(message: impl Into<String>) -> synod_types::Error {
    synod_types::Error::new(synod_types::ErrorCode::Invalid, message)
}

fn conflict(message: impl Into<String>) -> synod_types::Error {
    synod_types::Error::new(synod_types::ErrorCode::Conflict, message)
}
