//! `synod queue`.

use std::time::Duration;

use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::{Change, Counts, Message as QueueMessage, Options, Receive};

use super::collections::{self, Limits, Route};
use super::receipts;
use super::records::{self, Cleared, Value};
use super::versions::{self, Expected};
use super::watching::{self, Report, Since};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::{Encoding, Printing, RecordValue, Row};
use crate::target::{Access, Target};

/// Add messages to queues, receive and inspect them.
///
/// A received message is delivered again unless it is acknowledged in time. So each message is delivered at least once.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    expected: Expected,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Add messages at the end.
    Push {
        /// Name of the queue.
        name: String,
        /// The messages, strings.
        #[arg(required = true)]
        messages: Vec<String>,
        /// Add the messages at the front.
        #[arg(long)]
        front: bool,
        /// Priority, 0 to 255. Higher ones are delivered first.
        #[arg(long, value_name = "NUMBER", default_value_t = 0)]
        priority: u8,
        /// Time until the messages can be delivered [default: at once].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        delay: Option<Duration>,
        /// Time to live, for example 5m [default: as in the options].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        ttl: Option<Duration>,
    },
    /// Remove a message from the front and print it; exit code 3 if there is none.
    ///
    /// The message is acknowledged after it was printed. If that fails, it is delivered again.
    Receive {
        /// Name of the queue.
        name: String,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        max: u64,
        /// Maximum time to wait for a message [default: 0s].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        wait: Option<Duration>,
        /// Do not acknowledge. Print a receipt before each message, for ack, nack and extend.
        #[arg(long)]
        no_ack: bool,
        /// Time until a message is delivered again unless it is acknowledged, 100ms to 24h [default: 30s].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        visibility: Option<Duration>,
    },
    /// Remove a received message; exit code 4 if the receipt is no longer valid.
    Ack {
        /// Name of the queue.
        name: String,
        /// Receipt that `receive --no-ack` has printed.
        receipt: u64,
    },
    /// Return a received message to the queue; exit code 4 if the receipt is no longer valid.
    Nack {
        /// Name of the queue.
        name: String,
        /// Receipt that `receive --no-ack` has printed.
        receipt: u64,
        /// Time until the message can be delivered again [default: at once].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        delay: Option<Duration>,
    },
    /// Restart the visibility timeout of a message; exit code 4 if the receipt is no longer valid.
    Extend {
        /// Name of the queue.
        name: String,
        /// Receipt that `receive --no-ack` has printed.
        receipt: u64,
        /// Time until the message is delivered again unless it is acknowledged, 100ms to 24h.
        #[arg(long, value_name = "DURATION", value_parser = input::duration, default_value = "30s")]
        visibility: Duration,
    },
    /// Remove a message and then print it; exit code 3 if there is none.
    ///
    /// If the command fails in between, the message is lost.
    Pop {
        /// Name of the queue.
        name: String,
        /// Take the message from the end instead of the front.
        #[arg(long)]
        back: bool,
        /// Maximum time to wait for a message [default: 0s].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        wait: Option<Duration>,
    },
    /// List the messages without removing them.
    List {
        /// Name of the queue.
        name: String,
        /// List the dead letters: messages that were delivered too often.
        #[arg(long)]
        dead: bool,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Print the number of messages that are ready, delayed, received and dead.
    Status {
        /// Name of the queue.
        name: String,
    },
    /// Return all dead letters to the queue.
    Redrive {
        /// Name of the queue.
        name: String,
        /// Remove the dead letters instead.
        #[arg(long)]
        discard: bool,
    },
    /// Remove all messages.
    Clear {
        /// Name of the queue.
        name: String,
    },
    /// Print the version for --if-version: 0 if there is no data.
    Version {
        /// Name of the primitive.
        name: String,
    },
    /// Move a message to another queue atomically and print it; exit code 3 if there is none.
    Move {
        /// Name of the source.
        name: String,
        #[command(flatten)]
        route: Route,
    },
    /// Create the queue with options, or replace its options.
    #[command(mut_arg("max_len", collections::max_len_help("messages")))]
    #[command(mut_arg("default_ttl", collections::default_ttl_help("message")))]
    Configure {
        /// Name of the queue.
        name: String,
        #[command(flatten)]
        limits: Limits,
        /// Number of deliveries after which a message becomes a dead letter. 0: no limit.
        #[arg(long, value_name = "NUMBER", default_value_t = 0)]
        max_deliveries: u32,
    },
    /// Print every change until Ctrl-C.
    Watch {
        /// Name of the queue.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Push { name, .. }
            | Self::Receive { name, .. }
            | Self::Ack { name, .. }
            | Self::Nack { name, .. }
            | Self::Extend { name, .. }
            | Self::Pop { name, .. }
            | Self::List { name, .. }
            | Self::Status { name }
            | Self::Redrive { name, .. }
            | Self::Clear { name }
            | Self::Version { name, .. }
            | Self::Move { name, .. }
            | Self::Configure { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }
}

/// A message, for output.
#[derive(Serialize)]
struct Message {
    #[serde(flatten)]
    value: RecordValue,
    priority: u8,
    deliveries: u32,
    #[serde(skip)]
    text: String,
}

impl From<QueueMessage> for Message {
    fn from(QueueMessage { value, deliveries, priority }: QueueMessage) -> Self {
        let encoding = Encoding::default();
        Self { value: encoding.shown(&value), priority, deliveries, text: encoding.text(&value) }
    }
}

impl Row for Message {
    const HEADERS: &'static [&'static str] = &["PRIORITY", "DELIVERIES", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        vec![self.priority.to_string(), self.deliveries.to_string(), self.text.clone()]
    }
}

