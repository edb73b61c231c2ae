//! Start of the replicas in the data directory, and restart of those that stopped because their disk was full.
//!
//! A restart opens the files like after a crash of the process: all acknowledged data is there, and no unwritten data
//! is treated as written.

use std::panic::resume_unwind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use synod_storage::disk::DiskError;
use synod_types::{Error, ErrorCode, check_label};

use super::Host;
use crate::disk::replica_dir::LOG;
use crate::host::handle::{ReplicaHandle, ReplicaStatus};
use crate::host::rebuild::SET_ASIDE;

/// Interval for checking the free disk space.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of replicas that are loaded at a time. Each needs memory for its log.
const LOADERS_MAX: usize = 4;

impl Host {
    /// Whether the node is still reading its data directory. Until then, [`Host::handles`] is incomplete.
    pub(crate) fn is_loading(&self) -> bool {
        self.is_loading.load(Ordering::Relaxed)
    }

    /// Starts every replica in the data directory. This can take minutes.
    pub(crate) async fn load(self: &Arc<Self>) -> Result<(), Error> {
        let host = self.clone();
        let loaded = tokio::task::spawn_blocking(move || host.start_all()).await;
        self.is_loading.store(false, Ordering::Relaxed);
        loaded.unwrap_or_else(|error| Err(Error::new(ErrorCode::Internal, error.to_string())))
    }

    fn start_all(self: &Arc<Self>) -> Result<(), Error> {
        // The first call reads the volume, which must not block the network thread.
        self.stored_replicas();
        self.space.gauge.measure();
        let unreadable = |error: DiskError| Error::new(ErrorCode::Corrupt, error.to_string());
        let (root, mut found) = (self.replicas_dir(), Vec::new());
        for namespace in self.named_dirs(&root).map_err(unreadable)? {
            let dir = root.join(&namespace);
            for group in self.named_dirs(&dir).map_err(unreadable)? {
                for partition in self.names_in(&dir.join(&group)).map_err(unreadable)? {
                    let group = format!("{namespace}/{group}");
                    match partition.parse() {
                        Ok(partition) => found.push((group, partition)),
                        Err(_) if partition.ends_with(SET_ASIDE) => {}
                        Err(_) => {
                            tracing::warn!(
                                group,
                                partition,
                                "ignoring a directory that is not named after a partition"
                            )
                        }
                    }
                }
            }
        }
        let log = |(group, partition): &(String, u32)| root.join(group).join(partition.to_string()).join(LOG);
        self.rounds.recover(&Vec::from_iter(found.iter().map(log)));
        self.open_all(found)?;
        if self.started_with_data.load(Ordering::Relaxed) {
            // The empty directories of partitions that have moved to other nodes.
            let mut handles = self.handles.write();
            handles.retain(|_, handle| !matches!(handle.status(), ReplicaStatus::Uninitialized));
        }
        Ok(())
    }

    fn names_in(&self, dir: &Path) -> Result<Vec<String>, DiskError> {
        if self.disk.exists(dir)? { self.disk.list(dir) } else { Ok(Vec::new()) }
    }

    /// The entries that can be the directory of a namespace or a group. An unreadable one stays, because it might have data.
    fn named_dirs(&self, dir: &Path) -> Result<Vec<String>, DiskError> {
        let mut names = self.names_in(dir)?;
        names.retain(|name| {
            let path = dir.join(name);
            let is_foreign = check_label("directory", name).is_err() || path.metadata().is_ok_and(|it| !it.is_dir());
            if is_foreign {
                tracing::warn!(path = %path.display(), "ignoring an entry that is not the directory of a namespace or group");
            }
            !is_foreign
        });
        Ok(names)
    }

