//! Options of streams and consumers.

use std::time::{Duration, SystemTime};

use synod_proto::stream::v1 as wire;
use synod_proto::stream::v1::consumer_options::Start as WireStart;

use crate::clock::{millis, unix_millis};

/// Options of a [`Stream`](super::Stream). `None` means that there is no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Accept only messages that match one of these filters, at most 64. Empty: all.
    pub subjects: Vec<String>,
    /// When messages are removed before they exceed a limit. Cannot be changed after the first use.
    pub retention: Retention,
    /// Maximum number of messages.
    pub max_messages: Option<u64>,
    /// Maximum size of all messages, with 64 bytes for each.
    pub max_bytes: Option<u64>,
    /// Maximum number of messages of each subject.
    pub max_messages_per_subject: Option<u64>,
    /// Time until a message is removed: 100 milliseconds to 10 years.
    pub max_age: Option<Duration>,
    /// Maximum size of a message: subject, headers and payload.
    pub max_message_bytes: Option<u64>,
    /// Maximum number of consumers, up to 1,000 [default: 1,000].
    pub max_consumers: Option<u64>,
    /// Reject new messages that exceed a limit, instead of removing the oldest ones. That is the default of a new limit unless the
    /// retention is [`Retention::Limits`].
    pub reject_new: bool,
    /// Remove the oldest messages at a limit, even if consumers wait for them.
    pub discard_old: bool,
    /// How long a message ID prevents duplicates: 100 milliseconds to 24 hours [default: 2 minutes].
    pub duplicate_window: Option<Duration>,
}

impl From<Options> for wire::Options {
    fn from(options: Options) -> Self {
        Self {
            subjects: options.subjects,
            retention: wire::Retention::from(options.retention).into(),
            max_messages: options.max_messages.unwrap_or(0),
            max_bytes: options.max_bytes.unwrap_or(0),
            max_messages_per_subject: options.max_messages_per_subject.unwrap_or(0),
            max_age_ms: options.max_age.map_or(0, millis),
            max_message_bytes: options.max_message_bytes.unwrap_or(0),
            max_consumers: options.max_consumers.unwrap_or(0),
            reject_new: options.reject_new,
            discard_old: options.discard_old,
            duplicate_window_ms: options.duplicate_window.map_or(0, millis),
        }
    }
}

/// When a message is removed before it exceeds a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retention {
    /// Never.
    #[default]
    Limits,
    /// After all consumers whose filters match have acknowledged the message, or at once if there are none.
    Interest,
    /// After one consumer has acknowledged the message. The filters of the consumers must not overlap.
    WorkQueue,
}

impl From<Retention> for wire::Retention {
    fn from(retention: Retention) -> Self {
        match retention {
            Retention::Limits => Self::Limits,
            Retention::Interest => Self::Interest,
            Retention::WorkQueue => Self::WorkQueue,
        }
    }
}

/// Options of a [`Consumer`](super::Consumer).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerOptions {
    /// Deliver only messages that match one of these filters, at most 64. Empty: all. Cannot be changed.
    pub filters: Vec<String>,
    /// Where to start. Cannot be changed.
    pub start: StartAt,
    /// Which messages must be acknowledged. Cannot be changed.
    pub acknowledgment: Acknowledgment,
    /// Time until a message is delivered again unless it is acknowledged: 100 milliseconds to 24 hours [default: 30 seconds].
    pub acknowledgment_wait: Option<Duration>,
    /// Instead, the time after the first, second… delivery, at most 64. The last one repeats.
    pub backoff: Vec<Duration>,
    /// Messages that were delivered this often are not delivered again [default: no limit].
    pub max_deliveries: Option<u32>,
    /// While this many messages are not acknowledged, no new ones are delivered [default: 1,000]. Up to 10,000, or 1,000 with
    /// [`Acknowledgment::All`].
    pub max_pending: Option<u32>,
    /// Delete the consumer after no client has used it for this time: 100 milliseconds to 24 hours [default: never]. It
    /// also stays until the wait of its last pending message has ended.
    pub expires_after: Option<Duration>,
}

