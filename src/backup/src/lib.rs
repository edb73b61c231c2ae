//! Continuous backups of partitions in an object store, and restores to a point in time.
//!
//! Every replica queues the entries that it applies. The leader uploads them as *segments*, and from time to time the whole state
//! as a *base*. A *timeline* is a base and all entries after it. Its *head* says how far it reaches. If entries were lost before
//! their upload, or a recovery has dropped some, a new timeline begins: so a restore never mixes two histories.
//!
//! ```text
//!   ID/PARTITION/heads/TIMELINE
//!   ID/PARTITION/heads/TIMELINE-discarded-TIME
//!   ID/PARTITION/bases/TIMELINE-INDEX-INDEX-TIME-TERM
//!   ID/PARTITION/log/TIMELINE-AFTER-LAST-TIME-TERM
//!   ID/PARTITION/packs/TIME-DIGEST
//!   ID/owners/GROUP-PARTITIONS-PARTITION-BOOTSTRAP
//!   ID/verified/last
//!   ID/ancestry/follows-TIME-ID, ID/ancestry/complete, ID/ancestry/discarded-TIME
//! ```
//!
//! The objects and messages of a base are in *packs*, which it shares with other bases. A missing or damaged segment is a *hole*,
//! and divides its timeline into *runs*, each of which begins with a base.
//!
//! Each timeline names its parent, and each backup names those of earlier groups with its name. If a parent is written after its
//! child has begun, the history has *forked* into *branches*.
//!
//! Invariants:
//! - Only the group that owns an ID writes or deletes there, or a copy of that group.
//! - No branch hides or deletes another, and a restore never chooses between them.
//! - Writes never wait for the backup, and its memory is bounded.
//! - Objects contain only committed entries. Two leaders can upload at once: they need no lock, and their segments can overlap.
//! - The time of an object was confirmed by a quorum: the timeline has all writes that were acknowledged before it.
//! - A restore compares the hash of the state after each entry. It fails rather than ends early.
//! - A base reuses a pack only after it has read it, and compared it with the state.
//! - Every format that was ever written stays readable.
//! - Keys and credentials appear in no message.
//!
//! The modules are layers, and each uses only earlier ones: `time`, `location`, `format`, `store`, `read`, `write`, `portable`.
//!
//! All functions block.

mod format;
mod location;
mod portable;
mod read;
mod store;
mod time;
mod write;

#[cfg(test)]
mod tests;

pub use location::{Credentials, Location, Settings};
pub use portable::Export;
pub use read::branches::without_branch;
pub use read::catalog::common_windows;
pub use read::needs::{Needs, needs, record_failure};
pub use read::progress::{OnProgress, Progress};
pub use read::undo::{Part, Selection, Share, backup_ids, extract};
pub use read::{
    Listed, Repository, Summary, Verified, VerifiedPartition, check_new_group, discard, list, plan_if_exists,
    source_warning, verify,
};
pub use synod_primitives::{can_undo, token_record};
pub use synod_proto::admin::v1::{BackupWindow, RestoreCut, RestorePlan};
pub use time::format_time;
pub use write::checkpoint::Checkpoint;
pub use write::shared::Status;
pub use write::{Uploader, follow_volume, status_at};
