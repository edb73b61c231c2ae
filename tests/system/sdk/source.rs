//! A queue or a consumer for workers, with one view of the messages of both.

use serde_json::{Value, json};
use synod_proto::group::v1::ConfigureRequest;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::{MessageState, Options};
use synod_proto::queue::v1::queue_client::QueueClient;
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::types::v1::Kind;
use synod_proto::{queue, stream};
use synod_types::PrimitiveKind;

use super::drivers::{Driver, Running, with};
use super::inspector::{CONSUMER, Inspector, LONG_MS, named};

pub(crate) struct Source {
    pub(crate) kind: PrimitiveKind,
    pub(crate) name: String,
    pub(crate) max_deliveries: u32,
    pub(crate) timeout_ms: u64,
    /// Only for a consumer.
    pub(crate) backoff_ms: Vec<u64>,
}

/// A message that is not acknowledged.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Message {
    /// The messages of a source are the numbers from 0, in order.
    pub(crate) value: u64,
    pub(crate) state: MessageState,
    pub(crate) deliveries: u32,
    pub(crate) excused: u32,
    /// The whole length of its delay, including the part that has passed.
    pub(crate) delay_ms: u64,
    pub(crate) worker: String,
    pub(crate) error: String,
}

impl Source {
    /// It allows one delivery, so one that counts by mistake makes a dead letter.
    pub(crate) fn new(kind: PrimitiveKind, name: String) -> Self {
        Self { kind, name, max_deliveries: 1, timeout_ms: LONG_MS, backoff_ms: Vec::new() }
    }

    pub(crate) fn of(driver: &Driver, kind: PrimitiveKind, topic: &str) -> Self {
        Self::new(kind, format!("{}-{kind}-{topic}", driver.name))
    }

    pub(crate) async fn create(&self, inspector: &Inspector) {
        let (channel, primitive) = (inspector.channel(&self.name), named(&self.name));
        if self.kind == PrimitiveKind::Queue {
            let options = queue::v1::Options { max_deliveries: self.max_deliveries, ..Default::default() };
            let options = Some(Options { of_type: Some(OfType::Queue(options)) });
            let configure = ConfigureRequest { primitive, kind: Kind::Queue.into(), options };
            GroupClient::new(channel).configure(configure).await.unwrap();
        } else {
            let options = Some(stream::v1::ConsumerOptions {
                acknowledgment_wait_ms: self.timeout_ms,
                backoff_ms: self.backoff_ms.clone(),
                max_deliveries: self.max_deliveries,
                ..Default::default()
            });
            let create = stream::v1::CreateConsumerRequest { primitive, name: CONSUMER.into(), options };
            StreamClient::new(channel).create_consumer(create).await.unwrap();
        }
    }

    /// Creates the source with this many messages.
    pub(crate) async fn fill(&self, inspector: &Inspector, count: u64) {
        self.create(inspector).await;
        inspector.add(self.kind, &self.name, 0..count).await;
    }

    /// Starts a worker. By default, it has one message at a time, and waits for its function without a limit.
    pub(crate) async fn work<'a>(&self, driver: &'a Driver, options: Value) -> Running<'a> {
        driver.run(&format!("{}.work", self.kind), self.request(&options)).await
    }

    pub(crate) fn request(&self, options: &Value) -> Value {
        let request = json!({
            "name": self.name, "consumer": CONSUMER, "visibilityMs": self.timeout_ms, "concurrency": 1, "prefetch": 0,
            "graceMs": LONG_MS, "cleanupMs": LONG_MS,
        });
        with(request, options)
    }

    /// The first page of each state. It can miss a message that changes its state, and has none that a consumer has never delivered.
    pub(crate) async fn messages(&self, inspector: &Inspector) -> Vec<Message> {
        let mut messages = match self.kind {
            PrimitiveKind::Queue => self.of_queue(inspector).await,
            _ => self.of_consumer(inspector).await,
        };
        messages.sort_by_key(|message| message.value);
        messages
    }

    /// The state, the deliveries and the excused deliveries of each message.
    pub(crate) async fn states(&self, inspector: &Inspector) -> Vec<(MessageState, u32, u32)> {
        self.messages(inspector).await.iter().map(|it| (it.state, it.deliveries, it.excused)).collect()
    }

    async fn of_queue(&self, inspector: &Inspector) -> Vec<Message> {
        use MessageState as State;
        let (mut client, mut messages) = (QueueClient::new(inspector.channel(&self.name)), Vec::new());
        for state in [State::Ready, State::Delayed, State::Running, State::Retrying, State::Dead] {
            let list = queue::v1::ListRequest {
                primitive: named(&self.name),
                state: state.into(),
                ..Default::default()
            };
            for found in client.list(list).await.unwrap().into_inner().messages {
                let (delay_ms, record) = (found.age_ms() + found.due_in_ms(), found.record.unwrap());
                messages.push(Message {
                    value: std::str::from_utf8(&found.value).unwrap().parse().unwrap(),
                    state,
                    deliveries: found.deliveries,
                    excused: record.excused,
                    delay_ms,
                    worker: found.worker,
                    error: record.last_error,
                });
            }
        }
        messages
    }

    async fn of_consumer(&self, inspector: &Inspector) -> Vec<Message> {
        let mut client = StreamClient::new(inspector.channel(&self.name));
        let list = stream::v1::ListPendingRequest {
            primitive: named(&self.name),
            consumer: CONSUMER.into(),
            ..Default::default()
        };
        let pending = client.list_pending(list).await.unwrap().into_inner().messages;
        let pending = pending.into_iter().map(|found| Message {
            value: found.sequence - 1,
            state: found.state(),
            deliveries: found.deliveries,
            excused: found.excused,
            delay_ms: found.age_ms() + found.due_in_ms(),
            worker: found.worker,
            error: found.last_error,
        });
        let list = stream::v1::ListFailedRequest {
            primitive: named(&self.name),
            consumer: CONSUMER.into(),
            sequence: 0,
        };
        let failed = client.list_failed(list).await.unwrap().into_inner().messages;
        let failed = failed.into_iter().map(|found| Message {
            value: found.message.unwrap().sequence - 1,
            state: MessageState::Dead,
            deliveries: found.deliveries,
            excused: found.excused,
            error: found.last_error,
            ..Message::default()
        });
        pending.chain(failed).collect()
    }
}
