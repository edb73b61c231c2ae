//! Storage of a replica: the write-ahead log, snapshots, the identity file and the ordered state store.
//!
//! - [`disk`]: file access behind a trait, with a real and a simulated implementation.
//! - [`wal`]: the write-ahead log. It stores entries and hard state, and makes them durable with one sync.
//! - [`snapshot`]: the state at one index, in a file.
//! - [`identity`]: the member ID and lifecycle stage of the replica.
//! - [`state`]: the keyspace that commands read and write, behind a trait.
//! - [`formats`]: the layout of all persisted bytes.
//!
//! This crate has no threads, clocks or randomness of its own. The node calls it from its threads, and the simulator
//! from its single thread.
//!
//! What must not go here: the meaning of the data. To this crate, log entries, snapshot headers and values are opaque
//! bytes.

pub mod disk;
mod fields;
pub mod formats;
pub mod identity;
pub mod snapshot;
pub mod state;
pub mod wal;

pub use snapshot::preload::{DamagedFiles, Preloaded, preload_newest};
pub use snapshot::reader::verify_content;
pub use snapshot::receiver::open_foreign;
pub use snapshot::store::newest_despite_files;
pub use state::file_table::Replaced;
pub use state::file_table::repair::FileUsage;
pub use state::pairs::pairs_without_contents;
pub use state::piece::{Piece, PieceId};
pub use state::sizes::Size;
pub use wal::backlog::Backlog;
pub use wal::files::SpareFiller;
pub use wal::journal::{Invitation, Journal, JournalSizes, needs_replay};
pub use wal::space::{LogSpace, small_segment_bytes};
