//! The verbs of `synod stream` for consumers.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use synod_client::stream::{Consumer, ConsumerInfo, ConsumerOptions, FailedMessage, PendingMessage};
use synod_client::{ErrorCode, Stream};

use super::Message;
use super::options::{ConsumerSettings, flags_of};
use crate::commands::configure::{self, Configure};
use crate::commands::message_state::{Cause, State};
use crate::commands::messages::{self, Source, Take, find_consumer};
use crate::commands::outcomes::Outcomes;
use crate::commands::records;
use crate::commands::show::Show;
use crate::commands::worker::Worker;
use crate::exit::Failure;
use crate::output::{Printing, Row};
use crate::{input, progress};

/// Number of consumers whose backlogs are counted at the same time.
const COUNTED_AT_ONCE: usize = 8;

#[derive(clap::Subcommand)]
pub(in crate::commands) enum Verb {
    /// Create a consumer, a named position in the stream, or change the given options.
    ///
    /// Its filters and its start cannot change.
    CreateConsumer {
        #[command(flatten)]
        of: Names,
        #[command(flatten)]
        options: Configure<ConsumerSettings>,
    },
    /// List consumers. The backlog is the number of messages that a consumer has not delivered yet.
    ///
    /// EXPIRED counts the messages that it has lost: a limit has removed them before their delivery, or they were removed while pending.
    /// JSON and YAML also have how the deliveries have ended.
    Consumers,
    /// Delete a consumer.
    DeleteConsumer(Names),
    /// Print the next messages of a consumer; exit code 3 if there is none.
    ///
    /// A message is acknowledged after it was printed. If that fails, it is delivered again.
    Fetch {
        #[command(flatten)]
        of: Names,
        /// Maximum number of messages, at least 1.
        #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = messages::max)]
        max: u64,
        /// Maximum time to wait for a message [default: 0s].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        wait: Option<Duration>,
        /// Do not acknowledge. Print a receipt before each message, for ack, nack, extend and terminate.
        #[arg(long)]
        no_ack: bool,
        #[command(flatten)]
        show: Show,
    },
    /// Run a command for each message of a consumer, until Ctrl-C.
    ///
    /// The command reads the message from standard input, and gets SYNOD_STREAM, SYNOD_CONSUMER, SYNOD_SUBJECT, SYNOD_SEQUENCE,
    /// SYNOD_HEADERS and SYNOD_DELIVERIES. The message is acknowledged if the command exits with 0. Otherwise it is delivered again
    /// after a delay, up to the --max-deliveries of the consumer.
    Run {
        #[command(flatten)]
        of: Names,
        #[command(flatten)]
        worker: Worker,
    },
    /// List the messages that a consumer has delivered and that are not acknowledged, with their states, workers and errors.
    Pending {
        #[command(flatten)]
        of: Names,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// List the messages that a consumer has delivered too often, or that were terminated.
    Failed {
        #[command(flatten)]
        of: Names,
        /// Maximum number of messages.
        #[arg(long, value_name = "NUMBER")]
        limit: Option<usize>,
    },
    /// Deliver failed messages again; exit code 3 if one is not among them.
    Redrive {
        #[command(flatten)]
        of: Names,
        /// Sequence numbers that `failed` has printed [default: all failed messages].
        sequences: Vec<u64>,
        /// Treat the messages as acknowledged instead.
        #[arg(long)]
        discard: bool,
    },
}

/// The arguments that select a consumer.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Names {
    /// Name of the consumer.
    consumer: String,
}

impl Names {
    fn consumer(&self, stream: &Stream) -> Consumer {
        stream.existing_consumer(self.consumer.as_str())
    }

    fn missing(&self) -> Failure {
        Failure::not_found(format!("consumer {:?} does not exist", self.consumer))
    }
}

/// A consumer, for output.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    name: String,
    filters: Vec<String>,
    next_sequence: u64,
    pending: u64,
    waiting: u64,
    /// Not set if the consumer was just deleted.
    backlog: Option<u64>,
    outcomes: Outcomes,
}

impl Listed {
    async fn new(stream: &Stream, info: ConsumerInfo) -> synod_client::Result<Self> {
        let ConsumerInfo { name, options, next_sequence, pending, waiting, outcomes, .. } = info;
        let backlog = match stream.existing_consumer(name.as_str()).backlog().await {
            Err(error) if error.code() == ErrorCode::NotFound => None,
            backlog => Some(backlog?),
        };
        Ok(Self {
            name,
            filters: options.filters,
            next_sequence,
            pending,
            waiting,
            backlog,
            outcomes: outcomes.into(),
        })
    }
}

impl Row for Listed {
    const HEADERS: &'static [&'static str] =
        &["NAME", "FILTERS", "NEXT", "PENDING", "WAITING", "BACKLOG", "EXPIRED"];

    fn cells(&self) -> Vec<String> {
        let numbers = [self.next_sequence, self.pending, self.waiting].map(|number| number.to_string());
        let backlog = self.backlog.map_or_else(|| "-".to_owned(), |backlog| backlog.to_string());
        [
            vec![self.name.clone(), self.filters.join(",")],
            numbers.into(),
            vec![backlog, self.outcomes.expired.to_string()],
        ]
        .concat()
    }
}

