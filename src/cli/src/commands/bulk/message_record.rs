//! The column `message_record` of a queue: the ID, the headers, the state and the history of a message, as one JSON object.

use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use synod_client::DeliveryFailure;
use synod_client::internal::DuplicateWindow;
use synod_client::queue::{JobInfo, JobRecord, JobState, dead_letter_job_id};

use super::entry::{after, until};
use super::settings::Settings;
use crate::commands::message_state::{Cause, parse_cause, parse_state};

/// The state of an entry that has only the duplicate window of a message, until `due_at`.
const FINISHED: &str = "finished";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct MessageRecord {
    #[serde(skip_serializing_if = "String::is_empty")]
    message_id: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
    state: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pushed_at: Option<Timestamp>,
    deliveries: u32,
    excused: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    /// Exports of 0.1.3 have this instead of `due_at`.
    #[serde(skip_serializing)]
    due_in_ms: Option<u64>,
    /// Exports of 0.1.3 have the settings of the queue here.
    #[serde(skip_serializing)]
    settings: Option<Map<String, Value>>,
}

impl MessageRecord {
    pub(super) fn of_job(JobInfo { record, state, due_in, dead_letter_id, .. }: JobInfo) -> Self {
        let time = |time: SystemTime| Timestamp::try_from(time).ok();
        // The client lists a dead letter without an ID under its number, which means nothing in another queue.
        let has_no_id = dead_letter_id.is_some_and(|number| record.id == dead_letter_job_id(number));
        Self {
            message_id: if has_no_id { String::new() } else { record.id },
            headers: record.headers,
            state: Some(state.to_string()),
            due_at: due_in.map(|left| after(Timestamp::now(), left)),
            pushed_at: record.pushed.and_then(time),
            deliveries: record.deliveries,
            excused: record.excused,
            last_error: record.last_error,
            failed_at: record.last_failure.and_then(|failure| time(failure.time)),
            cause: record.last_failure.map(|failure| Cause::from(failure).cause.to_owned()),
            ..Self::default()
        }
    }

    pub(super) fn of_window(DuplicateWindow { id, left_ms }: DuplicateWindow) -> Self {
        let due_at = Some(after(Timestamp::now(), Duration::from_millis(left_ms)));
        Self { message_id: id, state: Some(FINISHED.to_owned()), due_at, ..Self::default() }
    }

    /// Checks a record of a file, and converts the fields of 0.1.3.
    pub(super) fn normalize(mut self, now: Timestamp) -> Result<(Option<Self>, Option<Settings>), String> {
        if let Some(settings) = self.settings {
            return Ok((None, Some(Settings::of_queue(settings)?)));
        }
        if let Some(state) = self.state.as_deref().filter(|state| *state != FINISHED) {
            parse_state(state).map_err(|allowed| format!("unknown state: {allowed}"))?;
        }
        self.due_at = self.due_at.or(self.due_in_ms.map(|ms| after(now, Duration::from_millis(ms))));
        Ok((Some(self), None))
    }

    fn is(&self, state: JobState) -> bool {
        self.state.as_deref().map(parse_state) == Some(Ok(state))
    }

    pub(super) fn headers(&self) -> &[(String, String)] {
        &self.headers
    }

    pub(super) fn is_finished(&self) -> bool {
        self.state.as_deref() == Some(FINISHED)
    }

    pub(super) fn is_dead(&self) -> bool {
        self.is(JobState::Dead)
    }

    /// When the message becomes ready. A running one is ready at once, because its worker cannot acknowledge the copy.
    pub(super) fn due_at(&self) -> Option<Timestamp> {
        self.due_at.filter(|_| !(self.is(JobState::Running) || self.is_dead() || self.is_finished()))
    }

    /// The duplicate window of a finished message, unless it has ended.
    pub(super) fn window(&self, now: Timestamp) -> Option<DuplicateWindow> {
        let left = until(now, self.due_at.filter(|end| *end > now)?);
        Some(DuplicateWindow { id: self.message_id.clone(), left_ms: crate::output::millis(left) })
    }

    /// The delivery of a running message does not count toward the maximum.
    pub(super) fn to_job(&self) -> JobRecord {
        let cause = parse_cause(self.cause.as_deref().unwrap_or_default());
        let mut record = JobRecord::default();
        record.id.clone_from(&self.message_id);
        record.headers.clone_from(&self.headers);
        record.pushed = self.pushed_at.map(SystemTime::from);
        record.deliveries = self.deliveries;
        record.excused =
            self.excused + u32::from(self.is(JobState::Running) && self.excused < self.deliveries);
        record.last_error.clone_from(&self.last_error);
        record.last_failure = self.failed_at.map(|failed| DeliveryFailure::new(failed.into(), cause));
        record
    }
}
