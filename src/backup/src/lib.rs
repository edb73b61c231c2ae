//! Continuous backups of partitions in an object store, and restores to a point in time.
//!
//! Every replica queues the entries that it applies. The leader uploads them as *segments*, and from time to time the whole state
//! as a *base*. A *timeline* is a base and all entries after it. Its *head* says how far it reaches. If entries were lost before
//! their upload, or a recovery has dropped some, a new timeline begins: so a restore never mixes two histories.
//!
//! ```text
//!   ID/PARTITION/heads/TIMELINE
//!   ID/PARTITION/bases/TIMELINE-INDEX-INDEX-TIME-TERM
//!   ID/PARTITION/log/TIMELINE-AFTER-LAST-TIME-TERM
//!   ID/PARTITION/packs/TIME-DIGEST
//!   ID/owners/GROUP-PARTITIONS-PARTITION-BOOTSTRAP
//!   ID/verified/last
//! ```
//!
//! The objects and messages of a base are in *packs*, which it shares with other bases. A missing or damaged segment is a *hole*,
//! and divides its timeline into *runs*, each of which begins with a base.
//!
//! Invariants:
//! - Only the group that owns an ID writes or deletes there.
//! - Writes never wait for the backup, and its memory is bounded.
//! - Objects contain only committed entries. Two leaders can upload at once: they need no lock, and their segments can overlap.
//! - The time of an object was confirmed by a quorum: the timeline has all writes that were acknowledged before it.
//! - A restore compares the hash of the state after each entry. It fails rather than ends early.
//! - Every format that was ever written stays readable.
//! - Keys and credentials appear in no message.
//!
//! All functions block.

mod bucket;
mod format;
mod location;
mod owner;
mod portable;
mod read;
mod store;
mod write;

#[cfg(test)]
mod tests;

pub use location::{Credentials, Location, Settings};
pub use portable::Export;
pub use read::catalog::common_windows;
#[doc(hidden)]
pub use read::check_new_group;
pub use read::{OnProgress, Progress, Repository, Summary, Verified, VerifiedPartition};
pub use synod_proto::admin::v1::{BackupWindow, RestoreCut, RestorePlan};
pub use write::{Checkpoint, Status, Uploader};

/// A time in milliseconds since 1970, in the format of RFC 3339.
pub fn format_time(time_ms: u64) -> String {
    let time = i64::try_from(time_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{time_ms} ms after 1970"), |time| time.to_string())
}

fn now_ms() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default()
}

fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
