//! `synod stream`.

mod options;
mod receipts;

use std::time::Duration;

use serde::Serialize;
use synod_client::Stream;
use synod_client::stream::{Change, ConsumerInfo, Info, Message as StreamMessage, Purge, StartAt};

use self::options::{ConsumerLimits, StreamOptions};
use super::records::{self, Cleared};
use super::watching::{self, Report, Since};
use crate::exit::{Exit, Failure};
use crate::input::{self, ValueArgument};
use crate::output::{Encoding, Printing, RecordValue, Row};
use crate::target::{Access, Target};

/// Publish messages to streams, read them, and manage consumers.
///
/// A message has a subject such as orders.eu.17. In filters, * matches one part, and > at the end matches one or more.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Add a message at the end and print its sequence number.
    Publish {
        /// Name of the stream.
        name: String,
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
        /// Name of the stream.
        name: String,
        /// Sequence number of the message.
        #[arg(required_unless_present = "last")]
        sequence: Option<u64>,
        /// Print the last message of this subject instead.
        #[arg(long, value_name = "SUBJECT", conflicts_with = "sequence")]
        last: Option<String>,
    },
    /// Remove a message; exit code 3 if it does not exist.
    Remove {
        /// Name of the stream.
        name: String,
        /// Sequence number of the message.
        sequence: u64,
    },
    /// List messages.
    List {
        /// Name of the stream.
        name: String,
        #[command(flatten)]
        selection: Selection,
        /// Start with this sequence number.
        #[arg(long, value_name = "SEQUENCE", default_value_t = 0, hide_default_value = true)]
        from: u64,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Print the size of the stream.
    Status {
        /// Name of the stream.
        name: String,
    },
    /// Create a stream with options, or replace them.
    Configure {
        /// Name of the stream.
        name: String,
        #[command(flatten)]
        options: Box<StreamOptions>,
    },
    /// Remove messages, and print their number.
    Purge {
        /// Name of the stream.
        name: String,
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
    /// Create a consumer: a named position in the stream.
    CreateConsumer {
        /// Name of the stream.
        name: String,
        /// Name of the consumer.
        consumer: String,
        #[command(flatten)]
        selection: Selection,
        /// Start with the next message that is published [default: with the first one of the stream].
        #[arg(long)]
        new: bool,
        #[command(flatten)]
        limits: Box<ConsumerLimits>,
    },
    /// List consumers.
    Consumers {
        /// Name of the stream.
        name: String,
    },
    /// Delete a consumer.
    DeleteConsumer {
        /// Name of the stream.
        name: String,
        /// Name of the consumer.
        consumer: String,
    },
    /// Print the next messages of a consumer; exit code 3 if there is none.
    ///
    /// A message is acknowledged after it was printed. If that fails, it is delivered again.
    Fetch {
        /// Name of the stream.
        name: String,
        /// Name of the consumer.
        consumer: String,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        max: u64,
        /// Maximum time to wait for a message [default: 0s].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        wait: Option<Duration>,
        /// Do not acknowledge. Print a receipt before each message, for ack, nack, extend and terminate.
        #[arg(long)]
        no_ack: bool,
    },
    #[command(flatten)]
    Receipt(receipts::Verb),
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the stream.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The option `--filter`.
#[derive(clap::Args)]
#[group(skip)]
struct Selection {
    /// Only messages whose subject matches [default: all].
    #[arg(long, default_value = "", hide_default_value = true)]
    filter: String,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Publish { name, .. }
            | Self::Get { name, .. }
            | Self::Remove { name, .. }
            | Self::List { name, .. }
            | Self::Status { name }
            | Self::Configure { name, .. }
            | Self::Purge { name, .. }
            | Self::CreateConsumer { name, .. }
            | Self::Consumers { name }
            | Self::DeleteConsumer { name, .. }
            | Self::Fetch { name, .. }
            | Self::Watch { name, .. } => name,
            Self::Receipt(verb) => &verb.fetched().name,
        }
    }
}

/// A message, for output.
#[derive(Serialize)]
struct Message {
    sequence: u64,
    subject: String,
    #[serde(flatten)]
    value: RecordValue,
    #[serde(skip)]
    text: String,
}

impl From<StreamMessage> for Message {
    fn from(StreamMessage { sequence, subject, payload, .. }: StreamMessage) -> Self {
        let encoding = Encoding::default();
        Self { sequence, subject, value: encoding.shown(&payload), text: encoding.text(&payload) }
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

/// A consumer, for output.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Consumer {
    name: String,
    filters: Vec<String>,
    next_sequence: u64,
    pending: u64,
    waiting: u64,
}

impl From<ConsumerInfo> for Consumer {
    fn from(info: ConsumerInfo) -> Self {
        let ConsumerInfo { name, options, next_sequence, pending, waiting, .. } = info;
        Self { name, filters: options.filters, next_sequence, pending, waiting }
    }
}

impl Row for Consumer {
    const HEADERS: &'static [&'static str] = &["NAME", "FILTERS", "NEXT", "PENDING", "WAITING"];

