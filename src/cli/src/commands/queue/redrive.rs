//! `synod queue redrive`.

use synod_client::Queue;
use synod_client::queue::dead_letter_job_id;

use crate::commands::messages::{print_redriven, redrive_each};
use crate::exit::{Exit, Failure};
use crate::output::Printing;

pub(super) async fn run(
    queue: &Queue,
    ids: &[String],
    discard: bool,
    printing: Printing,
) -> Result<(), Failure> {
    if ids.is_empty() {
        let moved = if discard { queue.discard_dead_letters().await? } else { queue.redrive().await? };
        return print_redriven(moved, discard, printing);
    }
    let redrive = async |id: &String| redrive_one(queue, id, discard).await;
    redrive_each(ids, discard, redrive, printing).await.map_err(|failure| match failure.exit {
        Exit::NOT_FOUND => {
            failure.hint("for a message that is not dead, use `synod queue retry` or `cancel`")
        }
        _ => failure,
    })
}

/// `id` is the ID of a message, or the number of a dead letter. Returns whether there was such a dead letter.
async fn redrive_one(queue: &Queue, id: &str, discard: bool) -> synod_client::Result<bool> {
    let number = match queue.job(id).await? {
        Some(job) => job.dead_letter_id,
        None => id.parse().ok(),
    };
    let Some(number) = number else { return Ok(false) };
    // Unlike the ID of the message, this one finds nothing after another client has retried the message.
    let dead_id = dead_letter_job_id(number);
    let previous = if discard { queue.cancel(&dead_id).await? } else { queue.retry(&dead_id).await? };
    Ok(previous.is_some())
}
