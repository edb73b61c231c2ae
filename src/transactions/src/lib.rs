//! Transactions over several partitions of a map, and moves between two partitions, as seen by those who send the commands: the Rust client for itself, and a
//! node for callers of its unary services.
//!
//! The module `map::transaction` of the crate `synod-primitives` explains the protocol.
//!
//! What must not go here: I/O and clocks. The caller implements [`Partitions`].

mod commit;
pub mod fences;
mod finish;
pub mod lock_order;
mod locks;
mod read;
mod transfer;

pub use commit::commit;
pub use finish::finish;
pub use locks::{
    ignore_undecided, ignore_undecided_in_scan, locks_of_command, locks_of_query, locks_of_scan, settle,
    unblock,
};
pub use read::get;
pub use transfer::{Side, Sides, transfer};

use std::future::Future;

use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::Error;

/// The partitions of one map.
pub trait Partitions: Sync {
    /// Executes a command at most once. Waits for keys that other transactions have locked, with [`unblock`]. `is_guarded`
    /// tells whether to send the fencing token of the caller.
    fn write<R: Message + Default>(
        &self,
        partition: u32,
        command: Write,
        is_guarded: bool,
    ) -> impl Future<Output = Result<R, Error>> + Send;

    /// Executes a linearizable query. Returns `None` if the item does not exist.
    fn read<R: Message + Default>(
        &self,
        partition: u32,
        query: Read,
    ) -> impl Future<Output = Result<Option<R>, Error>> + Send;

    /// Executes a command in the background, without a result. It can be lost.
    fn write_later(&self, partition: u32, command: Write);

    /// Waits before another attempt, longer after each. Returns false if the caller has no time left.
    fn pause(&self, attempt: u32) -> impl Future<Output = bool> + Send;
}
