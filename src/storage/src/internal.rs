//! Items for the other crates of Synod. They can change in any release.

pub use crate::snapshot::preload::{DamagedFiles, Preloaded, preload_newest};
pub use crate::snapshot::reader::verify_content;
pub use crate::snapshot::receiver::open_foreign;
pub use crate::snapshot::store::newest_despite_files;
pub use crate::state::file_table::Replaced;
pub use crate::state::file_table::repair::FileUsage;
pub use crate::state::pairs::pairs_without_contents;
pub use crate::state::piece::{Piece, PieceId};
pub use crate::state::sizes::Size;
pub use crate::wal::backlog::Backlog;
pub use crate::wal::files::SpareFiller;
pub use crate::wal::journal::{Invitation, Journal, JournalSizes, needs_replay};
pub use crate::wal::space::{LogSpace, small_segment_bytes};
