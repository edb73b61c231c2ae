//! `synod stream`.

mod consumers;
mod follow;
mod list;
mod options;
mod receipts;

use serde::Serialize;
use synod_client::stream::{Change, Info, Message as StreamMessage, Purge};
use synod_client::{ErrorCode, Stream};

use self::options::StreamOptions;
pub(super) use self::receipts::receipt_of;
use super::bulk::{Collection, Export, Import};
use super::configure::Configure;
use super::records::Cleared;
use super::removed;
use super::show::Show;
use super::verbs::{Call, Verbs};
use super::watching::{Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::ValueArgument;
use crate::output::{self, Encoding, RecordValue, Row};

/// Publish messages to streams, read them, and manage consumers.
///
/// A message has a subject such as orders.eu.17. In filters, * matches one part, and > at the end matches one or more.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add a message at the end and print its sequence number.
    Publish {
        /// The subject.
        subject: String,
        #[command(flatten)]
        value: ValueArgument,
        /// Do not store the message if one with this ID was published recently.
        #[arg(long, value_name = "ID")]
        message_id: Option<String>,
        /// Publish only if the last message has this sequence number; otherwise exit with code 4.
        #[arg(long, value_name = "SEQUENCE")]
        if_last: Option<u64>,
    },
    /// Print a message; exit code 3 if it does not exist.
    Get {
        /// Sequence number of the message.
        #[arg(required_unless_present = "last")]
        sequence: Option<u64>,
        /// Print the last message of this subject instead.
        #[arg(long, value_name = "SUBJECT", conflicts_with = "sequence")]
        last: Option<String>,
        #[command(flatten)]
        show: Show,
    },
    /// Remove a message; exit code 3 if it does not exist.
    Remove {
        /// Sequence number of the message.
        sequence: u64,
    },
    List(list::Arguments),
    /// Print the size of the stream.
    Status,
    /// Create a stream with options, or change the given options.
    Configure(Configure<StreamOptions>),
    /// Remove messages, and print their number.
    Purge {
        /// Only messages whose subject matches [default: all].
        #[arg(long)]
        filter: Option<String>,
        /// Remove only messages before this sequence number.
        #[arg(long, value_name = "SEQUENCE")]
        before: Option<u64>,
        /// Do not remove the last messages that match.
        #[arg(long, value_name = "NUMBER", default_value_t = 0, hide_default_value = true)]
        keep: u64,
    },
    /// Add messages at the end, from JSON, YAML or CSV with the columns subject and value.
    Import(Import),
    /// Write the subject, value and headers of all messages as JSON lines, JSON or CSV, for import.
    Export(Export),
    Follow(follow::Arguments),
    #[command(flatten)]
    Consumer(consumers::Verb),
    #[command(flatten)]
    Receipt(receipts::Verb),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

/// The option `--filter`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Selection {
    /// Only messages whose subject matches [default: all].
    #[arg(long, default_value = "", hide_default_value = true)]
    filter: String,
}

/// A message, for output.
#[derive(Serialize)]
struct Message {
    sequence: u64,
    subject: String,
    #[serde(flatten)]
    value: RecordValue,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
    time: String,
    #[serde(skip)]
    text: String,
}

impl Message {
    fn new(
        StreamMessage { sequence, subject, payload, headers, time, .. }: &StreamMessage,
        encoding: Encoding,
    ) -> Self {
        Self {
            sequence: *sequence,
            subject: subject.clone(),
            value: encoding.shown(payload),
            headers: headers.clone(),
            time: output::time(*time),
            text: encoding.text(payload),
        }
    }
}

impl From<StreamMessage> for Message {
    fn from(message: StreamMessage) -> Self {
        Self::new(&message, Encoding::default())
    }
}

impl Row for Message {
    const HEADERS: &'static [&'static str] = &["SEQUENCE", "SUBJECT", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        vec![self.sequence.to_string(), self.subject.clone(), self.text.clone()]
    }
}

/// The size of a stream, for output.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    messages: u64,
    bytes: u64,
    first_sequence: u64,
    last_sequence: u64,
    subjects: u64,
    consumers: u64,
}

impl Row for Status {
    const HEADERS: &'static [&'static str] = &["MESSAGES", "BYTES", "FIRST", "LAST", "SUBJECTS", "CONSUMERS"];

    fn cells(&self) -> Vec<String> {
        let Self { messages, bytes, first_sequence, last_sequence, subjects, consumers } = self;
        [messages, bytes, first_sequence, last_sequence, subjects, consumers].map(ToString::to_string).into()
    }
}

#[derive(Serialize)]
struct Published {
    sequence: u64,
    duplicate: bool,
}

impl Verbs for Verb {
    const NOUN: &str = "stream";

