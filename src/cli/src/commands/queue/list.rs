//! `synod queue list` and `failed`.

use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::{JobInfo, JobState, Status};

use crate::commands::message_state::{Cause, State, all_jobs, parse_state};
use crate::commands::records;
use crate::exit::Failure;
use crate::output::{self, Encoding, Printing, RecordValue, Row};
use crate::progress::notice;

/// List the messages without removing them.
///
/// By default, the list has the messages that are ready. The table has their IDs, ages, workers and errors.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Arguments {
    /// List the dead letters: messages that were delivered too often.
    #[arg(long)]
    dead: bool,
    /// List the messages that are ready, delayed, running, retrying or dead.
    #[arg(long, value_name = "STATE", value_parser = parse_state, conflicts_with = "dead")]
    state: Option<JobState>,
    /// List the messages in all states.
    #[arg(long, conflicts_with_all = ["dead", "state"])]
    all: bool,
    /// Maximum number of messages.
    #[arg(long, value_name = "NUMBER")]
    limit: Option<usize>,
}

impl Arguments {
    pub(super) async fn run(self, queue: &Queue, printing: Printing) -> Result<(), Failure> {
        let Self { dead, state, all, limit } = self;
        let selected = state.unwrap_or(if dead { JobState::Dead } else { JobState::Ready });
        let jobs = records::limited(if all { all_jobs(queue) } else { queue.jobs(selected) }, limit);
        records::list(printing, jobs, Message::from).await?;
        let has_selection = dead || all || state.is_some();
        if !has_selection
            && printing.is_text()
            && let Ok(status) = queue.status().await
            && let Some(note) = note_on_others(&status)
        {
            notice(&note);
        }
        Ok(())
    }
}

/// Explains an empty list of a queue that has messages.
fn note_on_others(status: &Status) -> Option<String> {
    let &Status { ready, delayed, running, retrying, dead, .. } = status;
    let states = [(delayed, "delayed"), (running, "running"), (retrying, "retrying"), (dead, "dead")];
    let others = Vec::from_iter(
        states.iter().filter(|(count, _)| *count > 0).map(|(count, state)| format!("{count} {state}")),
    );
    (ready == 0 && !others.is_empty())
        .then(|| format!("note: no message is ready: use --all to list the others ({})", others.join(", ")))
}

/// A message, for output.
#[derive(Serialize)]
pub(super) struct Message {
    /// The number of a dead letter. A string like a receipt, because many programs round large numbers in JSON.
    #[serde(rename = "id", skip_serializing_if = "Option::is_none")]
    dead_letter_number: Option<String>,
    #[serde(flatten)]
    value: RecordValue,
    priority: u8,
    #[serde(flatten)]
    pub(super) state: State,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_left_ms: Option<u64>,
    #[serde(flatten)]
    failure: Option<Cause>,
    #[serde(skip_serializing_if = "String::is_empty")]
    message_id: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pushed_at: Option<String>,
    #[serde(skip)]
    text: String,
}

impl From<JobInfo> for Message {
    fn from(job: JobInfo) -> Self {
        Self {
            dead_letter_number: job.dead_letter_id.map(|number| number.to_string()),
            value: Encoding::default().shown(&job.value),
            priority: job.priority,
            state: State::from(&job),
            ttl_left_ms: job.ttl_left.map(output::millis),
            failure: job.record.last_failure.map(Cause::from),
            message_id: job.record.id,
            headers: job.record.headers,
            pushed_at: job.record.pushed.map(output::time),
            text: Encoding::default().text(&job.value),
        }
    }
}

impl Row for Message {
    const HEADERS: &'static [&'static str] =
        &["ID", "STATE", "AGE", "DUE", "DELIVERIES", "WORKER", "ERROR", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let id = if self.message_id.is_empty() { "-" } else { self.message_id.as_str() };
        [vec![id.to_owned()], self.state.cells(), vec![self.text.clone()]].concat()
    }
}

pub(super) async fn failed(queue: &Queue, limit: Option<usize>, printing: Printing) -> Result<(), Failure> {
    records::list(printing, records::limited(queue.jobs(JobState::Dead), limit), Message::from).await
}