/// The number of messages, for output.
#[derive(Serialize)]
struct Status {
    ready: u64,
    delayed: u64,
    received: u64,
    dead: u64,
    waiting: u64,
}

impl Row for Status {
    const HEADERS: &'static [&'static str] = &["READY", "DELAYED", "RECEIVED", "DEAD", "WAITING"];

    fn cells(&self) -> Vec<String> {
        [self.ready, self.delayed, self.received, self.dead, self.waiting]
            .map(|count| count.to_string())
            .into()
    }
}

#[derive(Serialize)]
struct Moved {
    moved: u64,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, expected, printing, verb } = self;
        if expected.if_version.is_some()
            && matches!(verb, Verb::Receive { .. } | Verb::Pop { wait: Some(_), .. })
        {
            return Err(Failure::usage("this command does not support --if-version: use pop without --wait"));
        }
        if expected.if_version.is_some()
            && matches!(verb, Verb::Ack { .. } | Verb::Nack { .. } | Verb::Extend { .. })
        {
            return Err(Failure::usage("this command does not support --if-version: omit the option"));
        }
        let run = async |group| {
            let queue = expected.apply(access.queue(&group, verb.name().clone()), Queue::if_version);
            run(queue, verb, printing).await
        };
        target.with_group(&access.owner, None, run).await
    }
}

