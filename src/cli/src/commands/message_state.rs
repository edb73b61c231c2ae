//! The state of a message and its last failure, in the same form for queues and consumers.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use serde::Serialize;
use synod_client::queue::{JobInfo, JobState};
use synod_client::stream::PendingMessage;
use synod_client::{DeliveryFailure, FailureCause, Queue};

use crate::output;

/// Number of characters that a listing shows of each end of a long error.
const ERROR_END_CHARS: usize = 30;

const CAUSES: [(FailureCause, &str); 4] = [
    (FailureCause::Rejected, "rejected"),
    (FailureCause::TimedOut, "timed_out"),
    (FailureCause::Terminated, "terminated"),
    (FailureCause::LimitLowered, "limit_lowered"),
];

pub(super) fn parse_cause(text: &str) -> FailureCause {
    CAUSES.into_iter().find(|(_, name)| *name == text).map_or(FailureCause::Unknown, |(cause, _)| cause)
}

pub(super) fn parse_state(text: &str) -> Result<JobState, &'static str> {
    let found = JobState::ALL.into_iter().find(|state| state.to_string().eq_ignore_ascii_case(text));
    found.ok_or("use ready, delayed, running, retrying or dead")
}

/// Whether the producer has chosen the ID of a message.
pub(super) fn is_chosen(id: &str) -> bool {
    !id.is_empty() && !id.starts_with('@')
}

/// Streams the messages in all states. Timeouts and delays move a message only to a later state in this order, so they hide none.
pub(super) fn all_jobs(queue: &Queue) -> BoxStream<'static, synod_client::Result<JobInfo>> {
    let states = [JobState::Running, JobState::Retrying, JobState::Delayed, JobState::Ready, JobState::Dead];
    stream::iter(states.map(|state| queue.jobs(state))).flatten().boxed()
}

/// When and why a message has failed, for output.
#[derive(Serialize)]
pub(super) struct Cause {
    pub(super) failed_at: String,
    pub(super) cause: &'static str,
}

impl From<DeliveryFailure> for Cause {
    fn from(failure: DeliveryFailure) -> Self {
        let known = CAUSES.into_iter().find(|(cause, _)| *cause == failure.cause);
        Self { failed_at: output::time(failure.time), cause: known.map_or("unknown", |(_, name)| name) }
    }
}

/// Where a message is, since when, and why, for output.
#[derive(Serialize)]
pub(super) struct State {
    deliveries: u32,
    excused: u32,
    state: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    age_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_in_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    /// Whether the TTL ends before the delay.
    #[serde(skip)]
    expires_first: bool,
    /// Whether a table has the whole error.
    #[serde(skip)]
    pub(super) shows_whole_error: bool,
}

impl From<&JobInfo> for State {
    fn from(job: &JobInfo) -> Self {
        Self {
            deliveries: job.record.deliveries,
            excused: job.record.excused,
            state: job.state.to_string(),
            age_ms: job.age.map(output::millis),
            due_in_ms: job.due_in.map(output::millis),
            worker: job.worker.clone(),
            last_error: job.record.last_error.clone(),
            expires_first: matches!(job.state, JobState::Delayed | JobState::Retrying)
                && job.ttl_left.zip(job.due_in).is_some_and(|(ttl, due)| ttl <= due),
            shows_whole_error: false,
        }
    }
}

impl From<&PendingMessage> for State {
    fn from(message: &PendingMessage) -> Self {
        Self {
            deliveries: message.deliveries,
            excused: message.excused,
            state: message.state.to_string(),
            age_ms: message.age.map(output::millis),
            due_in_ms: message.due_in.map(output::millis),
            worker: message.worker.clone(),
            last_error: message.last_error.clone(),
            expires_first: false,
            shows_whole_error: false,
        }
    }
}

/// Omits the middle of a long error, because its cause is often at the end.
fn shortened(error: &str) -> String {
    let count = error.chars().count();
    if count <= 2 * ERROR_END_CHARS + 3 {
        return error.to_owned();
    }
    let end = error.chars().skip(count - ERROR_END_CHARS);
    error.chars().take(ERROR_END_CHARS).chain("...".chars()).chain(end).collect()
}

impl State {
    /// The column ERROR.
    fn error_cell(&self) -> String {
        let error = self.last_error.as_deref().unwrap_or("-");
        if self.shows_whole_error { error.to_owned() } else { shortened(error) }
    }

    /// The columns STATE, AGE, DUE, DELIVERIES, WORKER and ERROR.
    pub(super) fn cells(&self) -> Vec<String> {
        let word = |ms: u64| output::duration(Duration::from_secs(ms / 1_000)).replace(' ', "");
        let cells = [
            Some(self.state.clone()),
            self.age_ms.map(word),
            if self.expires_first { Some("never(TTL)".to_owned()) } else { self.due_in_ms.map(word) },
            Some(self.deliveries.to_string()),
            self.worker.clone(),
            Some(self.error_cell()),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).into()
    }
}
