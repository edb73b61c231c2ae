//! Work of a leader that takes longer than a round.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use synod_types::Result;

use super::shared::Shared;
use crate::store::{ended, spawn};

/// Work on another thread. If this is dropped, the work is asked to end.
pub(super) struct Job<T> {
    result: mpsc::Receiver<Result<T>>,
    is_cancelled: Arc<AtomicBool>,
}

impl<T: Send + 'static> Job<T> {
    pub(super) fn start(
        shared: &Arc<Shared>,
        work: impl FnOnce(&AtomicBool) -> Result<T> + Send + 'static,
    ) -> Result<Self> {
        let ((sender, result), is_cancelled) = (mpsc::channel(), Arc::new(AtomicBool::new(false)));
        let (flag, shared) = (is_cancelled.clone(), shared.clone());
        spawn("backup job", move || {
            drop(sender.send(work(&flag)));
            shared.wake();
        })?;
        Ok(Self { result, is_cancelled })
    }

    /// Takes the result of a job that has ended.
    pub(super) fn finish(job: &mut Option<Self>, waits: bool) -> Option<Result<T>> {
        let result = &job.as_ref()?.result;
        let received = if waits { result.recv().map_err(Into::into) } else { result.try_recv() };
        if matches!(received, Err(mpsc::TryRecvError::Empty)) {
            return None;
        }
        *job = None;
        Some(received.unwrap_or_else(|_| Err(ended())))
    }
}

impl<T> Drop for Job<T> {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}