impl ConsumerOptions {
    /// The shortest time for which a delivery stays with its client.
    pub(crate) fn shortest_wait(&self) -> Duration {
        self.backoff.iter().min().copied().or(self.acknowledgment_wait).unwrap_or(Duration::from_secs(30))
    }
}

/// The first message that a consumer delivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartAt {
    /// The first one of the stream.
    #[default]
    First,
    /// The next one that is published.
    New,
    /// The last one that matches. Fails with [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted) if it
    /// is not one of the last 100,000 of the stream, and a filter has wildcards.
    Last,
    /// The last one of each subject, then new ones.
    LastPerSubject,
    /// The first one from this sequence number on.
    Sequence(u64),
    /// The first one that was published at this time or later.
    Time(SystemTime),
}

/// Which deliveries a consumer expects to be acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledgment {
    /// Each message.
    #[default]
    Explicit,
    /// Acknowledging a message also acknowledges all earlier ones.
    All,
    /// None. Messages can be lost when a client fails.
    None,
}

impl From<ConsumerOptions> for wire::ConsumerOptions {
    fn from(options: ConsumerOptions) -> Self {
        let at = |start: wire::Start| Some(WireStart::StartAt(start.into()));
        let acknowledgment = match options.acknowledgment {
            Acknowledgment::Explicit => wire::Acknowledgment::Explicit,
            Acknowledgment::All => wire::Acknowledgment::All,
            Acknowledgment::None => wire::Acknowledgment::None,
        };
        Self {
            filters: options.filters,
            acknowledgment: acknowledgment.into(),
            acknowledgment_wait_ms: options.acknowledgment_wait.map_or(0, millis),
            backoff_ms: options.backoff.into_iter().map(millis).collect(),
            max_deliveries: options.max_deliveries.unwrap_or(0),
            max_pending: options.max_pending.unwrap_or(0),
            inactive_ms: options.expires_after.map(millis),
            start: match options.start {
                StartAt::First => None,
                StartAt::New => at(wire::Start::New),
                StartAt::Last => at(wire::Start::Last),
                StartAt::LastPerSubject => at(wire::Start::LastPerSubject),
                StartAt::Sequence(sequence) => Some(WireStart::StartSequence(sequence)),
                StartAt::Time(time) => Some(WireStart::StartTimeMs(unix_millis(time))),
            },
        }
    }
}

impl From<wire::ConsumerOptions> for ConsumerOptions {
    fn from(options: wire::ConsumerOptions) -> Self {
        let time = |ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
        let wait_ms = Some(options.acknowledgment_wait_ms).filter(|ms| *ms > 0);
        Self {
            acknowledgment: match options.acknowledgment() {
                wire::Acknowledgment::Explicit => Acknowledgment::Explicit,
                wire::Acknowledgment::All => Acknowledgment::All,
                wire::Acknowledgment::None => Acknowledgment::None,
            },
            start: match options.start {
                None => StartAt::First,
                Some(WireStart::StartSequence(sequence)) => StartAt::Sequence(sequence),
                Some(WireStart::StartTimeMs(ms)) => StartAt::Time(time(ms).unwrap_or(SystemTime::UNIX_EPOCH)),
                Some(WireStart::StartAt(start)) => match wire::Start::try_from(start).unwrap_or_default() {
                    wire::Start::First => StartAt::First,
                    wire::Start::New => StartAt::New,
                    wire::Start::Last => StartAt::Last,
                    wire::Start::LastPerSubject => StartAt::LastPerSubject,
                },
            },
            filters: options.filters,
            acknowledgment_wait: wait_ms.map(Duration::from_millis),
            backoff: options.backoff_ms.into_iter().map(Duration::from_millis).collect(),
            max_deliveries: Some(options.max_deliveries).filter(|max| *max > 0),
            max_pending: Some(options.max_pending).filter(|max| *max > 0),
            expires_after: options.inactive_ms.map(Duration::from_millis),
        }
    }
}
