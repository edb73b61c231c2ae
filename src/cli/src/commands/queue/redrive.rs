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

/// Returns whether there was such a dead letter.
async fn redrive_one(queue: &Queue, id: &str, discard: bool) -> synod_client::Result<bool> {
    let Some(number) = number_of(queue, id).await? else { return Ok(false) };
    // Unlike the ID of the message, this one finds nothing after another client has retried the message.
    let dead_id = dead_letter_job_id(number);
    let previous = if discard { queue.cancel(&dead_id).await? } else { queue.retry(&dead_id).await? };
    Ok(previous.is_some())
}

/// Returns the number of a dead letter. `id` is `@dead-NUMBER`, the ID of its message, or else the plain number.
async fn number_of(queue: &Queue, id: &str) -> synod_client::Result<Option<u64>> {
    // To look such an ID up, the client would list all dead letters.
    if let Some(number) = id.strip_prefix("@dead-").and_then(|digits| digits.parse().ok()) {
        return Ok(Some(number));
    }
    let of_message = queue.job(id).await?.and_then(|job| job.dead_letter_id);
    Ok(of_message.or(id.parse().ok()))
}
