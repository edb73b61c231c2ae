//! Wall time: the clocks of the members, and how the leader adapts log time to them.
//!
//! Log time measures durations, and an offset turns it into the wall time that users see. The leader changes both through
//! the log:
//!
//! | cause of a difference | log time | offset |
//! |---|---|---|
//! | no replica ran, or the process of the leader was paused | skips this time; leases do not count it | gets the rest |
//! | the wall clocks were set while the leader ran | continues, so nothing expires early | changes |
//! | a new leader is behind by less than the tolerance, from level 6 on | continues | changes, because the index follows it |
//! | the offset was never measured | continues: deadlines were set with the time that it has lost so far | is set |
//!
//! Every message carries the wall clock of its sender. The leader follows only a time that more than half of the known
//! clocks have reached, forward or back. So one wrong clock has no effect, unless it is the only one.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_types::{LogTime, MemberId, Monotonic};

use crate::machine::Members;

/// Differences up to this size are not corrected. Log time skips this much less than it seems to have lost, so that it never
/// runs ahead. All replicas must use the same number.
const TOLERANCE_MS: u64 = 1_000;

/// The offset is first measured when the clocks differ by at most this time.
const AGREEMENT_MS: u64 = 10_000;

/// A message that was delayed has an old reading. So for this time, only a reading that is further ahead replaces another one.
const READING_LIFETIME: Duration = Duration::from_secs(10);

/// The wall clocks of this replica and of the other members.
#[derive(Debug, Default)]
pub(crate) struct WallClocks {
    own: Option<Reading>,
    /// With the time of the [`ActiveClock`](super::expiry::ActiveClock) at which each reading arrived.
    others: BTreeMap<MemberId, (Reading, Duration)>,
}

/// What a wall clock showed at one time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) wall_ms: u64,
    pub(crate) at: Monotonic,
}

/// What the clocks agree on: more than half of them show at least `earliest_ms`, and more than half at most `latest_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WallTime {
    earliest_ms: u64,
    latest_ms: u64,
}

/// A new log time, and its difference from wall time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Correction {
    pub(crate) time: LogTime,
    pub(crate) offset_ms: i64,
}

