//! `synod queue redrive`.

use std::cell::Cell;

use synod_client::Queue;
use synod_client::queue::dead_letter_job_id;

use crate::commands::messages::{print_redriven, redrive_each};
use crate::exit::{Exit, Failure};
use crate::output::Printing;

const NOUN: &str = "dead letter";

/// Each ID is `@dead-NUMBER`, the ID of a message, or else the plain number of a dead letter.
pub(super) async fn run(
    queue: &Queue,
    ids: &[String],
    discard: bool,
    printing: Printing,
) -> Result<(), Failure> {
    if ids.is_empty() {
        let moved = if discard { queue.discard_dead_letters().await? } else { queue.redrive().await? };
        return print_redriven(NOUN, moved, discard, printing);
    }
    let names_live_message = Cell::new(false);
    let redrive = async |id: &String| -> synod_client::Result<bool> {
        // To look an ID with a number up, the client would list all dead letters.
        if let Some(number) = id.strip_prefix("@dead-").and_then(|digits| digits.parse().ok()) {
            return redrive_one(queue, number, discard).await;
        }
        let job = queue.job(id).await?;
        let of_message = job.as_ref().and_then(|job| job.dead_letter_id);
        if job.is_some() && of_message.is_none() {
            names_live_message.set(true);
        }
        match of_message.or(id.parse().ok()) {
            Some(number) => redrive_one(queue, number, discard).await,
            None => Ok(false),
        }
    };
    let result = redrive_each(NOUN, ids, discard, redrive, printing).await;
    result.map_err(|failure| match failure.exit {
        Exit::NOT_FOUND if names_live_message.get() => {
            failure.hint("for a message that is not dead, use `synod queue retry` or `cancel`")
        }
        Exit::NOT_FOUND => failure.hint("`synod queue failed` lists their IDs"),
        _ => failure,
    })
}

/// Returns whether there was a dead letter with this number.
async fn redrive_one(queue: &Queue, number: u64, discard: bool) -> synod_client::Result<bool> {
    // Unlike the ID of the message, this one finds nothing after another client has retried the message.
    let dead_id = dead_letter_job_id(number);
    let previous = if discard { queue.cancel(&dead_id).await? } else { queue.retry(&dead_id).await? };
    Ok(previous.is_some())
}
