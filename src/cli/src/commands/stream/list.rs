//! `synod stream list`.

use std::time::SystemTime;

use serde::Serialize;
use synod_client::Stream;
use synod_client::stream::Listing;

use super::{Message, Selection};
use crate::commands::records;
use crate::exit::Failure;
use crate::input;
use crate::output::{Printing, Row};

/// List messages.
///
/// With --newest-first or --since, the table also has their times. JSON and YAML always have them.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Arguments {
    #[command(flatten)]
    selection: Selection,
    /// Start with this sequence number.
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0, hide_default_value = true)]
    from: u64,
    /// Maximum number of messages.
    #[arg(long, value_name = "NUMBER")]
    limit: Option<usize>,
    /// List backward, from the last message or from --from.
    #[arg(long)]
    newest_first: bool,
    /// Only messages from this time on, for example 2026-03-01T12:00:00Z, or 2h for two hours ago.
    #[arg(long, value_name = "TIME", value_parser = input::time)]
    since: Option<SystemTime>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct WithTime(Message);

impl Row for WithTime {
    const HEADERS: &'static [&'static str] = &["SEQUENCE", "SUBJECT", "TIME", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let Message { sequence, subject, time, text, .. } = &self.0;
        vec![sequence.to_string(), subject.clone(), time.clone(), text.clone()]
    }
}

impl Arguments {
    pub(super) async fn run(self, stream: &Stream, printing: Printing) -> Result<(), Failure> {
        let mut listing = Listing::default();
        listing.filter = self.selection.filter;
        listing.from_sequence = self.from;
        listing.since = self.since;
        listing.newest_first = self.newest_first;
        let messages = records::limited(stream.list(listing), self.limit);
        if self.newest_first || self.since.is_some() {
            records::list(printing, messages, |message| WithTime(Message::from(message))).await
        } else {
            records::list(printing, messages, Message::from).await
        }
    }
}
