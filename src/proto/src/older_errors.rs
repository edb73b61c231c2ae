//! Derives facts from the messages of older releases, which have no fields for them. Nodes up to release `feb2c603` send only
//! the message of an error.
//!
//! No other code reads the message of an [`Error`]. New errors get their reason and fields where they are created.

use synod_types::{Error, ErrorCode, OutOfRange, Reason};

#[cfg(feature = "grpc")]
use crate::admin::v1::Replica;
#[cfg(feature = "grpc")]
use crate::controller::v1::Group;
#[cfg(feature = "grpc")]
use crate::controller::v1::RestoreProgress;

/// Whether a replica cannot apply its next log entry. Nodes up to release `6506583c` report this only in `problem`.
#[cfg(feature = "grpc")]
pub fn is_blocked(replica: &Replica) -> bool {
    replica.is_blocked.unwrap_or_else(|| replica.problem.starts_with("cannot apply the next log entry"))
}

/// The progress of the restore of a group. It is only in the message if the controller, the stored status or the custom
/// resource definition is of a release up to `6506583c`.
#[cfg(feature = "grpc")]
pub fn restore_progress(group: &Group) -> Option<RestoreProgress> {
    group.restore.clone().or_else(|| {
        if group.message.contains("cannot restore the backup: ") {
            return Some(RestoreProgress { percent: 0, failure: group.message.clone() });
        }
        let partitions = group.message.split("restoring the backup: ").skip(1);
        let percent = partitions.filter_map(|rest| rest.split_once('%')?.0.parse().ok()).min()?;
        Some(RestoreProgress { percent, failure: String::new() })
    })
}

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
