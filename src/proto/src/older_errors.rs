//! Derives the reason and the fields of an error from its message. Nodes up to release `feb2c603` send only the message.
//!
//! No other code reads the message of an error. New errors get their reason and fields where they are created.

use synod_types::internal::{OutOfRange, Reason};
use synod_types::{Error, ErrorCode};

/// Completes an error that has arrived without a reason and without fields.
pub(crate) fn complete(error: Error) -> Error {
    if let Some(reason) = reason(&error) {
        return error.with_reason(Some(reason));
    }
    if error.code() != ErrorCode::Invalid {
        return error;
    }
    // Names and keys are quoted, and can contain quotes.
    let unquoted = error.message().rsplit('"').next().unwrap_or_default().to_owned();
    let range = range(&unquoted);
    let words = unquoted.split([' ', ':', ',']);
    let names = words.filter(|word| word.ends_with("_ms") || word.starts_with("max_"));
    names.fold(error, |error, name| error.with_field(name, range))
}

fn reason(error: &Error) -> Option<Reason> {
    let message = error.message();
    Reason::ALL.iter().copied().filter(|reason| reason.code() == error.code()).find(|reason| match reason {
        Reason::TooManyRequests => message.contains("overloaded") || message.contains("too many"),
        Reason::OutdatedFence => message.contains("is outdated"),
        _ => reason.title().is_some_and(|title| message.starts_with(title)),
    })
}

fn range(message: &str) -> Option<OutOfRange> {
    let (value, bounds) = message.rsplit_once(" is ")?.1.split_once(": use ")?;
    let (min, max) = bounds.split_once(" to ")?;
    Some(OutOfRange { value: value.parse().ok()?, min: min.parse().ok()?, max: max.parse().ok()? })
}