    fn hides_absence(&self) -> bool {
        use consumers::Verb::{Consumers, Failed, Pending, Redrive};
        matches!(
            self,
            Self::List(_)
                | Self::Status
                | Self::Follow(_)
                | Self::Consumer(Consumers | Pending { .. } | Failed { .. } | Redrive { .. })
        )
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let (stream, printing) = (call.stream(), call.printing);
        let mut printer = printing.printer();
        match self {
            Self::Publish { subject, value, message_id, if_last } => {
                let mut publish = stream.publish(subject, value.read()?);
                if let Some(id) = message_id {
                    publish = publish.message_id(id);
                }
                if let Some(sequence) = if_last {
                    publish = publish.if_last(sequence);
                }
                let published = publish.await.map_err(not_published)?;
                let (sequence, duplicate) = (published.sequence, published.is_duplicate);
                printer.result(&Published { sequence, duplicate }, &sequence.to_string())?;
            }
            Self::Get { sequence, last, show } => {
                let message = get(&stream, sequence.unwrap_or(0), last).await?;
                show.print_record(printing, &message.payload, &Message::new(&message, show.encoding))?;
            }
            Self::Remove { sequence } => {
                if !stream.remove(sequence).await? {
                    return Err(missing(&stream, &format!("message {sequence}")));
                }
            }
            Self::List(list) => list.run(&stream, printing).await?,
            Self::Status => {
                let Info { messages, bytes, first_sequence, last_sequence, subjects, consumers, .. } =
                    stream.info().await?;
                let status = Status { messages, bytes, first_sequence, last_sequence, subjects, consumers };
                printer.table(&status, std::slice::from_ref(&status))?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, options| call.stream().configure(options.into()).await)
                    .await?;
            }
            Self::Purge { filter, before, keep } => {
                let removed = purge(stream.purge().keep(keep), filter, before).await?;
                removed::report_count(removed, "message");
                printer.result(&Cleared { removed }, &removed.to_string())?;
            }
            Self::Import(import) => import.run(Collection::Stream(stream), call).await?,
            Self::Export(export) => export.run(Collection::Stream(stream), call).await?,
            Self::Follow(follow) => follow.run(&stream, printing).await?,
            Self::Consumer(verb) => verb.run(stream, printing).await?,
            Self::Receipt(verb) => verb.run(&stream, printing).await?,
            Self::Watch(from) => from.watch(stream.events(), printing, report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}

async fn get(stream: &Stream, sequence: u64, last: Option<String>) -> Result<StreamMessage, Failure> {
    let (what, found) = match last {
        Some(subject) => (format!("subject {subject:?}"), stream.last(subject).await?),
        None => (format!("message {sequence}"), stream.get(sequence).await?),
    };
    found.ok_or_else(|| missing(stream, &what))
}

fn missing(stream: &Stream, what: &str) -> Failure {
    Failure::not_found(format!("{what} not found in stream {:?}", stream.name()))
}

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "camelCase")]
enum Record {
    Published { count: u64, sequence: u64 },
    Delivered { count: u64 },
    Failed { consumer: String, sequence: u64 },
    Removed { sequence: u64 },
    Purged { count: u64, filter: String, from: u64, before: u64 },
    Deleted,
}

fn report(change: Change) -> Report<Record> {
    let (text, record) = match change {
        Change::Published { count, last_sequence: sequence } => {
            (format!("published {count}, last {sequence}"), Record::Published { count, sequence })
        }
        Change::Delivered { count } => (format!("delivered {count}"), Record::Delivered { count }),
        Change::Failed { consumer, sequence } => {
            let name = Encoding::default().text(consumer.as_bytes());
            (format!("failed {sequence} at {name}"), Record::Failed { consumer, sequence })
        }
        Change::Removed { sequence } => (format!("removed {sequence}"), Record::Removed { sequence }),
        Change::Purged { count, filter, sequences } => {
            let (from, before) = (sequences.start, sequences.end);
            (format!("purged {count} before {before}"), Record::Purged { count, filter, from, before })
        }
        _ => ("deleted".to_owned(), Record::Deleted),
    };
    Report { text, record }
}

/// Adds the remedies for a full stream to the general hint, because other limits have the same code.
fn not_published(error: synod_client::Error) -> Failure {
    const REMEDIES: &str = "if the stream is full, let its consumers catch up, or use `synod stream configure` with a higher limit or --discard-old";
    let is_exhausted = error.code() == ErrorCode::ResourceExhausted;
    let failure = Failure::from(error);
    if !is_exhausted {
        return failure;
    }
    let general = failure.hint.as_ref().map(|hint| format!("; otherwise: {hint}")).unwrap_or_default();
    failure.hint(format!("{REMEDIES}{general}"))
}

/// Applies the options that are set. An explicit 0 or empty text is not the same as no option.
fn purge(mut request: Purge, filter: Option<String>, before: Option<u64>) -> Purge {
    if let Some(filter) = filter {
        request = request.filter(filter);
    }
    if let Some(before) = before {
        request = request.before(before);
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        assert_eq!(report(Change::Published { count: 2, last_sequence: 7 }).text, "published 2, last 7");
        assert_eq!(report(Change::Removed { sequence: 7 }).text, "removed 7");
        let purged = Change::Purged { count: 2, filter: String::new(), sequences: 0..7 };
        assert_eq!(report(purged).text, "purged 2 before 7");
        assert_eq!(report(Change::Deleted).text, "deleted");
    }
}
