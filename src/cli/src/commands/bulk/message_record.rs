//! The column `message_record` of a queue: the ID, the headers, the state and the history of a message, as one JSON object.
//!
//! Two kinds of entries have no message: the settings of the queue, and the duplicate window of a finished job.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_client::DeliveryFailure;
use synod_client::internal::DuplicateWindow;
use synod_client::queue::{JobInfo, JobRecord, JobState};

use super::excerpt;
use super::queue_settings::Settings;
use crate::commands::message_state::{Cause, is_chosen, parse_cause, parse_state};
use crate::output;

pub(super) const COLUMN: &str = "message_record";

/// The state of an entry that has only a duplicate window, until `due_in_ms`.
const FINISHED: &str = "finished";

/// Which messages of a queue a file has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum Scope {
    /// The ready ones. They have no assigned IDs, so each import adds them again.
    Ready,
    All,
    /// Also the entries without a message.
    Full,
}

/// Where an import adds a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Place {
    #[default]
    Ready,
    Delayed(Duration),
    Dead,
    /// Nowhere: its ID gets a duplicate window of this many milliseconds.
    Finished(u64),
    Settings(Settings),
}

impl Place {
    /// Entries for which this is equal can be in one request.
    pub(super) const fn shared(self) -> Self {
        if matches!(self, Self::Finished(_)) { Self::Finished(0) } else { self }
    }
}

/// The fields have the same names as in listings.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    #[serde(skip_serializing_if = "String::is_empty")]
    message_id: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
    state: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_in_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pushed_at: Option<String>,
    deliveries: u32,
    excused: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    settings: Option<Settings>,
}

pub(super) fn write_settings(settings: Settings) -> Bytes {
    output::json_line(&serde_json::json!({ "settings": settings })).unwrap_or_default().into()
}

pub(super) fn write_window(DuplicateWindow { id, left_ms }: DuplicateWindow) -> Bytes {
    let fields = serde_json::json!({ "message_id": id, "state": FINISHED, "due_in_ms": left_ms });
    output::json_line(&fields).unwrap_or_default().into()
}

/// Returns the cell of a message.
pub(super) fn write(job: &JobInfo, scope: Scope) -> Bytes {
    let JobRecord { id, headers, pushed, deliveries, excused, last_error, last_failure, .. } =
        job.record.clone();
    let keeps_id = scope != Scope::Ready || is_chosen(&id);
    if !keeps_id && headers.is_empty() && last_error.is_none() {
        return Bytes::new();
    }
    let (failed_at, cause) =
        last_failure.map(Cause::from).map(|it| (it.failed_at, it.cause.to_owned())).unzip();
    let fields = Fields {
        message_id: if keeps_id { id } else { String::new() },
        headers,
        state: Some(job.state.to_string()),
        due_in_ms: job.due_in.map(output::millis),
        pushed_at: pushed.map(output::time),
        deliveries,
        excused,
        last_error,
        failed_at,
        cause,
        settings: None,
    };
    output::json_line(&fields).unwrap_or_default().into()
}

pub(super) fn read(cell: &[u8]) -> Result<(Place, JobRecord), String> {
    if cell.is_empty() {
        return Ok(Default::default());
    }
    let fields = serde_json::from_slice::<Fields>(cell).map_err(|error| {
        // The error can quote any part of the cell, and ends with a position within it.
        let error = error.to_string();
        error.split(" at line ").next().unwrap_or_default().chars().take(200).collect::<String>()
    });
    fields.and_then(Fields::restore).map_err(|problem| format!("invalid {COLUMN}: {problem}"))
}

impl Fields {
    fn restore(self) -> Result<(Place, JobRecord), String> {
        let mut record = JobRecord::default();
        record.id = self.message_id;
        if let Some(settings) = self.settings {
            return Ok((Place::Settings(settings), record));
        } else if self.state.as_deref() == Some(FINISHED) {
            return Ok((Place::Finished(self.due_in_ms.unwrap_or(0)), record));
        }
        let state = self.state.as_deref().map_or(Ok(JobState::Ready), parse_state);
        let state = state.map_err(|allowed| format!("unknown state: {allowed}"))?;
        let place = match (state, self.due_in_ms) {
            (JobState::Dead, _) => Place::Dead,
            (JobState::Running, _) | (_, None | Some(0)) => Place::Ready,
            // With whole seconds, neighbors can share a request.
            (_, Some(ms)) => Place::Delayed(Duration::from_secs(ms.div_ceil(1_000))),
        };
        let is_interrupted = state == JobState::Running && self.excused < self.deliveries;
        let cause = parse_cause(self.cause.as_deref().unwrap_or_default());
        let failed = self.failed_at.as_deref().map(time).transpose()?;
        record.headers = self.headers;
        record.pushed = self.pushed_at.as_deref().map(time).transpose()?;
        record.deliveries = self.deliveries;
        record.excused = self.excused + u32::from(is_interrupted);
        record.last_error = self.last_error;
        record.last_failure = failed.map(|failed| DeliveryFailure::new(failed, cause));
        Ok((place, record))
    }
}

fn time(text: &str) -> Result<SystemTime, String> {
    let parsed = text.parse::<jiff::Timestamp>().ok().filter(|time| *time >= jiff::Timestamp::UNIX_EPOCH);
    parsed.map(SystemTime::from).ok_or_else(|| {
        format!("invalid time {}: use one like \"2026-03-01T12:00:00Z\"", excerpt(text.as_bytes()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_selects_the_place_and_a_running_delivery_is_excused() {
        let later = Place::Delayed(Duration::from_secs(2));
        for (state, expected) in
            [("running", (Place::Ready, 2)), ("retrying", (later, 1)), ("dead", (Place::Dead, 1))]
        {
            let cell = format!(r#"{{"state":"{state}","due_in_ms":1001,"deliveries":3,"excused":1}}"#);
            let (place, record) = read(cell.as_bytes()).unwrap();
            assert_eq!((place, record.excused), expected, "{state}");
        }
    }

    #[test]
    fn invalid_record_is_rejected_with_its_cause() {
        for (cell, cause) in [
            (r#"{"id":"a"}"#, "message_id"),
            (r#"{"state":"done"}"#, "use ready"),
            (r#"{"pushed_at":"yesterday"}"#, "\"yesterday\""),
            (r#"{"deliveries":-1}"#, "-1"),
        ] {
            let problem = read(cell.as_bytes()).unwrap_err();
            assert!(problem.contains(cause) && !problem.contains("line 1"), "{problem}");
        }
    }
}
