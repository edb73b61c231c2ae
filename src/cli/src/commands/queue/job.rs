//! `synod queue get`, `cancel` and `retry`: the verbs for one message.

use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::JobState;

use super::list::Message;
use crate::exit::{Exit, Failure};
use crate::output::Printing;

/// The argument that selects a message.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Job {
    /// ID of the message, from `push`, `list` or `failed`.
    id: String,
}

#[derive(Serialize)]
struct Changed {
    previous_state: String,
}

impl Job {
    pub(super) async fn get(self, queue: &Queue, printing: Printing) -> Result<(), Failure> {
        let mut message = Message::from(queue.job(&self.id).await?.ok_or_else(|| self.missing(queue))?);
        message.state.shows_whole_error = true;
        printing.printer().table(&message, std::slice::from_ref(&message))
    }

    pub(super) async fn cancel(self, queue: &Queue, printing: Printing) -> Result<(), Failure> {
        let previous = queue.cancel(&self.id).await?.ok_or_else(|| self.missing(queue))?;
        printing.printer().result(&Changed { previous_state: previous.to_string() }, "")
    }

    pub(super) async fn retry(self, queue: &Queue, printing: Printing) -> Result<(), Failure> {
        let previous = queue.retry(&self.id).await?.ok_or_else(|| self.missing(queue))?;
        if previous == JobState::Running {
            let failure = Failure::new(Exit::CONDITION, format!("message {:?} is running", self.id));
            return Err(failure.hint("`synod queue get` shows its worker"));
        }
        printing.printer().result(&Changed { previous_state: previous.to_string() }, "")
    }

    fn missing(&self, queue: &Queue) -> Failure {
        Failure::not_found(format!("message {:?} not found in queue {:?}", self.id, queue.name())).hint(
            "a queue does not keep finished messages; `synod queue list --all` shows the IDs of the others",
        )
    }
}
