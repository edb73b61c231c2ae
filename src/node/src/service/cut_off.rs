//! When a node stops waiting for a leader. It cannot tell an election from being cut off, so time decides.

use std::time::Duration;

use synod_types::{Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::Config;
use crate::host::driver::Summary;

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

/// How long a watch continues without a leader.
pub(super) fn watch_patience(config: &Config) -> Duration {
    Duration::from_secs(3).max(3 * election_timeout(config))
}

/// Waits until a replica has had no leader for this long. Never ends if the replica stops: that ends its calls anyway.
pub(super) async fn until_leaderless(mut summary: watch::Receiver<Summary>, patience: Duration) -> Error {
    while summary.wait_for(|it| it.leadership.leader.is_none()).await.is_ok() {
        let elected = async { summary.wait_for(|it| it.leadership.leader.is_some()).await.is_ok() };
        match timeout(patience, elected).await {
            Ok(true) => {}
            Ok(false) => break,
            Err(_) => return cut_off(),
        }
    }
    std::future::pending().await
}

pub(super) fn cut_off() -> Error {
    Error::new(ErrorCode::Unavailable, "this node cannot reach a leader: try another node")
}
