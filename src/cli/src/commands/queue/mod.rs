//! `synod queue`.

mod job;
mod list;
mod push;
mod redrive;
mod status;

use std::time::Duration;

use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::{Change, Delivery, Options, Receive};

use self::job::Job;
use super::bulk::{Collection, Export, Import};
use super::collections::{self, Limits, Route};
use super::configure::Configure;
use super::messages::{self, Source, Take};
use super::receipts::{self, Rejection};
use super::removed;
use super::show::{Show, Shown};
use super::verbs::{Call, Verbs};
use super::versions::{self, Expected};
use super::watching::{Report, Since};
use super::worker::Worker;
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::Printing;
use crate::stop::Stop;

/// Add messages to queues, receive and inspect them.
///
/// A received message is delivered again unless it is acknowledged in time. So each message is delivered at least once.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    Push(push::Arguments),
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
    /// The command reads the message from standard input, and gets SYNOD_QUEUE, SYNOD_MESSAGE_ID, SYNOD_HEADERS and
    /// SYNOD_DELIVERIES. The message is acknowledged if the command exits with 0. Otherwise it is delivered again after a delay,
    /// until it becomes a dead letter.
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
        #[command(flatten)]
        rejection: Rejection,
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
    List(list::Arguments),
    /// Print a message with its state, without delivering it; exit code 3 if it is not in the queue.
    Get(Job),
    /// Remove a message in any state; exit code 3 if it is not in the queue.
    ///
    /// The worker of a running message stops its job when it next extends the message.
    Cancel(Job),
    /// Make a delayed, retrying or dead message ready now; exit code 3 if it is not in the queue, 4 if it is running.
    Retry(Job),
    /// List the dead letters with their errors, as `list --state dead` does.
    Failed {
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Add messages at the end, from plain lines, or from JSON, YAML or CSV with the column value, and optionally priority.
    Import(Import),
    /// Write the messages in all states as JSON lines, JSON or CSV, for import. They stay in the queue.
    Export {
        #[command(flatten)]
        arguments: Export,
        /// Has no effect: every export is complete.
        #[arg(long, hide = true)]
        all: bool,
        /// Has no effect: every export is complete.
        #[arg(long, hide = true)]
        full: bool,
    },
    /// Print the number of messages that are ready, delayed, received and dead, and whether the queue is paused.
    ///
    /// JSON and YAML also have how its deliveries have ended, the numbers of retrying messages and of suspects, and the age of
    /// the oldest ready message.
    Status,
    /// Stop all deliveries until resume. The queue still accepts pushes, and running jobs continue.
    Pause,
    /// Continue the deliveries of a paused queue.
    Resume,
    /// Return dead letters to the queue; exit code 3 if an ID does not exist.
    Redrive {
        /// IDs that `failed` has printed, or the numbers in the field id of its JSON [default: all dead letters].
        ids: Vec<String>,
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
    /// Create the queue with options, or change the given options.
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
    /// Maximum number of deliveries in each --rate-period, to all workers together, up to 1000000. 0: no limit [default: unchanged].
    #[arg(long, value_name = "NUMBER")]
    max_rate: Option<u32>,
    /// Period of --max-rate, up to 24h [default: unchanged, initially 1s].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    rate_period: Option<Duration>,
    /// Time after which a dead letter is removed. 0s: never [default: unchanged].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    dead_max_age: Option<Duration>,
}

impl From<Settings> for Options {
    fn from(settings: Settings) -> Self {
        let Settings {
            limits: Limits { max_len, default_ttl },
            max_deliveries,
            max_rate,
            rate_period,
            dead_max_age,
        } = settings;
        Self { max_len, default_ttl, max_deliveries, max_rate, rate_period, dead_max_age }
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

    fn hides_absence(&self) -> bool {
        matches!(
            self,
            Self::Run { .. }
                | Self::List(_)
                | Self::Failed { .. }
                | Self::Export { .. }
                | Self::Status
                | Self::Pause
                | Self::Resume
                | Self::Redrive { .. }
        )
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { expected, .. } = call;
        let unconditional = call.queue();
        let queue = expected.apply(unconditional.clone(), Queue::if_version);
        // A command that takes one message asks only if it gets none.
        let takes = matches!(self, Self::Receive { .. } | Self::Pop { .. } | Self::Move { .. });
        if matches!(self, Self::Run { .. } | Self::List(_) | Self::Failed { .. } | Self::Get(_)) {
            status::note_pause(&unconditional).await;
        }
        let result = self.execute(call, queue, &unconditional).await;
        if takes && result.as_ref().is_err_and(|failure| failure.exit == Exit::NOT_FOUND) {
            status::note_pause(&unconditional).await;
        }
        result
    }
}

impl Verb {
    async fn execute(self, call: Call<'_>, queue: Queue, unconditional: &Queue) -> Result<Exit, Failure> {
        let printing = call.printing;
        match self {
            Self::Push(push) => push.run(&queue, printing).await?,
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
            Self::Nack { receipt, rejection } => nack(&queue.delivery(receipt), rejection).await?,
            Self::Extend { receipt, visibility } => queue.delivery(receipt).extend(visibility).await?,
            Self::Pop { back, wait: wait @ Some(_), show } => {
                let request = if back { queue.receive().back() } else { queue.receive() };
                Take { max: 1, wait, no_ack: false, show }
                    .run(&Source::Queue(queue, request.into()), printing)
                    .await?;
            }
            Self::Pop { back, show, .. } => pop(&queue, unconditional, back, show, printing).await?,
            Self::List(list) => list.run(&queue, printing).await?,
            Self::Get(job) => job.get(&queue, printing).await?,
            Self::Cancel(job) => job.cancel(&queue, printing).await?,
            Self::Retry(job) => job.retry(&queue, printing).await?,
            Self::Failed { limit } => list::failed(&queue, limit, printing).await?,
            Self::Import(import) => import.run(Collection::Queue(queue), call).await?,
            Self::Export { arguments, .. } => arguments.run(Collection::Queue(queue), call).await?,
            Self::Status => status::status(&queue, printing).await?,
            Self::Pause => status::set_paused(&queue, true, printing).await?,
            Self::Resume => status::set_paused(&queue, false, printing).await?,
            Self::Redrive { ids, discard } => redrive::run(&queue, &ids, discard, printing).await?,
            Self::Clear => removed::print(queue.clear().await?, "message", printing)?,
            Self::Version(_) => versions::print(queue.version().await?, printing)?,
            Self::Move { name, route } => {
                let (from, to) = route.ends();
                route.print(&name, queue.move_to(&route.destination, from, to).await?, printing)?;
            }
            Self::Configure(options) => {
                options
                    .apply(call, async |call, settings| call.queue().configure(settings.into()).await)
                    .await?;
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

async fn nack(delivery: &Delivery, rejection: Rejection) -> Result<(), Failure> {
    receipts::check(match rejection {
        Rejection { later: true, delay, .. } => delivery.postpone(delay.unwrap_or_default()).await?,
        Rejection { never: true, error, .. } => delivery.terminate(&error).await?,
        Rejection { delay, error, .. } => delivery.reject(delay, &error).await?,
    })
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
