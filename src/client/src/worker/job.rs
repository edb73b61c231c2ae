//! A message as the function of a worker sees it, and the answers of the function.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use crate::queue::JobRecord;
use crate::stream;

/// A message for the function of a worker.
///
/// [`decline`](Job::decline), [`later`](Job::later), [`never`](Job::never) and [`complete`](Job::complete) replace the result of the
/// function, and take effect when it ends. The last call counts, except that `complete` is final.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Job {
    /// The bytes of the message.
    pub value: Bytes,
    /// How often the message was delivered, including this time.
    pub deliveries: u32,
    /// The whole message, if it is from a stream.
    pub message: Option<stream::Message>,
    /// The ID, the headers and the history of the message. In a stream, the ID is the sequence number.
    pub record: JobRecord,
    pub(super) canceled: watch::Receiver<bool>,
    pub(super) answer: SharedAnswer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Decline,
    Later(Duration),
    Never,
    Complete,
}

#[derive(Clone, Debug, Default)]
pub(super) struct SharedAnswer(Arc<Mutex<Option<Answer>>>);

impl SharedAnswer {
    pub(super) fn get(&self) -> Option<Answer> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, next: Answer) {
        let mut answer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if *answer != Some(Answer::Complete) {
            *answer = Some(next);
        }
    }
}

impl Job {
    /// Waits until the job is canceled: its message might be lost, its time limit or the grace period is over, or the client closes. The
    /// job then has the [cleanup time](super::Worker::cleanup_time), and its result is ignored.
    pub async fn canceled(&self) {
        // Without the sender, the worker has ended.
        let _ = self.canceled.clone().wait_for(|is_canceled| *is_canceled).await;
    }

    /// Reports that no work has begun. When the function ends, the message is returned, and this delivery does not count. Also stop the
    /// worker, or it receives the message again at once.
    pub fn decline(&self) {
        self.answer.set(Answer::Decline);
    }

    /// Lets the message be delivered again after a delay. This delivery does not count toward a maximum. Has no effect on a canceled job.
    pub fn later(&self, delay: Duration) {
        self.answer.set(Answer::Later(delay));
    }

    /// Makes the message a dead letter, with the error that the function returns. Has no effect on a canceled job.
    pub fn never(&self) {
        self.answer.set(Answer::Never);
    }

    /// Reports that the work is done, so that the message is acknowledged even if the job is canceled.
    pub fn complete(&self) {
        self.answer.set(Answer::Complete);
    }
}
