//! `synod queue status`, `pause` and `resume`.

use std::io::{IsTerminal as _, stderr};

use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::Summary;

use crate::commands::outcomes::Outcomes;
use crate::exit::Failure;
use crate::output::{
    Printing, Row, {self},
};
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
    const HEADERS: &'static [&'static str] = &["READY", "DELAYED", "RECEIVED", "DEAD", "WAITING"];

    fn cells(&self) -> Vec<String> {
        [self.ready, self.delayed, self.received, self.dead, self.waiting]
            .map(|count| count.to_string())
            .into()
    }
}

pub(super) async fn status(queue: &Queue, printing: Printing) -> Result<(), Failure> {
    let summary = queue.summary().await?;
    let Summary { ready, running: received, retrying, dead, waiting, suspects, paused, .. } = summary;
    let (delayed, oldest_ready_age_ms) =
        (summary.delayed + retrying, summary.oldest_ready_age.map(output::millis));
    let outcomes = summary.outcomes.into();
    let status = Status {
        ready,
        delayed,
        received,
        dead,
        waiting,
        retrying,
        oldest_ready_age_ms,
        suspects,
        outcomes,
        paused,
    };
    // Scripts read the table, so it always has the same columns.
    printing.printer().table(&status, std::slice::from_ref(&status))?;
    if paused {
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
    let Summary { ready, delayed, running, retrying, dead, waiting, paused, .. } = queue.summary().await?;
    Ok(!paused
        && ready + delayed + running + retrying + dead + waiting == 0
        && queue.stored_options().await?.is_none())
}

/// Explains why a command gets no message.
pub(super) async fn note_pause(queue: &Queue) {
    if queue.summary().await.is_ok_and(|summary| summary.paused) {
        explain_pause(queue);
    }
}

fn explain_pause(queue: &Queue) {
    notice(&format!(
        "note: queue {:?} is paused: `synod queue resume` continues its deliveries",
        queue.name()
    ));
}
