//! `synod queue status`, `pause` and `resume`.

use std::io::{IsTerminal as _, stderr};

use serde::Serialize;
use synod_client::Queue;
use synod_client::queue;

use crate::commands::outcomes::Outcomes;
use crate::exit::Failure;
use crate::output::{self, Printing, Row};
use crate::progress::notice;

/// The number of messages, for output.
#[derive(Serialize)]
struct Status {
    ready: u64,
    delayed: u64,
    received: u64,
    dead: u64,
    waiting: u64,
    /// A part of `delayed`.
    retrying: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_ready_age_ms: Option<u64>,
    /// A part of `ready`.
    suspects: u64,
    outcomes: Outcomes,
    paused: bool,
}

impl Row for Status {
    const HEADERS: &'static [&'static str] = &["READY", "DELAYED", "RECEIVED", "DEAD", "WAITING", "PAUSED"];

    fn cells(&self) -> Vec<String> {
        let counts = [self.ready, self.delayed, self.received, self.dead, self.waiting];
        let mut cells = Vec::from(counts.map(|count| count.to_string()));
        cells.push(output::yes_or_no(self.paused));
        cells
    }
}

impl From<queue::Status> for Status {
    fn from(status: queue::Status) -> Self {
        Self {
            ready: status.ready,
            delayed: status.delayed + status.retrying,
            received: status.running,
            dead: status.dead,
            waiting: status.waiting,
            retrying: status.retrying,
            oldest_ready_age_ms: status.oldest_ready_age.map(output::millis),
            suspects: status.suspects,
            outcomes: status.outcomes.into(),
            paused: status.paused,
        }
    }
}

pub(super) async fn status(queue: &Queue, printing: Printing) -> Result<(), Failure> {
    let status = Status::from(queue.status().await?);
    printing.printer().table(&status, std::slice::from_ref(&status))?;
    if status.paused {
        explain_pause(queue);
    }
    if status.outcomes.has_failures() && stderr().is_terminal() {
        notice(&format!("note: {}", status.outcomes.text()));
    }
    Ok(())
}

#[derive(Serialize)]
struct Pause {
    paused: bool,
    was_paused: bool,
}

pub(super) async fn set_paused(queue: &Queue, paused: bool, printing: Printing) -> Result<(), Failure> {
    if paused && is_unused(queue).await? {
        notice(&format!("note: queue {:?} has no jobs, workers or options: check its name", queue.name()));
    }
    let was_paused = if paused { queue.pause().await? } else { queue.resume().await? };
    let text = match (was_paused, paused) {
        (false, true) => "paused",
        (true, true) => "already paused",
        (true, false) => "resumed",
        (false, false) => "not paused",
    };
    printing.printer().result(&Pause { paused, was_paused }, text)
}

/// Such a queue looks like one with a misspelled name.
async fn is_unused(queue: &Queue) -> Result<bool, Failure> {
    let queue::Status { ready, delayed, running, retrying, dead, waiting, paused, .. } =
        queue.status().await?;
    Ok(!paused
        && ready + delayed + running + retrying + dead + waiting == 0
        && queue.stored_options().await?.is_none())
}

/// Explains why a command gets no message.
pub(super) async fn note_pause(queue: &Queue) {
    if queue.status().await.is_ok_and(|status| status.paused) {
        explain_pause(queue);
    }
}

fn explain_pause(queue: &Queue) {
    notice(&format!(
        "note: queue {:?} is paused: `synod queue resume` continues its deliveries",
        queue.name()
    ));
}