/// Whether a new offset is from [`WallTime::catch_up`]. Log time has then skipped nothing.
pub(crate) fn is_small_correction(old_ms: Option<i64>, new_ms: i64) -> bool {
    old_ms.is_some_and(|old_ms| new_ms.abs_diff(old_ms) < TOLERANCE_MS)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Reading {
    fn shows_ms(self, now: Monotonic) -> u64 {
        self.wall_ms.saturating_add(millis(now.since(self.at)))
    }
}

impl WallClocks {
    pub(crate) const fn set_own(&mut self, reading: Reading) {
        self.own = Some(reading);
    }

    /// What the clock of this replica shows.
    pub(crate) fn own_ms(&self, now: Monotonic) -> Option<u64> {
        self.own.map(|own| own.shows_ms(now))
    }

    /// Records the reading in a message. A new member replaces those that have left.
    pub(crate) fn record(&mut self, member: MemberId, reading: Reading, active: Duration, members: &Members) {
        match self.others.get(&member) {
            Some((known, since))
                if known.shows_ms(reading.at) > reading.wall_ms && active < *since + READING_LIFETIME =>
            {
                return;
            }
            Some(_) => {}
            None => self.others.retain(|known, _| members.iter().any(|member| member.id == known.get())),
        }
        self.others.insert(member, (reading, active));
    }

    /// The time on which the known clocks of the members agree.
    pub(crate) fn agreed(&self, now: Monotonic, members: &Members) -> Option<WallTime> {
        let others = members.iter().filter_map(|member| self.others.get(&MemberId(member.id)));
        WallTime::of(others.map(|(reading, _)| reading.shows_ms(now)).chain(self.own_ms(now)).collect())
    }
}

impl WallTime {
    fn of(mut clocks_ms: Vec<u64>) -> Option<Self> {
        clocks_ms.sort_unstable();
        let earliest_ms = *clocks_ms.get(clocks_ms.len().checked_sub(1)? / 2)?;
        Some(Self { earliest_ms, latest_ms: *clocks_ms.get(clocks_ms.len() / 2)? })
    }

    /// The reading of one clock if it is about right. Otherwise the time that the clocks agree on, closest to `expected_ms`.
    pub(crate) fn check(self, own_ms: u64, expected_ms: Option<u64>) -> u64 {
        let agreed_ms = expected_ms.unwrap_or(own_ms).clamp(self.earliest_ms, self.latest_ms);
        if own_ms.abs_diff(agreed_ms) <= 2 * TOLERANCE_MS { own_ms } else { agreed_ms }
    }

    /// The correction of a log time with this offset, if it needs one. Log time has lost at most `uncounted`.
    pub(crate) fn correct(
        self,
        time: LogTime,
        offset_ms: Option<i64>,
        uncounted: Duration,
    ) -> Option<Correction> {
        let shown_ms = time.get().saturating_add_signed(offset_ms.unwrap_or(0));
        let wall_ms = shown_ms.clamp(self.earliest_ms, self.latest_ms);
        let skipped_ms = match offset_ms {
            None if self.latest_ms - self.earliest_ms > AGREEMENT_MS => return None,
            None => 0,
            Some(_) if wall_ms.abs_diff(shown_ms) <= TOLERANCE_MS => return None,
            Some(_) => wall_ms.saturating_sub(shown_ms).saturating_sub(TOLERANCE_MS).min(millis(uncounted)),
        };
        let time = time.plus_ms(skipped_ms);
        let offset_ms = i64::try_from(wall_ms).ok()?.checked_sub_unsigned(time.get())?;
        Some(Correction { time, offset_ms })
    }

    /// The correction of a wall time that is behind by so little that [`Self::correct`] tolerates it.
    pub(crate) fn catch_up(self, time: LogTime, offset_ms: Option<i64>) -> Option<Correction> {
        let exact_ms = i64::try_from(self.earliest_ms).ok()?.checked_sub_unsigned(time.get())?;
        (exact_ms > offset_ms?).then_some(Correction { time, offset_ms: exact_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: u64 = 1_000_000;
    const YEAR_MS: u64 = 365 * 86_400_000;

    /// The time that a new leader skips, and the wall time afterward.
    fn corrected(clocks_ms: &[u64], offset_ms: Option<i64>) -> Option<(u64, u64)> {
        let wall = WallTime::of(clocks_ms.to_vec())?;
        let Correction { time, offset_ms } = wall.correct(LogTime(TIME), offset_ms, Duration::MAX)?;
        Some((time.get() - TIME, time.get().checked_add_signed(offset_ms).unwrap()))
    }

    #[test]
    fn one_wrong_clock_among_several_has_no_effect() {
        for wrong_ms in [0, TIME + YEAR_MS, u64::MAX] {
            assert_eq!(corrected(&[wrong_ms, TIME], Some(0)), None);
            assert_eq!(corrected(&[wrong_ms, TIME], None), None);
            assert_eq!(corrected(&[TIME, wrong_ms, TIME], Some(0)), None);
            let later_ms = TIME + 60_000;
            assert_eq!(corrected(&[later_ms, wrong_ms, later_ms], Some(0)), Some((59_000, later_ms)));
        }
    }

    #[test]
    fn own_clock_counts_only_while_it_is_about_right() {
        let check =
            |clocks_ms: &[u64]| WallTime::of(clocks_ms.to_vec()).unwrap().check(clocks_ms[0], Some(TIME));
        assert_eq!(check(&[TIME + 300, TIME, TIME]), TIME + 300);
        for wrong_ms in [0, TIME + YEAR_MS] {
            assert_eq!([check(&[wrong_ms, TIME]), check(&[wrong_ms, TIME, TIME])], [TIME; 2]);
            assert_eq!([check(&[TIME, wrong_ms]), check(&[wrong_ms])], [TIME, wrong_ms]);
        }
    }

    #[test]
    fn delayed_message_does_not_turn_a_clock_back() {
        let (mut clocks, member, at) = (WallClocks::default(), MemberId(2), Monotonic::default());
        let mut record = |wall_ms, active| {
            clocks.record(member, Reading { wall_ms, at }, active, &Members::default());
            clocks.others[&member].0.wall_ms
        };
        assert_eq!(record(TIME, Duration::ZERO), TIME);
        assert_eq!(record(TIME - 5_000, READING_LIFETIME / 2), TIME);
        assert_eq!(record(TIME - 5_000, READING_LIFETIME), TIME - 5_000);
    }

    #[test]
    fn first_measurement_skips_no_time() {
        assert_eq!(corrected(&[TIME + YEAR_MS], None), Some((0, TIME + YEAR_MS)));
        assert_eq!(corrected(&[TIME], None), Some((0, TIME)));
    }

    #[test]
    fn wall_time_goes_back_but_log_time_does_not() {
        assert_eq!(corrected(&[TIME - 5_000], Some(0)), Some((0, TIME - 5_000)));
    }

    #[test]
    fn small_difference_needs_no_entry() {
        assert_eq!(corrected(&[TIME + 7_000 + TOLERANCE_MS], Some(7_000)), None);
        assert_eq!(corrected(&[], Some(0)), None);
    }
}
