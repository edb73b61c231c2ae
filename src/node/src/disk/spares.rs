//! Prepares the next segment of a log on a thread of its own, so that no write waits for the zeros or for their syncs.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use synod_storage::SpareFiller;
use synod_storage::wal::WalError;

use crate::disk::log::LogWriter;

/// Number of bytes between two syncs. A sync of the log can wait for that many.
const STEP_BYTES: u64 = 256 << 10;

/// The delay after a failure, which is usually a full disk.
const RETRY: Duration = Duration::from_secs(1);

/// The thread that fills a segment, if there is one. Dropping this stops it.
#[derive(Default)]
pub(super) struct Spares {
    /// The thread ends early when the sender is dropped. It returns whether the segment is full.
    filling: Option<(Sender<()>, JoinHandle<bool>)>,
    failed_at: Option<Instant>,
}

impl Spares {
    pub(super) const fn is_filling(&self) -> bool {
        self.filling.is_some()
    }

    /// Whether [`Spares::advance`] would start a thread.
    pub(super) fn is_due(&self, log: &LogWriter) -> bool {
        log.wal.needs_spare() && !self.is_filling() && self.failed_at.is_none_or(|at| at.elapsed() >= RETRY)
    }

    /// Starts to fill a segment if the log needs one, or adds the one that is full.
    pub(super) fn advance(&mut self, log: &mut LogWriter) -> Result<(), WalError> {
        if let Some((_, thread)) = self.filling.take_if(|(_, thread)| thread.is_finished()) {
            if thread.join().unwrap_or(false) {
                self.failed_at = None;
                return log.tidy(STEP_BYTES).map(drop);
            }
            self.failed_at = Some(Instant::now());
        }
        if self.is_due(log) {
            let ((stop, stopped), filler) = (mpsc::channel(), log.wal.spare_filler());
            let is_retry = self.failed_at.is_some();
            let thread = thread::Builder::new().name("wal spare".to_owned());
            self.filling = thread.spawn(move || fill(&filler, &stopped, is_retry)).ok().map(|it| (stop, it));
            self.failed_at = self.filling.is_none().then(Instant::now);
        }
        Ok(())
    }
}

impl Drop for Spares {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.filling.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// Uses the disk for half of the time. Returns whether the segment is full.
fn fill(filler: &SpareFiller, stopped: &mpsc::Receiver<()>, is_retry: bool) -> bool {
    loop {
        let begin = Instant::now();
        match filler.fill(STEP_BYTES) {
            Ok(false) if stopped.recv_timeout(begin.elapsed()) == Err(RecvTimeoutError::Timeout) => {}
            Ok(is_full) => return is_full,
            Err(error) => {
                if !is_retry {
                    tracing::warn!(%error, "cannot prepare the next segment of the write-ahead log");
                }
                return false;
            }
        }
    }
}
