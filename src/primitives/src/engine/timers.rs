//! Timers: deadlines in log time, stored in the table `Timers` in the order in which they fire.

use synod_storage::state::{Blob, Fault, KeyRange, StateRead, StateStore, Table};
use synod_types::{FeatureLevel, Index, LogTime, PastFeature, PrimitiveId};

use crate::records::keys::{self, Timer};

const FORMAT: u8 = 1;

/// A timer, as stored in the record that refers to it. The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StoredTimer {
    #[prost(uint64, tag = "1")]
    pub(crate) deadline_ms: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    /// What leader changes have added to the deadline of a [lease](crate::features::leases).
    #[prost(uint64, tag = "3")]
    pub(crate) postponed_ms: u64,
}

impl StoredTimer {
    pub(crate) const fn timer(self) -> Timer {
        Timer { deadline: LogTime(self.deadline_ms), index: Index(self.index) }
    }

    /// The start of the lease that this timer ends.
    pub(crate) const fn start(self, length_ms: u64) -> LogTime {
        LogTime(self.deadline_ms.saturating_sub(self.postponed_ms).saturating_sub(length_ms))
    }

    /// A later timer for the same lease. The lease keeps its start.
    pub(crate) fn postponed(self, later: Timer, level: FeatureLevel) -> Self {
        if level.replays_before(PastFeature::LeaseGrace) {
            return Self::from(later);
        }
        let postponed_ms = self.postponed_ms + later.deadline.get().saturating_sub(self.deadline_ms);
        Self { postponed_ms, ..Self::from(later) }
    }
}

impl From<Timer> for StoredTimer {
    fn from(timer: Timer) -> Self {
        Self { deadline_ms: timer.deadline.get(), index: timer.index.get(), postponed_ms: 0 }
    }
}

/// A timer that is due.
pub(crate) struct Due {
    pub(crate) timer: Timer,
    pub(crate) primitive: PrimitiveId,
    /// The subkey, by which the primitive type identifies the timer's purpose.
    pub(crate) subkey: Vec<u8>,
}

/// The deadline of the next timer, if there is one. When that time has come and no other traffic advances log time, the
/// leader proposes an empty entry.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn next_deadline(store: &dyn StateRead) -> Result<Option<LogTime>, Fault> {
    Ok(first(store)?.map(|(_, due)| due.timer.deadline))
}

pub(crate) fn set(
    store: &mut dyn StateStore,
    timer: Timer,
    primitive: PrimitiveId,
    subkey: &[u8],
) -> Result<(), Fault> {
    store.put(Table::Timers, &keys::timer(timer, primitive, subkey), &[FORMAT]).map(|_| ())
}

pub(crate) fn cancel(
    store: &mut dyn StateStore,
    timer: Timer,
    primitive: PrimitiveId,
    subkey: &[u8],
) -> Result<(), Fault> {
    store.delete(Table::Timers, &keys::timer(timer, primitive, subkey)).map(|_| ())
}

/// Removes and returns the first timer with a deadline of at most `now`, if there is one.
pub(crate) fn take_due(store: &mut dyn StateStore, now: LogTime) -> Result<Option<Due>, Fault> {
    let Some((key, due)) = first(store)?.filter(|(_, due)| due.timer.deadline <= now) else {
        return Ok(None);
    };
    store.delete(Table::Timers, &key)?;
    Ok(Some(due))
}

/// As [`take_due`], but among the timers whose primitive and subkey match.
pub(crate) fn take_first(
    store: &mut dyn StateStore,
    until: LogTime,
    matches: impl Fn(PrimitiveId, &[u8]) -> bool,
) -> Result<Option<Due>, Fault> {
    let all = store.keys(Table::Timers, KeyRange::all()).filter_map(|key| {
        keys::parse_timer(&key).map(|(timer, primitive, subkey)| Due {
            timer,
            primitive,
            subkey: subkey.to_vec(),
        })
    });
    let found =
        all.take_while(|due| due.timer.deadline <= until).find(|due| matches(due.primitive, &due.subkey));
    found.map(|due| cancel(store, due.timer, due.primitive, &due.subkey).map(|()| due)).transpose()
}

fn first(store: &dyn StateRead) -> Result<Option<(Blob, Due)>, Fault> {
    let Some((key, value)) = store.scan(Table::Timers, KeyRange::all()).next().transpose()? else {
        return Ok(None);
    };
    match (keys::parse_timer(&key), &*value) {
        (Some((timer, primitive, subkey)), [FORMAT]) => {
            let subkey = subkey.to_vec();
            Ok(Some((key, Due { timer, primitive, subkey })))
        }
        _ => Err(Fault::unreadable("timer")),
    }
}
