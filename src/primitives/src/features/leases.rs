//! When a lease ends: that of a lock or keyspace, a lock delay, the timeout of a message, a consumer or an upload.
//!
//! A holder counts the length from when it sent its request. Log time is no faster than that, except where it skips ahead to the
//! wall clocks, which can be wrong. So leases do not count such *gaps*, nor a time that is known to have had no leader. After a
//! leader change, every holder also has a grace in which it can renew.
//!
//! Before feature level 4, all time until the last leader change is a gap: leases restart.

use synod_storage::state::{Fault, StateRead, StateStore, Table};
use synod_types::{LogTime, PastFeature};

use crate::engine::apply::expect_no_rejection;
use crate::engine::context::{Environment, Outcome, View, decode, encode};
use crate::engine::timers::next_deadline;
use crate::records::keys::META_GAPS;

/// How long a lease lasts at least after a leader change, unless it is shorter. All replicas must use the same number.
const GRACE_MS: u64 = 5_000;

/// With more gaps, the oldest two become one, which only extends leases. All replicas must use the same number.
const GAPS_MAX: usize = 64;

/// The gaps, the oldest first. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Gaps {
    #[prost(message, repeated, tag = "1")]
    gaps: Vec<Gap>,
    /// Whether the next leader restarts all leases.
    #[prost(bool, tag = "2")]
    restarts: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Gap {
    #[prost(uint64, tag = "1")]
    from_ms: u64,
    #[prost(uint64, tag = "2")]
    to_ms: u64,
}

impl Gaps {
    fn until(time: LogTime) -> Self {
        Self { gaps: vec![Gap { from_ms: 0, to_ms: time.get() }], restarts: false }
    }

    fn read(store: &dyn StateRead, environment: &Environment<'_>) -> Outcome<Self> {
        let stored = store.get(Table::Meta, META_GAPS)?;
        stored.map_or_else(
            || Ok(Self::until(environment.leader_since)),
            |stored| decode(stored, "list of gaps"),
        )
    }

    fn write(&self, store: &mut dyn StateStore) -> Outcome<()> {
        store.put(Table::Meta, META_GAPS, &encode(self))?;
        Ok(())
    }

    fn add(&mut self, gap: Gap) {
        self.gaps.push(gap);
        if self.gaps.len() > GAPS_MAX {
            self.gaps.remove(0);
            if let Some(oldest) = self.gaps.first_mut() {
                oldest.from_ms = 0;
            }
        }
    }
}

/// When a lease ends that was granted or last renewed at `start`. A later call never returns an earlier time.
pub(crate) fn end(view: &View<'_>, start: LogTime, length_ms: u64) -> Outcome<LogTime> {
    let leader_since = view.environment.leader_since;
    if start >= leader_since || view.environment.replays_before(PastFeature::LeaseGrace) {
        return Ok(start.max(leader_since).plus_ms(length_ms));
    }
    let mut end = start.plus_ms(length_ms);
    for gap in Gaps::read(view.store, &view.environment)?.gaps {
        if gap.from_ms < end.get() {
            end = end.plus_ms(gap.to_ms.saturating_sub(gap.from_ms.max(start.get())));
        }
    }
    Ok(end.max(leader_since.plus_ms(length_ms.min(GRACE_MS))))
}

/// Records a leader change at `time`, before the timers of its entry fire. `before` is the environment after the previous entry.
/// `might_skip` is whether the wall clocks have had a part in `time`.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn leader_changed(
    store: &mut dyn StateStore,
    before: &Environment<'_>,
    time: LogTime,
    might_skip: bool,
) -> Result<(), Fault> {
    if before.replays_before(PastFeature::LeaseGrace) {
        return Ok(());
    }
    // An overdue timer shows that there was no leader. It fires at its deadline, and can start a lease there.
    let due = next_deadline(&*store)?.unwrap_or(time);
    let from = if might_skip || due.plus_ms(GRACE_MS) < time { before.now } else { due.max(before.now) };
    expect_no_rejection(Gaps::read(&*store, before).and_then(|mut gaps| {
        if gaps.restarts {
            gaps = Gaps::until(time);
        } else if from < time {
            gaps.add(Gap { from_ms: from.get(), to_ms: time.get() });
        }
        gaps.write(store)
    }))
}

/// Lets the next leader restart all leases, because acknowledged renewals might be lost.
pub(crate) fn restart(store: &mut dyn StateStore, environment: &Environment<'_>) -> Outcome<()> {
    if environment.replays_before(PastFeature::LeaseGrace) {
        return Ok(());
    }
    Gaps { restarts: true, ..Gaps::until(environment.now) }.write(store)
}

#[cfg(test)]
mod tests {
    use synod_proto::map::v1::PutRequest;
    use synod_proto::primitive::v1::command::Operation;
    use synod_types::{PrimitiveId, PrimitiveKind};

    use super::*;
    use crate::testing::Machine;

    /// The remaining time of a lease of one minute.
    fn left_ms(machine: &Machine, start: LogTime) -> u64 {
        let view = View::new(&machine.store, machine.environment(), PrimitiveId(0));
        end(&view, start, 60_000).unwrap().get() - machine.now.get()
    }

    #[test]
    fn many_gaps_take_bounded_space_and_shorten_no_lease() {
        let mut machine = Machine::new();
        let start = machine.now;
        for count in 1..3 * GAPS_MAX as u64 {
            machine.advance_ms(100);
            machine.skip_ms(1_000_000);
            assert_eq!(left_ms(&machine, start), 60_000 - 100 * count.min(GAPS_MAX as u64 - 1));
        }
        assert_eq!(Gaps::read(&machine.store, &machine.environment()).unwrap().gaps.len(), GAPS_MAX);
    }

    #[test]
    fn idle_time_counts_unless_an_overdue_timer_shows_an_outage() {
        for (ttl_ms, expected_ms) in [(None, 20_000), (Some(39_000), 21_000), (Some(30_000), 60_000)] {
            let mut machine = Machine::new();
            let (map, start) = (machine.create(PrimitiveKind::Map, "m"), machine.now);
            let put = PutRequest { key: "k".into(), ttl_ms, ..Default::default() };
            machine.apply::<()>(map, Operation::MapPut(put)).unwrap();
            machine.change_leader_after_ms(40_000);
            assert_eq!(left_ms(&machine, start), expected_ms, "{ttl_ms:?}");
        }
    }
}
