//! Receipts: they let a later command acknowledge a message of a queue or a stream.

use crate::exit::{Exit, Failure};

/// Fails unless the partition has accepted a receipt.
pub(super) fn check(is_accepted: bool) -> Result<(), Failure> {
    if is_accepted {
        return Ok(());
    }
    let message =
        "the receipt is not valid: the message was acknowledged, rejected, removed or delivered again";
    Err(Failure::new(Exit::CONDITION, message).hint("use the latest receipt of the message"))
}
