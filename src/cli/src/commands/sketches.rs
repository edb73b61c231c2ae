//! What the commands of the probabilistic types share.

use std::time::Duration;

use serde::Serialize;
use synod_client::bloom::Change;

use super::removed;
use super::verbs::Call;
use super::watching::Report;
use crate::exit::Failure;
use crate::input;

/// The commands that remove all data.
#[derive(clap::Subcommand)]
pub(super) enum Removal {
    /// Set the time after which all data is removed. The options stay.
    Expire {
        /// Name of the primitive.
        name: String,
        /// Time to live [default: no expiry].
        #[arg(value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Remove all data. The options stay.
    Reset {
        /// Name of the primitive.
        name: String,
    },
}

/// Awaits the reset of a sketch, and reports its previous size.
pub(super) async fn reset(
    call: Call<'_>,
    reset: impl Future<Output = synod_client::Result<()>>,
) -> Result<(), Failure> {
    let what = removed::describe_primitive(call.group, call.kind, call.name).await;
    reset.await?;
    match what {
        Some(what) => removed::report(&format!("all data of {what}")),
        None => removed::report_missing(call.kind, call.name),
    }
    Ok(())
}

/// A change, for output.
#[derive(Serialize)]
pub(super) struct Changed {
    event: &'static str,
}

pub(super) fn report(change: Change) -> Report<Changed> {
    let event = match change {
        Change::Updated => "updated",
        Change::Deleted => "deleted",
    };
    Report { text: event.to_owned(), record: Changed { event } }
}
