//! `synod queue`.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::{
    Change, Counts, DeadLetter, Message as QueueMessage, Options, Push, ReadyMessage, Receive,
};

use super::bulk::{Collection, Export, Import};
use super::collections::{self, Limits, Route};
use super::configure::Configure;
use super::messages::{self, Cause, Source, Take};
use super::receipts;
use super::records::{self, Cleared};
use super::show::{Show, Shown};
use super::verbs::{Call, Verbs};
use super::versions::{self, Expected};
use super::watching::{Report, Since};
use super::worker::Worker;
use crate::exit::{Exit, Failure};
use crate::output::{self, Encoding, Printing, RecordValue, Row};
use crate::stop::Stop;
use crate::{input, progress};

/// Add messages to queues, receive and inspect them.
///
/// A received message is delivered again unless it is acknowledged in time. So each message is delivered at least once.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Add messages at the end.
    Push {
        /// The messages; - reads one from standard input.
        #[arg(required = true, value_parser = input::data())]
        messages: Vec<Bytes>,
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
        /// Maximum number of messages, at least 1.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = messages::max)]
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
        #[command(flatten)]
        show: Show,
    },
    /// Run a command for each message, until Ctrl-C.
    ///
    /// The command reads the message from standard input, and gets SYNOD_QUEUE and SYNOD_DELIVERIES. The message is acknowledged
    /// if the command exits with 0. Otherwise it is delivered again after a delay, until it becomes a dead letter.
    Run {
        /// Time until a message is delivered again after this process dies, 100ms to 24h. It does not limit the command.
        #[arg(long, value_name = "DURATION", value_parser = input::duration, default_value = "30s")]
        visibility: Duration,
        /// Number of deliveries after which a message becomes a dead letter [default: as in the options, initially no limit].
        #[arg(long, value_name = "NUMBER")]
        max_deliveries: Option<u32>,
        #[command(flatten)]
        worker: Worker,
    },
    /// Remove a received message; exit code 4 if the receipt is no longer valid.
    Ack {
        /// Receipt that `receive --no-ack` has printed.
        receipt: u64,
    },
    /// Return a received message to the queue; exit code 4 if the receipt is no longer valid.
    Nack {
        /// Receipt that `receive --no-ack` has printed.
        receipt: u64,
        /// Time until the message can be delivered again [default: at once].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        delay: Option<Duration>,
    },
    /// Restart the visibility timeout of a message; exit code 4 if the receipt is no longer valid.
    Extend {
        /// Receipt that `receive --no-ack` has printed.
        receipt: u64,
        /// Time until the message is delivered again unless it is acknowledged, 100ms to 24h.
        #[arg(long, value_name = "DURATION", value_parser = input::duration, default_value = "30s")]
        visibility: Duration,
    },
    /// Remove a message and then print it; exit code 3 if there is none.
    ///
    /// If the output fails, the message returns to the queue. If the process is killed in between, it can be lost.
    Pop {
        /// Take the message from the end instead of the front.
        #[arg(long)]
        back: bool,
        /// Maximum time to wait for a message [default: 0s].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        wait: Option<Duration>,
        #[command(flatten)]
        show: Show,
    },
    /// List the messages without removing them.
    List {
        /// List the dead letters: messages that were delivered too often.
        #[arg(long)]
        dead: bool,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// List the dead letters, with their IDs for redrive.
    Failed {
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Add messages at the end, from plain lines, or from JSON, YAML or CSV with the column value, and optionally priority.
    Import(Import),
    /// Write the messages that are ready as JSON lines or CSV, for import. They stay in the queue.
    Export(Export),
    /// Print the number of messages that are ready, delayed, received and dead.
    Status,
    /// Return dead letters to the queue; exit code 3 if an ID does not exist.
    Redrive {
        /// IDs that `failed` has printed [default: all dead letters].
        ids: Vec<u64>,
        /// Remove the dead letters instead.
        #[arg(long)]
        discard: bool,
    },
    /// Remove all messages.
    Clear,
    Version(versions::Arguments),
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
    Configure(Configure<Settings>),
    /// Print every change until Ctrl-C.
    Watch(Since),
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    #[command(flatten)]
    limits: Limits,
    /// Number of deliveries after which a message becomes a dead letter. 0: no limit.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    max_deliveries: u32,
}

/// A message, for output.
#[derive(Serialize)]
struct Message {
    #[serde(flatten)]
    value: RecordValue,
    priority: u8,
    deliveries: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_left_ms: Option<u64>,
    #[serde(flatten)]
    failure: Option<Cause>,
    #[serde(skip)]
    text: String,
}

impl Message {
    fn new(QueueMessage { value, deliveries, priority }: QueueMessage) -> Self {
        let (value, text) = (Encoding::default().shown(&value), Encoding::default().text(&value));
        Self { value, priority, deliveries, ttl_left_ms: None, failure: None, text }
    }

    fn ready(ReadyMessage { message, ttl_left, .. }: ReadyMessage) -> Self {
        Self { ttl_left_ms: ttl_left.map(output::millis), ..Self::new(message) }
    }

    fn dead(DeadLetter { message, failure, .. }: DeadLetter) -> Self {
        Self { failure: failure.map(Cause::from), ..Self::new(message) }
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

/// A dead letter, for output.
#[derive(Serialize)]
struct Dead {
    /// A string like a receipt, because many programs round large numbers in JSON.
    id: String,
    #[serde(flatten)]
    message: Message,
}

impl From<DeadLetter> for Dead {
    fn from(letter: DeadLetter) -> Self {
        Self { id: letter.id.to_string(), message: Message::dead(letter) }
    }
}

impl Row for Dead {
    const HEADERS: &'static [&'static str] = &["ID", "PRIORITY", "DELIVERIES", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        [vec![self.id.clone()], self.message.cells()].concat()
    }
}

impl Verbs for Verb {
    const NOUN: &str = "queue";
    const HAS_VERSION: bool = true;

    fn check(&self, expected: Expected) -> Result<(), Failure> {
        if expected.if_version.is_some()
            && matches!(self, Self::Receive { .. } | Self::Pop { wait: Some(_), .. })
        {
            return Err(Failure::usage("this command does not support --if-version: use pop without --wait"));
        }
        expected.reject_if(match self {
            Self::Ack { .. }
            | Self::Nack { .. }
            | Self::Extend { .. }
            | Self::Run { .. }
            | Self::Import(_) => true,
            Self::Redrive { ids, .. } => ids.len() > 1,
            _ => false,
        })
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, printing, .. } = call;
        let unconditional = call.queue();
        let queue = expected.apply(unconditional.clone(), Queue::if_version);
        let mut printer = printing.printer();
        match self {
            Self::Push { messages, front, priority, delay, ttl } => {
                let push = queue.push(messages).priority(priority);
                let push = delay.into_iter().fold(if front { push.front() } else { push }, Push::delay);
                ttl.into_iter().fold(push, Push::ttl).await?;
            }
            Self::Receive { max, wait, no_ack, visibility, show } => {
                let request = visibility.into_iter().fold(queue.receive(), Receive::visibility);
                Take { max, wait, no_ack, show }.run(&Source::Queue(queue, request.into()), printing).await?;
            }
            Self::Run { visibility, max_deliveries, worker } => {
                let request =
                    queue.receive().visibility(visibility).max_deliveries(max_deliveries.unwrap_or(0));
                worker.run(request.worker(), &[("SYNOD_QUEUE", queue.name())]).await?;
            }
            Self::Ack { receipt } => receipts::check(queue.delivery(receipt).acknowledge().await?)?,
            Self::Nack { receipt, delay } => receipts::check(queue.delivery(receipt).reject(delay).await?)?,
            Self::Extend { receipt, visibility } => queue.delivery(receipt).extend(visibility).await?,
            Self::Pop { back, wait: wait @ Some(_), show } => {
                let request = if back { queue.receive().back() } else { queue.receive() };
                Take { max: 1, wait, no_ack: false, show }
                    .run(&Source::Queue(queue, request.into()), printing)
                    .await?;
            }
            Self::Pop { back, show, .. } => pop(&queue, &unconditional, back, show, printing).await?,
            Self::Failed { limit } => {
                records::list(printing, records::limited(queue.dead_letters_with_ids(), limit), Dead::from)
                    .await?;
            }
            Self::Import(import) => import.run(Collection::Queue(queue), printing).await?,
            Self::Export(arguments) => export(queue, arguments).await?,
            Self::List { dead, limit } => list(&queue, dead, limit, printing).await?,
            Self::Status => {
                let Counts { ready, delayed, received, dead, waiting } = queue.counts().await?;
                let status = Status { ready, delayed, received, dead, waiting };
                printer.table(&status, std::slice::from_ref(&status))?;
            }
            Self::Redrive { ids, discard } => redrive(&queue, &ids, discard, printing).await?,
            Self::Clear => printer.result(&Cleared { removed: queue.clear().await? }, "")?,
            Self::Version(_) => versions::print(queue.version().await?, printing)?,
            Self::Move { name, route } => {
                let (from, to) = route.ends();
                route.print(&name, queue.move_to(&route.destination, from, to).await?, printing)?;
            }
            Self::Configure(options) => {
                let store = async |Settings { limits: Limits { max_len, default_ttl }, max_deliveries }| {
                    queue.configure(Options { max_len, default_ttl, max_deliveries }).await
                };
                options.apply(call, store).await?;
            }
            Self::Watch(from) => from.watch(queue.events(), printing, report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}

/// Removes a message and prints it. If that fails, adds it again with `unconditional`.
async fn pop(
    queue: &Queue,
    unconditional: &Queue,
    back: bool,
    show: Show,
    printing: Printing,
) -> Result<(), Failure> {
    let mut stop = Stop::before_taking().await?;
    // The request itself is not interrupted, because its response has the only copy of the message.
    let mut popped = if back { queue.pop_back(1).await? } else { queue.pop(1).await? };
    let value =
        popped.pop().ok_or_else(|| Failure::not_found(format!("queue {:?} has no message", queue.name())))?;
    let shown =
        Shown { prefix: "", value: &value, record: &show.encoding.shown(&value), is_one_of_many: false };
    let printed = stop.print(&show.render(printing, shown)?).await;
    if printed.is_err() {
        let push = unconditional.push([value]);
        let returned = if back { push.await } else { push.front().await };
        returned.map_err(|error| {
            Failure::new(Exit::AMBIGUOUS, format!("cannot print the message, nor return it: {error}"))
        })?;
    }
    printed
}

async fn list(queue: &Queue, dead: bool, limit: Option<usize>, printing: Printing) -> Result<(), Failure> {
    if dead {
        records::list(printing, records::limited(queue.dead_letters_with_ids(), limit), Message::dead).await
    } else {
        records::list(printing, records::limited(queue.messages_with_ttls(), limit), Message::ready).await
    }
}

async fn export(queue: Queue, export: Export) -> Result<(), Failure> {
    let Counts { delayed, received, dead, .. } = queue.counts().await?;
    export.run(Collection::Queue(queue)).await?;
    if delayed + received + dead > 0 {
        progress::notice(&format!(
            "warning: exported only the messages that are ready, not {delayed} delayed, {received} received and {dead} dead ones"
        ));
    }
    Ok(())
}

async fn redrive(queue: &Queue, ids: &[u64], discard: bool, printing: Printing) -> Result<(), Failure> {
    match (ids, discard) {
        ([], false) => messages::print_redriven(queue.redrive().await?, printing),
        ([], true) => messages::print_redriven(queue.discard_dead_letters().await?, printing),
        (_, false) => messages::redrive_each(ids, async |id| queue.redrive_one(id).await, printing).await,
        (_, true) => {
            messages::redrive_each(ids, async |id| queue.discard_dead_letter(id).await, printing).await
        }
    }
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
