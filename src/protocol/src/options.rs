//! Configuration of a member.

use std::time::Duration;

/// Timing and limits of a member. Every combination of values in a group is safe. `docs/operate.md` describes
/// the effect of different values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Heartbeat interval of the leader, and the unit of all timeouts.
    pub tick: Duration,
    /// Minimum election timeout in ticks. A follower campaigns if it receives nothing for one to two times this long.
    /// A leader steps down if it does not hear from a majority for this long. In a group with a primary and backups,
    /// members that are silent or late for this long are replaced.
    pub election_ticks: usize,
    /// How long a follower supports only the current leader after a heartbeat, at most 200 ms. Must be less than the
    /// election timeout. With 0, the leader confirms each read with a majority.
    pub lease: Duration,
    /// Delay between the campaigns of successive voters after a leader has crashed.
    pub campaign_stagger: Duration,
    /// Maximum size of the entries in one append message, in bytes.
    pub append_bytes_max: u64,
    /// Maximum number of unacknowledged append messages per member.
    pub appends_in_flight_max: usize,
    /// Maximum size of uncommitted entries, in bytes. Beyond it, proposals are rejected.
    pub uncommitted_bytes_max: u64,
}

impl Options {
    pub(crate) fn election_timeout(&self) -> Duration {
        self.tick.saturating_mul(u32::try_from(self.election_ticks).unwrap_or(u32::MAX))
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(50),
            election_ticks: 20,
            lease: Duration::from_millis(200),
            campaign_stagger: Duration::from_millis(50),
            append_bytes_max: 1 << 20,
            appends_in_flight_max: 256,
            uncommitted_bytes_max: 64 << 20,
        }
    }
}