/// A message that is not acknowledged, for output.
#[derive(Serialize)]
struct Pending {
    sequence: u64,
    subject: String,
    #[serde(flatten)]
    state: State,
}

impl From<PendingMessage> for Pending {
    fn from(message: PendingMessage) -> Self {
        Self { state: State::from(&message), sequence: message.sequence, subject: message.subject }
    }
}

impl Row for Pending {
    const HEADERS: &'static [&'static str] =
        &["SEQUENCE", "SUBJECT", "STATE", "AGE", "DUE", "DELIVERIES", "WORKER", "ERROR"];

    fn cells(&self) -> Vec<String> {
        [vec![self.sequence.to_string(), self.subject.clone()], self.state.cells()].concat()
    }
}

/// A failed message, for output.
#[derive(Serialize)]
struct Failed {
    #[serde(flatten)]
    message: Message,
    deliveries: u32,
    #[serde(flatten)]
    failure: Option<Cause>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
}

impl From<FailedMessage> for Failed {
    fn from(FailedMessage { message, deliveries, failure, last_error, .. }: FailedMessage) -> Self {
        Self { message: message.into(), deliveries, failure: failure.map(Into::into), last_error }
    }
}

impl Row for Failed {
    const HEADERS: &'static [&'static str] = &["SEQUENCE", "SUBJECT", "DELIVERIES", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let Message { sequence, subject, text, .. } = &self.message;
        vec![sequence.to_string(), subject.clone(), self.deliveries.to_string(), text.clone()]
    }
}

/// Creates a consumer, or changes the named options and prints the changes.
async fn create(
    stream: &Stream,
    name: &str,
    settings: &Configure<ConsumerSettings>,
    printing: Printing,
) -> Result<(), Failure> {
    let (before, after) = configure::until_uncontested(async || {
        let stored = find_consumer(stream, name).await?.map(|info| info.options);
        if stored.is_none() && settings.only_removes() {
            return Err(Failure::not_found(format!("consumer {name:?} does not exist")));
        }
        let before = stored.as_ref().map(flags_of);
        // Only programs can set this option.
        let acknowledgment = stored.as_ref().map(|stored| stored.acknowledgment).unwrap_or_default();
        let named = settings.options(&before.clone().unwrap_or_default())?;
        let new = ConsumerOptions { acknowledgment, ..named.into() };
        let after = flags_of(&new);
        Ok(stream.consumer(name).options(new).if_options(stored).await.map(|_| (before, after)))
    })
    .await?;
    before.map_or(Ok(()), |before| configure::report(&before, &after, printing))
}

impl Verb {
    pub(super) async fn run(self, stream: Stream, printing: Printing) -> Result<(), Failure> {
        match self {
            Self::CreateConsumer { of, options } => create(&stream, &of.consumer, &options, printing).await,
            Self::Consumers => {
                let rows = stream
                    .consumers()
                    .map_ok(|info| Listed::new(&stream, info))
                    .try_buffered(COUNTED_AT_ONCE);
                records::list(printing, rows.boxed_local(), |row| row).await
            }
            Self::DeleteConsumer(of) => {
                of.consumer(&stream).delete().await?.then_some(()).ok_or_else(|| of.missing())
            }
            Self::Fetch { of, max, wait, no_ack, show } => {
                Take { max, wait, no_ack, show }.run(&Source::Stream(of.consumer(&stream)), printing).await
            }
            Self::Run { of, worker } => {
                let found = find_consumer(&stream, &of.consumer).await?;
                let found = found
                    .ok_or_else(|| of.missing().hint("create it with `synod stream create-consumer`"))?;
                if let lost @ 1.. = found.outcomes.expired {
                    progress::notice(&format!(
                        "warning: the stream has discarded messages that this consumer had not processed: {lost} lost so far"
                    ));
                }
                let names = [("SYNOD_STREAM", stream.name()), ("SYNOD_CONSUMER", &of.consumer)];
                worker.run(of.consumer(&stream).worker(), &names).await
            }
            Self::Pending { of, limit } => {
                let pending = records::limited(of.consumer(&stream).pending(), limit);
                records::list(printing, pending, Pending::from).await
            }
            Self::Failed { of, limit } => {
                records::list(printing, records::limited(of.consumer(&stream).failed(), limit), Failed::from)
                    .await
            }
            Self::Redrive { of, mut sequences, discard } => {
                let consumer = of.consumer(&stream);
                if sequences.is_empty() {
                    sequences =
                        consumer.failed().map_ok(|failed| failed.message.sequence).try_collect().await?;
                }
                let redrive = async |&sequence: &u64| {
                    if discard {
                        consumer.discard_failed(sequence).await
                    } else {
                        consumer.redrive(sequence).await
                    }
                };
                messages::redrive_each("failed message", &sequences, discard, redrive, printing).await
            }
        }
    }
}
