//! Receipts: they let a later command acknowledge a message of a queue or a stream.

use serde::Serialize;

use crate::exit::{Exit, Failure};
use crate::output::Printing;

/// A message that is not acknowledged, for output.
#[derive(Serialize)]
struct Received<'a, M> {
    receipt: &'a str,
    deliveries: u32,
    #[serde(flatten)]
    message: &'a M,
}

/// Prints a message after its receipt.
pub(super) fn print(
    printing: Printing,
    receipt: &str,
    deliveries: u32,
    message: &impl Serialize,
    text: &str,
) -> Result<(), Failure> {
    printing.printer().line_or(&Received { receipt, deliveries, message }, &format!("{receipt} {text}"))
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