    fn cells(&self) -> Vec<String> {
        let name = Encoding::default().text(self.name.as_bytes());
        let numbers = [self.next_sequence, self.pending, self.waiting].map(|number| number.to_string());
        [vec![name, self.filters.join(",")], numbers.into()].concat()
    }
}

#[derive(Serialize)]
struct Published {
    sequence: u64,
    duplicate: bool,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, printing, verb } = self;
        let run = async |group| {
            let stream = access.stream(&group, verb.name().clone());
            run(stream, verb, printing).await
        };
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(stream: Stream, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    let mut printer = printing.printer();
    match verb {
        Verb::Publish { subject, value, message_id, if_last, .. } => {
            let mut publish = stream.publish(subject, value.read()?);
            if let Some(id) = message_id {
                publish = publish.message_id(id);
            }
            if let Some(sequence) = if_last {
                publish = publish.if_last(sequence);
            }
            let published = publish.await?;
            let (sequence, duplicate) = (published.sequence, published.is_duplicate);
            printer.result(&Published { sequence, duplicate }, &sequence.to_string())?;
        }
        Verb::Get { sequence, last, .. } => get(&stream, sequence.unwrap_or(0), last, printing).await?,
        Verb::Remove { sequence, .. } => {
            if !stream.remove(sequence).await? {
                return Err(missing(&stream, &format!("message {sequence}")));
            }
        }
        Verb::List { selection, from, limit, .. } => {
            let messages = stream.messages_of(selection.filter, from);
            records::list(printing, records::limited(messages, limit), Message::from).await?;
        }
        Verb::Status { .. } => {
            let Info { messages, bytes, first_sequence, last_sequence, subjects, consumers, .. } =
                stream.info().await?;
            let status = Status { messages, bytes, first_sequence, last_sequence, subjects, consumers };
            printer.table(&status, std::slice::from_ref(&status))?;
        }
        Verb::Configure { options, .. } => stream.configure((*options).into()).await?,
        Verb::Purge { filter, before, keep, .. } => {
            let removed = purge(stream.purge().keep(keep), filter, before).await?;
            printer.result(&Cleared { removed }, "")?;
        }
        Verb::CreateConsumer { consumer, selection, new, limits, .. } => {
            let mut create = stream.consumer(consumer).options((*limits).into());
            if !selection.filter.is_empty() {
                create = create.filter(selection.filter);
            }
            create.start(if new { StartAt::New } else { StartAt::First }).await?;
        }
        Verb::Consumers { .. } => {
            records::list(printing, stream.consumers(), Consumer::from).await?;
        }
        Verb::DeleteConsumer { consumer, .. } => {
            if !stream.existing_consumer(&*consumer).delete().await? {
                return Err(Failure::not_found(format!("consumer {consumer:?} does not exist")));
            }
        }
        Verb::Fetch { consumer, max, wait, no_ack, .. } => {
            return fetch(&stream, &consumer, max, wait, no_ack, printing).await;
        }
        Verb::Receipt(verb) => verb.run(&stream, printing).await?,
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(stream.events()), printing, report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}

async fn get(
    stream: &Stream,
    sequence: u64,
    last: Option<String>,
    printing: Printing,
) -> Result<(), Failure> {
    let (what, found) = match last {
        Some(subject) => (format!("subject {subject:?}"), stream.last(subject).await?),
        None => (format!("message {sequence}"), stream.get(sequence).await?),
    };
    let message = Message::from(found.ok_or_else(|| missing(stream, &what))?);
    printing.printer().line_or(&message, &message.text)
}

fn missing(stream: &Stream, what: &str) -> Failure {
    Failure::not_found(format!("{what} not found in stream {:?}", stream.name()))
}

async fn fetch(
    stream: &Stream,
    consumer: &str,
    max: u64,
    wait: Option<Duration>,
    no_ack: bool,
    printing: Printing,
) -> Result<Exit, Failure> {
    let deliveries =
        stream.existing_consumer(consumer).fetch().max(max).wait(wait.unwrap_or_default()).await?;
    if deliveries.is_empty() {
        return Err(Failure::not_found(format!("consumer {consumer:?} has no message")));
    }
    let mut printer = printing.printer();
    for delivery in &deliveries {
        let message = Message::from(delivery.message.clone());
        if no_ack {
            let receipt = receipts::receipt_of(delivery);
            super::receipts::print(printing, &receipt, delivery.deliveries, &message, &message.text)?;
        } else {
            printer.line_or(&message, &message.text)?;
            delivery.acknowledge().await?;
        }
    }
    Ok(Exit::SUCCESS)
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
