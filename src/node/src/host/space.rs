//! Connects the [`Account`] of a node with its disk and its replicas.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use synod_types::StatePressure;
use synod_types::space::{Account, Allowance, Claim, FREE_VOLUME, Logs, Volume};

use super::Host;
use crate::config::{Config, Hosting};
use crate::disk::gauge::Gauge;

/// Interval for measuring the volume, also while no replica runs.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// How many snapshots a node in a set saves at a time, and how many it receives. Other nodes have no real limit.
const SET_SNAPSHOTS_MAX: u32 = 2;
const SNAPSHOTS_MAX: u32 = 1 << 16;

pub(super) struct NodeSpace {
    pub(super) gauge: Arc<Gauge>,
    logs: Logs,
    account: Mutex<Account>,
    next_id: AtomicU64,
}

impl NodeSpace {
    pub(super) fn new(config: &Config, hosting: &Hosting) -> Self {
        let logs = Logs {
            segment_bytes: config.wal_segment_bytes,
            snapshot_log_bytes: config.replica.snapshot_log_bytes,
            is_in_set: hosting.is_in_set,
        };
        let account = Mutex::new(Account::new(logs, hosting.shares_state_limit));
        Self { gauge: Arc::new(Gauge::new(&config.data_dir)), logs, account, next_id: AtomicU64::new(0) }
    }

    pub(super) const fn snapshots_max(&self) -> usize {
        (if self.logs.is_in_set { SET_SNAPSHOTS_MAX } else { SNAPSHOTS_MAX }) as usize
    }

    /// Whether a stalled replica can start again. Accesses the disk.
    pub(super) fn can_run_a_log(&self) -> bool {
        self.gauge.has_free(self.logs.running_bytes(1))
    }
}

/// The entry of one replica in the account. It ends when this is dropped.
pub(crate) struct Share {
    space: Arc<NodeSpace>,
    id: u64,
}

impl Share {
    pub(super) fn new(space: &Arc<NodeSpace>) -> Self {
        Self { space: space.clone(), id: space.next_id.fetch_add(1, Relaxed) }
    }

    pub(super) fn report(&self, claim: Claim) -> Allowance {
        let measured = self.space.gauge.last();
        self.space.account.lock().report(self.id, claim, measured)
    }

    /// How many of the [turns](NodeSpace::snapshots_max) a snapshot takes. Outside of a set, the reserve has space for only one.
    pub(super) fn snapshot_turns(&self, saves_space: bool) -> u32 {
        if saves_space && !self.space.logs.is_in_set { SNAPSHOTS_MAX } else { 1 }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.space.account.lock().remove(self.id);
    }
}

impl Host {
    /// The volume, and its [room](Account::room_bytes) for another replica, as last measured.
    pub(crate) fn volume_and_room(&self) -> Option<(Volume, u64)> {
        let measured = self.space.gauge.last()?;
        let account = self.space.account.lock();
        Some((account.volume(measured), account.room_bytes(measured)))
    }

    /// The free space of the volume beyond the next segments of a log. Accesses the disk.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.space
            .gauge
            .measure()
            .map_or(u64::MAX, |it| it.free_bytes.saturating_sub(self.space.logs.spare_bytes()))
    }

    /// Whether the disk can take the next segments of a log, and this many more bytes. Accesses the disk.
    pub(crate) fn has_space_beyond(&self, bytes: u64) -> bool {
        self.space.gauge.has_free(bytes.saturating_add(self.space.logs.spare_bytes()))
    }

    /// Logs a warning each time the volume comes closer to its reserve. Never returns.
    pub(crate) async fn watch_volume(self: Arc<Self>) {
        let mut before = StatePressure::Low;
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let gauge = self.space.gauge.clone();
            let Ok(Some(measured)) = tokio::task::spawn_blocking(move || gauge.measure()).await else {
                continue;
            };
            let volume = self.space.account.lock().volume(measured);
            if let Some(warning) = volume.warning(&self.config.name).filter(|_| volume.pressure() > before) {
                let Volume { free_bytes, reserve_bytes, .. } = volume;
                tracing::warn!(free_bytes, reserve_bytes, "{warning}: {FREE_VOLUME}");
            }
            before = volume.pressure();
        }
    }
}
