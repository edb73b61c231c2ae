//! The background check: reads all files of each running replica, one replica at a time.
//!
//! A replica reads its identity, log and snapshots only when it starts, and then it is too late. While it runs, it has their
//! content in memory and can write them again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use synod_replica::{DamagedFile, Input};
use synod_storage::identity::{Identity, Stage};
use synod_types::{Error, ErrorCode, Random as _};
use tokio::sync::oneshot;

use super::Host;
use crate::clock::SystemRandom;
use crate::disk::snapshots::lower_priority;
use crate::host::driver::Mail;
use crate::host::handle::{ReplicaHandle, ReplicaStatus, Running};

/// Interval for looking for replicas whose check is due.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The first check comes this many times sooner, so that a node that restarts often still gets one.
const FIRST_SOONER: u32 = 6;

/// Interval of the checks while a damaged file is not replaced yet.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The check pauses after this many bytes, so that it reads at most 16 MiB per second.
const STEP_BYTES: u64 = 1 << 20;
const STEP_PAUSE: Duration = Duration::from_micros(62_500);

impl Host {
    /// Checks the files of each replica at the configured interval. Never returns.
    pub(crate) async fn check_files(self: Arc<Self>) {
        let mut checked = BTreeMap::new();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            for handle in self.handles() {
                let ReplicaStatus::Running(running) = handle.status() else { continue };
                let first = || (Instant::now(), self.config.check_interval / FIRST_SOONER);
                let (last, interval) = checked.entry(handle.name()).or_insert_with(first);
                let is_due = last.elapsed() >= *interval
                    || (handle.dir().has_findings() && last.elapsed() >= RECHECK_INTERVAL);
                if is_due {
                    self.check_on_thread(handle, running).await;
                    (*last, *interval) = (Instant::now(), self.config.check_interval);
                }
            }
        }
    }

    /// A thread of its own can have a low priority, and does not delay the end of the process.
    async fn check_on_thread(self: &Arc<Self>, handle: Arc<ReplicaHandle>, running: Arc<Running>) {
        let (host, (done, ended)) = (self.clone(), oneshot::channel::<()>());
        let check = move || {
            lower_priority();
            host.check(&handle, &running);
            drop(done);
        };
        if let Err(error) = thread::Builder::new().name("check".to_owned()).spawn(check) {
            tracing::warn!(%error, "cannot start a thread to check files");
        }
        let _ = ended.await;
    }

    fn check(&self, handle: &ReplicaHandle, running: &Running) {
        if let Err(error) = self.check_identity(handle, running) {
            tracing::warn!(replica = handle.name(), %error, "cannot check the identity");
        }
        let mut unpaused = 0;
        let pause = &mut |bytes| {
            unpaused += bytes;
            while unpaused >= STEP_BYTES && !running.is_gone() {
                unpaused -= STEP_BYTES;
                thread::sleep(STEP_PAUSE);
            }
        };
        let replace = |file, damage: Option<Error>| {
            if let Some(error) = damage
                && running.send(Mail::Input(Input::Damaged(file)))
            {
                tracing::warn!(replica = handle.name(), %error, "damaged file, saving a snapshot to replace it");
            }
        };
        replace(DamagedFile::Log, handle.dir().check_log(pause));
        let (answer, answered) = oneshot::channel();
        running.send(Mail::Status(answer));
        let Ok(status) = answered.blocking_recv() else { return };
        replace(DamagedFile::Snapshot, handle.dir().check_snapshots(status.snapshot, pause));
        // Last, because this damage can restart the replica, which needs the other files. It can take longer than the node runs.
        handle.dir().check_chunks_from(SystemRandom.next_u64(), pause);
    }

    /// Writes the files `identity` and `protocol` again if they have changed. Stops a replica whose whole directory is gone.
    fn check_identity(&self, handle: &ReplicaHandle, running: &Running) -> Result<(), Error> {
        let (_lifecycle, dir) = (self.lock_lifecycle(handle)?, handle.dir());
        if running.is_gone() {
            return Ok(());
        }
        if self.disk.exists(dir.path()) == Ok(false) {
            let error = Error::new(ErrorCode::Corrupt, "the directory of the replica was deleted");
            running.send(Mail::Input(Input::DiskFailed(error)));
            return Ok(());
        }
        self.record_protocol(dir.path())?;
        let identity = Identity {
            node: self.config.name.clone(),
            group: handle.group().to_owned(),
            partition: handle.partition().into(),
            member: running.member,
            stage: Stage::HoldsData,
        };
        if dir.repair_identity(&identity)? {
            tracing::warn!(replica = handle.name(), "damaged or missing identity, written again");
        }
        Ok(())
    }
}
