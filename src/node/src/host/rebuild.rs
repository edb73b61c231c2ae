//! Repairs that need a restart of the replica.
//!
//! - If no other member has sent a damaged value, the replica restarts, and so rebuilds it from a snapshot and the log. That is
//!   impossible if all snapshots refer to its file.
//! - A replica whose data is beyond repair stays stopped. When the controller has removed its member, the directory is set aside.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use synod_storage::Piece;
use synod_types::{Error, ErrorCode};

use super::Host;
use crate::disk::replica_dir::ReplicaDirError;
use crate::host::handle::{ReplicaHandle, ReplicaStatus, State};

/// A replica restarts at most this often in a period. After that, it waits for the other members or for the next period.
const REBUILDS_MAX: usize = 3;
const REBUILD_PERIOD: Duration = Duration::from_secs(600);

/// The suffix of a directory that was set aside.
pub(super) const SET_ASIDE: &str = ".damaged";

/// The rebuilds of one replica.
#[derive(Default)]
pub(super) struct Rebuilds {
    started: Mutex<VecDeque<Instant>>,
    is_running: AtomicBool,
    /// The size of the data that was set aside, once it was measured.
    aside_bytes: Mutex<Option<u64>>,
    /// Whether a search has found no such data. Changes only under the lock of `aside_bytes`.
    has_nothing_aside: AtomicBool,
}

impl Rebuilds {
    /// The start of each one in the last period.
    fn recent(&self) -> MutexGuard<'_, VecDeque<Instant>> {
        let mut started = self.started.lock();
        started.retain(|at| at.elapsed() < REBUILD_PERIOD);
        started
    }

    fn is_allowed(&self) -> bool {
        self.recent().len() < REBUILDS_MAX
    }
}

impl ReplicaHandle {
    /// Whether a replica that has stopped with damage rebuilds its files, or will do that soon.
    pub(crate) fn is_rebuilding(&self) -> bool {
        (self.dir().chunk_damage().is_some() && self.rebuilds.is_allowed())
            || self.rebuilds.is_running.load(Ordering::SeqCst)
    }
}

impl Host {
    /// Restarts a replica that has stopped at a damaged file, and deletes data that was set aside when the disk needs the space.
    pub(super) fn tidy(self: &Arc<Self>, handle: &Arc<ReplicaHandle>) {
        if matches!(handle.status(), ReplicaStatus::Failed(_, error) if error.code() == ErrorCode::Corrupt)
            && handle.is_rebuilding()
        {
            self.restart(handle);
        }
        self.free_space(handle);
    }

    /// Restarts a replica if that can rebuild some of these damaged pieces. Returns whether it can, now or later.
    pub(super) fn rebuild(self: &Arc<Self>, handle: &Arc<ReplicaHandle>, pieces: &[Piece]) -> bool {
        let is_possible = handle.dir().can_rebuild(pieces);
        if is_possible && handle.rebuilds.is_allowed() {
            self.restart(handle);
        }
        is_possible
    }

    fn restart(self: &Arc<Self>, handle: &Arc<ReplicaHandle>) {
        let Some(error) = handle.dir().chunk_damage().map(Error::from) else { return };
        let Ok(_lifecycle) = self.lock_lifecycle(handle) else { return };
        let member = match handle.status() {
            ReplicaStatus::Running(running) => Some(running.member),
            ReplicaStatus::Failed(member, error) if error.code() == ErrorCode::Corrupt => member,
            _ => return,
        };
        tracing::warn!(replica = handle.name(), %error, "damaged file, restarting replica to rebuild it");
        handle.rebuilds.is_running.store(true, Ordering::SeqCst);
        handle.rebuilds.recent().push_back(Instant::now());
        handle.stop();
        handle.set(State::Failed(member, error));
        self.open(handle);
        handle.rebuilds.is_running.store(false, Ordering::SeqCst);
    }

    /// Renames the directory of a stopped replica, durably. It replaces one that was set aside earlier.
    pub(super) fn set_aside(&self, handle: &ReplicaHandle) -> Result<(), ReplicaDirError> {
        let (dir, aside) = (handle.dir().path(), aside_of(handle));
        handle.dir().forget_replica();
        handle.rebuilds.recent().clear();
        let mut aside_bytes = handle.rebuilds.aside_bytes.lock();
        *aside_bytes = None;
        handle.rebuilds.has_nothing_aside.store(false, Ordering::Relaxed);
        if self.disk.exists(dir)? {
            // If anything remains, the rename reports it.
            let _ = std::fs::remove_dir_all(&aside);
            self.disk.rename(dir, &aside)?;
            dir.parent().map_or(Ok(()), |parent| self.disk.sync_dir(parent))?;
            tracing::warn!(replica = handle.name(), directory = %aside.display(), "damaged data set aside");
        }
        Ok(())
    }

    /// Deletes data that was set aside, unless the disk has space for as much again. A majority has had the data since.
    fn free_space(&self, handle: &ReplicaHandle) {
        let mut aside_bytes = handle.rebuilds.aside_bytes.lock();
        if handle.rebuilds.has_nothing_aside.load(Ordering::Relaxed) {
            return;
        }
        let aside = aside_of(handle);
        let Ok(exists) = aside.try_exists() else { return };
        handle.rebuilds.has_nothing_aside.store(!exists, Ordering::Relaxed);
        if exists
            && !self.has_space_beyond(*aside_bytes.get_or_insert_with(|| size_of(&aside)))
            && std::fs::remove_dir_all(&aside).is_ok()
        {
            tracing::info!(replica = handle.name(), "damaged data deleted, because the disk needs the space");
        }
    }
}

fn aside_of(handle: &ReplicaHandle) -> PathBuf {
    handle.dir().path().with_file_name(format!("{}{SET_ASIDE}", handle.partition()))
}

/// The total size of the files below a directory, in bytes.
fn size_of(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { size_of(&entry.path()) } else { metadata.len() })
    });
    sizes.sum()
}
