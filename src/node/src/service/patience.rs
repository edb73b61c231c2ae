//! When a request stops waiting for a leader. A node cannot tell an election from being cut off, so time decides.

use std::time::Duration;

use crate::Config;

fn election_timeout(config: &Config) -> Duration {
    config.raft.tick.saturating_mul(u32::try_from(config.raft.election_ticks).unwrap_or(u32::MAX))
}

/// How long a request looks for a leader. The same as in etcd.
pub(super) fn request_patience(config: &Config) -> Duration {
    Duration::from_secs(5) + 2 * election_timeout(config)
}

/// After this time without a message, a leader that was replaced has not handed over, but hangs or is cut off.
pub(super) fn silence_of_lost_leader(config: &Config) -> Duration {
    election_timeout(config) * 3 / 4
}
