//! The options of `synod stream configure` and `create-consumer`.

use std::time::Duration;

use synod_client::stream::{ConsumerOptions, Options, Retention};

use crate::input;

/// The options of a stream. Those that are not given get their defaults.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct StreamOptions {
    /// Accept only messages that match this filter; can be repeated [default: all].
    #[arg(long, value_name = "FILTER")]
    subject: Vec<String>,
    /// When to remove messages before they exceed a limit: never, or after all consumers or one have acknowledged them.
    #[arg(long, value_name = "RETENTION", default_value = "limits")]
    retention: Kept,
    /// Maximum number of messages [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_messages: Option<u64>,
    /// Maximum size of all messages in bytes [default: no limit].
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<u64>,
    /// Maximum number of messages of each subject [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_messages_per_subject: Option<u64>,
    /// Time until a message is removed, at least 100ms [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    max_age: Option<Duration>,
    /// Maximum size of a message in bytes [default: the limit of the group].
    #[arg(long, value_name = "BYTES")]
    max_message_bytes: Option<u64>,
    /// Maximum number of consumers, up to 1000 [default: 1000].
    #[arg(long, value_name = "NUMBER")]
    max_consumers: Option<u64>,
    /// Reject new messages that exceed a limit, instead of removing the oldest ones.
    #[arg(long)]
    reject_new: bool,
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
            duplicate_window: options.duplicate_window,
        }
    }
}

/// The limits of a consumer.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct ConsumerLimits {
    /// Time until a message is delivered again. Repeat the option for later deliveries [default: 30s].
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

impl From<ConsumerLimits> for ConsumerOptions {
    fn from(ConsumerLimits { backoff, max_deliveries, max_pending, expires_after }: ConsumerLimits) -> Self {
        Self { backoff, max_deliveries, max_pending, expires_after, ..Self::default() }
    }
}