async fn run(queue: Queue, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    let mut printer = printing.printer();
    match verb {
        Verb::Push { messages, front, priority, delay, ttl, .. } => {
            let mut push = queue.push(messages).priority(priority);
            if front {
                push = push.front();
            }
            if let Some(delay) = delay {
                push = push.delay(delay);
            }
            if let Some(ttl) = ttl {
                push = push.ttl(ttl);
            }
            push.await?;
        }
        Verb::Receive { max, wait, no_ack, visibility, .. } => {
            let request = queue.receive().max(max).wait(wait.unwrap_or_default());
            let request = visibility.into_iter().fold(request, Receive::visibility);
            return receive(&queue, request, no_ack, printing).await;
        }
        Verb::Ack { receipt, .. } => receipts::check(queue.delivery(receipt).acknowledge().await?)?,
        Verb::Nack { receipt, delay, .. } => receipts::check(queue.delivery(receipt).reject(delay).await?)?,
        Verb::Extend { receipt, visibility, .. } => queue.delivery(receipt).extend(visibility).await?,
        Verb::Pop { name, back, wait } => {
            let popped = match wait {
                Some(wait) if back => queue.pop_back_wait(wait).await?,
                Some(wait) => queue.pop_wait(wait).await?,
                None if back => queue.pop_back(1).await?.pop(),
                None => queue.pop(1).await?.pop(),
            };
            let missing = || Failure::not_found(format!("queue {name:?} has no message"));
            let value = popped.as_ref().ok_or_else(missing)?;
            printer.line_or(&Value::new(value), &Encoding::default().text(value))?;
        }
        Verb::List { dead, limit, .. } => {
            let messages = if dead { queue.dead_letters() } else { queue.messages() };
            records::list(printing, records::limited(messages, limit), Message::from).await?;
        }
        Verb::Status { .. } => {
            let Counts { ready, delayed, received, dead, waiting } = queue.counts().await?;
            let status = Status { ready, delayed, received, dead, waiting };
            printer.table(&status, std::slice::from_ref(&status))?;
        }
        Verb::Redrive { discard, .. } => {
            let moved = if discard { queue.discard_dead_letters().await? } else { queue.redrive().await? };
            printer.result(&Moved { moved }, "")?;
        }
        Verb::Clear { .. } => printer.result(&Cleared { removed: queue.clear().await? }, "")?,
        Verb::Version { .. } => versions::print(queue.version().await?, printing)?,
        Verb::Move { name, route, .. } => {
            let (from, to) = route.ends();
            collections::print_moved(&name, queue.move_to(&route.destination, from, to).await?, printing)?;
        }
        Verb::Configure { limits: Limits { max_len, default_ttl }, max_deliveries, .. } => {
            queue.configure(Options { max_len, default_ttl, max_deliveries }).await?
        }
        Verb::Watch { from, .. } => watching::changes(from.apply(queue.events()), printing, report).await?,
    }
    Ok(Exit::SUCCESS)
}

async fn receive(queue: &Queue, request: Receive, no_ack: bool, printing: Printing) -> Result<Exit, Failure> {
    let messages = request.await?;
    if messages.is_empty() {
        return Err(Failure::not_found(format!("queue {:?} has no message", queue.name())));
    }
    let mut printer = printing.printer();
    for message in &messages {
        let (value, text) = (Value::new(&message.value), Encoding::default().text(&message.value));
        if no_ack {
            receipts::print(printing, &message.receipt().to_string(), message.deliveries, &value, &text)?;
        } else {
            printer.line_or(&value, &text)?;
            message.acknowledge().await?;
        }
    }
    Ok(Exit::SUCCESS)
}

#[derive(Serialize)]
struct Record {
    event: &'static str,
    count: u64,
}

fn report(change: Change) -> Report<Record> {
    let (event, count) = match change {
        Change::Pushed { count } => ("pushed", count),
        Change::Delivered { count } => ("delivered", count),
        Change::Popped { count } => ("popped", count),
        Change::Acknowledged { count } => ("acknowledged", count),
        Change::Returned { count } => ("returned", count),
        Change::DeadLettered { count } => ("dead_lettered", count),
        Change::Redriven { count } => ("redriven", count),
        Change::Discarded { count } => ("discarded", count),
        Change::DelayEnded => ("delay_ended", 1),
        Change::Expired => ("expired", 1),
        _ => ("cleared", 0),
    };
    let text = if event == "cleared" { event.to_owned() } else { format!("{event} {count}") };
    Report { text, record: Record { event, count } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_printed_as_one_line() {
        assert_eq!(report(Change::Pushed { count: 3 }).text, "pushed 3");
        assert_eq!(report(Change::Popped { count: 2 }).text, "popped 2");
        assert_eq!(report(Change::Acknowledged { count: 1 }).text, "acknowledged 1");
        assert_eq!(report(Change::Cleared).text, "cleared");
    }
}