    /// Opens replicas in parallel. No server runs yet, so nothing else opens one.
    fn open_all(self: &Arc<Self>, mut replicas: Vec<(String, u32)>) -> Result<(), Error> {
        // `1` and `01` name the same partition.
        replicas.sort();
        replicas.dedup();
        let threads =
            thread::available_parallelism().map_or(1, usize::from).min(LOADERS_MAX).min(replicas.len());
        let next = AtomicUsize::new(0);
        let load = || {
            let _entered = self.runtime.enter();
            while let Some((group, partition)) = replicas.get(next.fetch_add(1, Ordering::Relaxed)) {
                let handle = self.open_handle(group, *partition)?;
                let has_data =
                    matches!(handle.status(), ReplicaStatus::Running(_) | ReplicaStatus::Failed(..));
                self.started_with_data.fetch_or(has_data, Ordering::Relaxed);
                self.handles.write().insert((group.clone().into(), *partition), handle);
            }
            Ok(())
        };
        thread::scope(|scope| {
            let others: Vec<_> =
                (1..threads).flat_map(|_| thread::Builder::new().spawn_scoped(scope, load)).collect();
            load()?;
            others.into_iter().try_for_each(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    /// Restarts stalled replicas when there is enough disk space. Never returns.
    pub(crate) async fn restart_stalled(self: Arc<Self>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            for handle in self.handles() {
                if handle.is_stalled() {
                    let host = self.clone();
                    if tokio::task::spawn_blocking(move || host.reopen(&handle)).await.is_err() {
                        tracing::error!("failed to restart a stalled replica");
                    }
                }
            }
        }
    }

    fn reopen(self: &Arc<Self>, handle: &Arc<ReplicaHandle>) {
        let Ok(_lifecycle) = self.lock_lifecycle(handle) else { return };
        if handle.is_stalled() && !self.space.can_run_a_log() {
            handle.dir().free_space();
        }
        if !handle.is_stalled() || !self.space.can_run_a_log() {
            return;
        }
        tracing::info!(replica = handle.name(), "disk space is available again, restarting replica");
        handle.stop();
        self.open(handle);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use synod_storage::disk::{DiskError, DiskErrorKind, Operation};
    use synod_storage::wal::WalError;
    use synod_types::{Error, ErrorCode};

    use crate::Node;
    use crate::disk::replica_dir::ReplicaDirError;

    #[tokio::test]
    async fn start_ignores_foreign_files_and_directories() {
        let mut cluster = synod_harness::GroupOf::<Node>::of_partitions(1, 1).await;
        cluster.stop(0).await;
        for dir in ["replicas", "replicas/default", "replicas/default/sample"] {
            let dir = cluster.dir.path().join("0").join(dir);
            std::fs::write(dir.join(".DS_Store"), "").unwrap();
            std::fs::write(dir.join("notes"), "").unwrap();
            std::fs::create_dir_all(dir.join(".Trash/0/0")).unwrap();
        }
        cluster.start(0).await;
        assert_eq!((cluster.leader().await, cluster.replicas(0).await.len()), (0, 1));
    }

    #[test]
    fn disk_errors_tell_full_disk_failed_disk_and_damage_apart() {
        let disk = |operation, kind| DiskError::new(operation, Path::new("/log"), kind, "why");
        for (operation, kind, expected) in [
            (Operation::Write, DiskErrorKind::NoSpace, ErrorCode::ResourceExhausted),
            (Operation::Create, DiskErrorKind::NoSpace, ErrorCode::ResourceExhausted),
            (Operation::SyncData, DiskErrorKind::NoSpace, ErrorCode::Internal),
            (Operation::SyncDir, DiskErrorKind::NoSpace, ErrorCode::Internal),
            (Operation::Write, DiskErrorKind::Io, ErrorCode::Internal),
            (Operation::Read, DiskErrorKind::Io, ErrorCode::Corrupt),
            (Operation::Open, DiskErrorKind::NotFound, ErrorCode::Corrupt),
        ] {
            let cause = disk(operation, kind);
            for error in [WalError::Disk(cause.clone()), WalError::Poisoned { cause }] {
                assert_eq!(Error::from(ReplicaDirError::Log(error)).code(), expected, "{operation} {kind:?}");
            }
        }
    }
}
