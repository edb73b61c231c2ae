//! `synod queue redrive`.

use std::collections::HashMap;

use synod_client::Queue;
use synod_client::queue::dead_letter_job_id;

use crate::commands::messages::{print_redriven, redrive_each};
use crate::exit::{Exit, Failure};
use crate::output::Printing;

const NOUN: &str = "dead letter";

/// What an argument names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Named {
    /// The dead letter with this number, if there is one.
    DeadLetter(u64),
    LiveMessage,
    Nothing,
}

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
    // All of them first, so that an ambiguous one changes nothing.
    let mut named = HashMap::new();
    for id in ids {
        named.insert(id, look_up(queue, id).await?);
    }
    let redrive = async |id: &String| match named.get(id) {
        Some(Named::DeadLetter(number)) => redrive_one(queue, *number, discard).await,
        _ => Ok(false),
    };
    let result = redrive_each(NOUN, ids, discard, redrive, printing).await;
    result.map_err(|failure| match failure.exit {
        Exit::NOT_FOUND if named.values().any(|named| *named == Named::LiveMessage) => {
            failure.hint("for a message that is not dead, use `synod queue retry` or `cancel`")
        }
        Exit::NOT_FOUND => failure.hint("`synod queue failed` lists their IDs"),
        _ => failure,
    })
}

/// `id` is `@dead-NUMBER`, the ID of a message, or the plain number of a dead letter. Fails if the last two name different messages.
async fn look_up(queue: &Queue, id: &str) -> Result<Named, Failure> {
    // To look such an ID up, the client would list all dead letters.
    if let Some(number) = id.strip_prefix("@dead-").and_then(|digits| digits.parse().ok()) {
        return Ok(Named::DeadLetter(number));
    }
    let as_number = id.parse().ok();
    let Some(job) = queue.job(id).await? else {
        return Ok(as_number.map_or(Named::Nothing, Named::DeadLetter));
    };
    if let Some(number) = as_number
        && job.dead_letter_id != Some(number)
    {
        let other = dead_letter_job_id(number);
        if queue.job(&other).await?.is_some() {
            let message = format!("{id} is the ID of one message, and the number of another, which is dead");
            let hint =
                format!("for the number, pass {other}; for the ID, use `synod queue retry` or `cancel`");
            return Err(Failure::usage(message).hint(hint));
        }
    }
    Ok(job.dead_letter_id.map_or(Named::LiveMessage, Named::DeadLetter))
}

/// Returns whether there was a dead letter with this number.
async fn redrive_one(queue: &Queue, number: u64, discard: bool) -> synod_client::Result<bool> {
    // Unlike the ID of the message, this one finds nothing after another client has retried the message.
    let dead_id = dead_letter_job_id(number);
    let previous = if discard { queue.cancel(&dead_id).await? } else { queue.retry(&dead_id).await? };
    Ok(previous.is_some())
}
