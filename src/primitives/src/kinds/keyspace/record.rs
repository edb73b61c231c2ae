//! The state of the keyspace as a whole, and of each lease. The tags are persisted: they and their meaning never change.

use synod_proto::etcd::mvccpb::KeyValue;
use synod_storage::state::Blob;
use synod_types::{LogTime, Reason};

use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::timers::StoredTimer;
use crate::features::leases;
use crate::records::keys::Record;

/// The subkey of the timer that continues a compaction.
pub(super) const COMPACTION: &[u8] = b"c";

/// The keyspace as a whole.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Header {
    #[prost(uint64, tag = "1")]
    pub(super) contents: u64,
    #[prost(int64, tag = "2")]
    pub(super) revision: i64,
    /// Earlier revisions cannot be read.
    #[prost(int64, tag = "3")]
    pub(super) compacted: i64,
    /// Continues to remove old versions.
    #[prost(message, optional, tag = "4")]
    pub(super) compaction: Option<StoredTimer>,
    /// How many versions of each key a compaction keeps; 0 means 1.
    #[prost(uint32, tag = "5")]
    pub(super) history: u32,
    /// Increases with each change of users, roles and permissions. 0 means 1.
    #[prost(uint64, tag = "6")]
    pub(super) auth_revision: u64,
    /// The index of the last change of users, roles and permissions.
    #[prost(uint64, tag = "7")]
    pub(super) users_index: u64,
    /// The index of the command that has enabled users, or 0 while they are disabled.
    #[prost(uint64, tag = "8")]
    pub(super) users_enabled: u64,
    /// The revision at the last step of the compaction, while one is in progress.
    #[prost(int64, tag = "9")]
    pub(super) last_step: i64,
    /// Revisions that were replaced longer ago are compacted; 0 means never.
    #[prost(uint64, tag = "10")]
    pub(super) max_age_ms: u64,
    /// Continues the compaction by age.
    #[prost(message, optional, tag = "11")]
    pub(super) aging: Option<StoredTimer>,
    /// The changes of the compacted revision before this number have lost their previous versions.
    #[prost(uint32, tag = "12")]
    pub(super) trimmed_changes: u32,
    /// The time at which an import or the end of a freeze has restarted all leases, or 0.
    #[prost(uint64, tag = "13")]
    pub(super) leases_restarted_ms: u64,
    /// How many keys a [long write](super::long_write) has changed so far. 0 if there is none.
    #[prost(uint32, tag = "14")]
    pub(super) unfinished_changes: u32,
    #[prost(bool, tag = "15")]
    pub(super) is_frozen: bool,
    /// The cluster ID of the etcd whose [move](super::moves) has filled the keyspace, or 0.
    #[prost(uint64, tag = "16")]
    pub(super) moved_from: u64,
    /// The revisions were skipped only by default, so an import replaces them. Has no effect once there are contents.
    #[prost(bool, tag = "17")]
    pub(super) is_provisional: bool,
}

/// A lease.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Lease {
    #[prost(uint64, tag = "1")]
    pub(super) ttl_ms: u64,
    #[prost(uint64, tag = "2")]
    pub(super) renewed_ms: u64,
    /// The lease has ended, but some of its keys still exist, because there are too many for one command.
    #[prost(bool, tag = "3")]
    pub(super) has_ended: bool,
    /// When to check whether the lease has ended.
    #[prost(message, optional, tag = "4")]
    pub(super) timer: Option<StoredTimer>,
}

impl Header {
    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        let header: Self =
            view.read(Record::Header, b"", "keyspace")?.map_or_else(|| Self::unused(view), Ok)?;
        Ok(Self { revision: header.revision.max(1), ..header })
    }

    pub(super) fn write(&self, context: &mut Context<'_>) -> Outcome<()> {
        Ok(context.write(Record::Header, b"", self)?)
    }

    pub(super) fn cancel_compaction(&self, context: &mut Context<'_>) -> Outcome<()> {
        let timer = self.compaction.map(StoredTimer::timer);
        Ok(timer.map_or(Ok(()), |timer| context.cancel_timer(timer, COMPACTION))?)
    }

    /// The past revision that a request reads, or `None` for the current one. During a long write, that is a past one, too.
    pub(super) fn past(&self, requested: i64) -> Outcome<Option<i64>> {
        if requested > self.revision {
            return Err(future(requested, self.revision));
        }
        if requested > 0 && requested < self.compacted {
            return Err(compacted(requested, self.compacted));
        }
        let past = Some(requested).filter(|requested| *requested > 0 && *requested < self.revision);
        Ok(past.or((self.unfinished_changes > 0).then_some(self.revision)))
    }
}

pub(super) fn future(requested: i64, current: i64) -> Failure {
    let message = format!("{requested}, but the current one is {current}");
    Failure::because(Reason::FutureRevision, message)
}

pub(super) fn compacted(requested: i64, oldest: i64) -> Failure {
    let message = format!("{requested}, but the oldest one is {oldest}");
    Failure::because(Reason::CompactedRevision, message)
}

impl Lease {
    /// When the lease ends unless it is renewed.
    pub(super) fn deadline(&self, header: &Header, view: &View<'_>) -> Outcome<LogTime> {
        if header.is_frozen {
            return Ok(view.environment.now.plus_ms(self.ttl_ms));
        }
        leases::end(view, LogTime(self.renewed_ms.max(header.leases_restarted_ms)), self.ttl_ms)
    }
}

/// Decodes a version of a key.
pub(super) fn key_value(key: Vec<u8>, stored: Blob) -> Outcome<KeyValue> {
    Ok(KeyValue { key: key.into(), ..decode(stored, "key")? })
}
