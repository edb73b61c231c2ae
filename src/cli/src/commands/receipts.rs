//! Receipts: they let a later command acknowledge a message of a queue or a stream.

use std::time::Duration;

use crate::exit::{Exit, Failure};
use crate::input;

/// The options of `nack`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Rejection {
    /// Time until the message can be delivered again [default: at once].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    pub(super) delay: Option<Duration>,
    /// Why the work has failed. The message keeps the first 1,024 bytes as its last error.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(super) error: String,
    /// The work has not failed: do not count this delivery toward the maximum.
    #[arg(long, conflicts_with_all = ["error", "never"])]
    pub(super) later: bool,
    /// The work cannot succeed: add the message to the failed ones at once.
    #[arg(long, conflicts_with = "delay")]
    pub(super) never: bool,
}

/// Fails unless the partition has accepted a receipt.
pub(super) fn check(is_accepted: bool) -> Result<(), Failure> {
    if is_accepted {
        return Ok(());
    }
    let message =
        "the receipt is not valid: the message was acknowledged, rejected, removed or delivered again";
    Err(Failure::new(Exit::CONDITION, message).hint("use the latest receipt of the message"))
}
