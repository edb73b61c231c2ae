//! The options of `synod stream configure` and `create-consumer`.

use std::time::{Duration, SystemTime};

use synod_client::stream::{ConsumerOptions, Options, Retention, StartAt};

use crate::commands::configure::Flags;
use crate::{input, output};

/// The options of a stream.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct StreamOptions {
    /// Accept only messages that match this filter; can be repeated [default: all].
    #[arg(long, value_name = "FILTER")]
    subject: Vec<String>,
    /// When to remove messages before they exceed a limit: never, or after all consumers or one have acknowledged them.
    #[arg(long, value_name = "RETENTION", default_value = "limits")]
    retention: Kept,
    /// Maximum number of messages [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_messages: Option<u64>,
    /// Maximum size of all messages, for example 2Gi [default: no limit].
    #[arg(long, value_name = "BYTES", value_parser = input::size::<u64>(0..=u64::MAX))]
    max_bytes: Option<u64>,
    /// Maximum number of messages of each subject [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_messages_per_subject: Option<u64>,
    /// Time until a message is removed, at least 100ms [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    max_age: Option<Duration>,
    /// Maximum size of a message, for example 64Ki [default: the limit of the group].
    #[arg(long, value_name = "BYTES", value_parser = input::size::<u64>(0..=u64::MAX))]
    max_message_bytes: Option<u64>,
    /// Maximum number of consumers, up to 1000 [default: 1000].
    #[arg(long, value_name = "NUMBER")]
    max_consumers: Option<u64>,
    /// Reject new messages that exceed a limit, instead of removing the oldest ones [default: with the retentions interest and
    /// work-queue].
    #[arg(long, conflicts_with = "discard_old")]
    reject_new: bool,
    /// Remove the oldest messages at a limit, even if consumers wait for them [default: with the retention limits].
    #[arg(long, conflicts_with = "reject_new")]
    discard_old: bool,
    /// Time in which a message ID prevents duplicates, 100ms to 24h [default: 2m].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    duplicate_window: Option<Duration>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Kept {
    Limits,
    Interest,
    WorkQueue,
}

impl From<StreamOptions> for Options {
    fn from(options: StreamOptions) -> Self {
        Self {
            subjects: options.subject,
            retention: match options.retention {
                Kept::Limits => Retention::Limits,
                Kept::Interest => Retention::Interest,
                Kept::WorkQueue => Retention::WorkQueue,
            },
            max_messages: options.max_messages,
            max_bytes: options.max_bytes,
            max_messages_per_subject: options.max_messages_per_subject,
            max_age: options.max_age,
            max_message_bytes: options.max_message_bytes,
            max_consumers: options.max_consumers,
            reject_new: options.reject_new,
            discard_old: options.discard_old,
            duplicate_window: options.duplicate_window,
        }
    }
}

/// The options of a consumer.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct ConsumerSettings {
    /// Only messages whose subject matches; can be repeated [default: all].
    #[arg(long)]
    filter: Vec<String>,
    /// Start with the next message that is published [default: with the first one of the stream].
    #[arg(long, group = "start")]
    new: bool,
    /// Start with this sequence number.
    #[arg(long, value_name = "SEQUENCE", group = "start")]
    from: Option<u64>,
    /// Start with the messages since this time, for example 2026-03-01T12:00:00Z, or 2h for the last 2 hours.
    #[arg(long, value_name = "TIME", value_parser = input::time, group = "start")]
    since: Option<SystemTime>,
    /// Start with the last message that matches.
    #[arg(long, group = "start")]
    last: bool,
    /// Start with the last message of each subject.
    #[arg(long, group = "start")]
    last_per_subject: bool,
    /// Time until a message is delivered again unless it is acknowledged, 100ms to 24h [default: 30s].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    ack_wait: Option<Duration>,
    /// As --ack-wait, but can be repeated for later deliveries.
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    backoff: Vec<Duration>,
    /// Maximum number of deliveries of a message [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_deliveries: Option<u32>,
    /// Maximum number of messages that are not acknowledged [default: 1000].
    #[arg(long, value_name = "NUMBER")]
    max_pending: Option<u32>,
    /// Time without use until the consumer is deleted [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    expires_after: Option<Duration>,
}

impl From<ConsumerSettings> for ConsumerOptions {
    fn from(settings: ConsumerSettings) -> Self {
        let starts = [
            settings.new.then_some(StartAt::New),
            settings.from.map(StartAt::Sequence),
            settings.since.map(StartAt::Time),
            settings.last.then_some(StartAt::Last),
            settings.last_per_subject.then_some(StartAt::LastPerSubject),
        ];
        Self {
            filters: settings.filter,
            start: starts.into_iter().flatten().next().unwrap_or_default(),
            acknowledgment_wait: settings.ack_wait,
            backoff: settings.backoff,
            max_deliveries: settings.max_deliveries,
            max_pending: settings.max_pending,
            expires_after: settings.expires_after,
            ..Self::default()
        }
    }
}

/// Returns the flags of [`ConsumerSettings`] that set these options.
pub(super) fn flags_of(options: &ConsumerOptions) -> Flags {
    let durations = |durations: &[Duration]| durations.iter().copied().map(output::duration).collect();
    let number = |number: Option<u32>| number.iter().map(u32::to_string).collect();
    let values: [(&str, Vec<String>); 6] = [
        ("filter", options.filters.clone()),
        ("ack-wait", durations(options.acknowledgment_wait.as_slice())),
        ("backoff", durations(&options.backoff)),
        ("max-deliveries", number(options.max_deliveries)),
        ("max-pending", number(options.max_pending)),
        ("expires-after", durations(options.expires_after.as_slice())),
    ];
    let start = match options.start {
        StartAt::First => None,
        StartAt::New => Some(("new", Vec::new())),
        StartAt::Last => Some(("last", Vec::new())),
        StartAt::LastPerSubject => Some(("last-per-subject", Vec::new())),
        StartAt::Sequence(sequence) => Some(("from", vec![sequence.to_string()])),
        StartAt::Time(time) => {
            Some(("since", vec![format!("{:.3}", jiff::Timestamp::try_from(time).unwrap_or_default())]))
        }
    };
    let set = values.into_iter().filter(|(_, values)| !values.is_empty());
    set.chain(start).map(|(name, values)| (name.to_owned(), values)).collect()
}
