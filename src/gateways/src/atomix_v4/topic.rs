//! The services `Topic` and `Topics`.

use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use synod_client::stream::{Change, Message, Options};
use synod_client::{ErrorCode, EventStream, PrimitiveKind, Result, Stream as Handle};
use synod_proto::atomix_v4::topic::v1::topic_server::Topic;
use synod_proto::atomix_v4::topic::v1::topics_server::Topics;
use synod_proto::atomix_v4::topic::v1::*;
use tonic::{Request, Response};

use super::errors::status;
use super::streams::Responses;
use super::{Answer, Gateway, open_and_close};

/// The subject of all messages.
const SUBJECT: &str = "message";

/// How long the group keeps messages for subscribers that lag behind, and how many. Other options can be set with a Synod
/// client.
const MAX_AGE: Duration = Duration::from_secs(600);
const MAX_BYTES: u64 = 64 << 20;

open_and_close!(Topics, Stream, |group, name| async move { group.stream(name).info().await.map(drop) }
    .boxed());

/// Creates a topic with its limits.
pub(super) async fn create(topic: &Handle) -> Result<()> {
    topic
        .configure(Options { max_age: Some(MAX_AGE), max_bytes: Some(MAX_BYTES), ..Options::default() })
        .await
}

/// Publishes a message, and creates the topic if it does not exist.
async fn publish(topic: Handle, payload: bytes::Bytes) -> Result<()> {
    let existing = topic.clone().existing();
    match existing.publish(SUBJECT, payload.clone()).await {
        Err(error) if error.code() == ErrorCode::NotFound => {
            create(&topic).await?;
            topic.publish(SUBJECT, payload).await.map(drop)
        }
        published => published.map(drop),
    }
}

/// A client that receives all messages from a sequence number on.
struct Subscriber {
    topic: Handle,
    changes: EventStream<Change>,
    /// The messages that are being read.
    messages: BoxStream<'static, Result<Message>>,
    next: u64,
}

impl Subscriber {
    async fn new(topic: Handle) -> Result<Self> {
        // Subscribe first, so that no message is missed.
        let changes = topic.events().await?;
        let next = topic.info().await?.last_sequence + 1;
        Ok(Self { topic, changes, messages: stream::empty().boxed(), next })
    }

    /// The next message, or `None` if the client of the group is closed.
    async fn next(&mut self) -> Result<Option<Message>> {
        loop {
            if let Some(message) = self.messages.try_next().await? {
                self.next = message.sequence + 1;
                return Ok(Some(message));
            }
            match self.changes.next().await {
                Some(Ok(event)) => match event.change {
                    Change::Published { last_sequence, .. } if last_sequence >= self.next => {}
                    Change::Deleted => {
                        self.next = 1;
                        continue;
                    }
                    _ => continue,
                },
                // The messages tell what has happened.
                Some(Err(error)) if error.code() == ErrorCode::Compacted => {}
                Some(Err(error)) => return Err(error),
                None => return Ok(None),
            }
            self.messages = self.topic.messages(self.next);
        }
    }
}

#[synod_proto::service]
impl Topic for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        Topics::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        Topics::close(self, request).await
    }

    async fn publish(&self, request: Request<PublishRequest>) -> Answer<PublishResponse> {
        let PublishRequest { id, payload } = request.into_inner();
        publish(self.group.stream(self.name(PrimitiveKind::Stream, id).await?), payload)
            .await
            .map_err(status)?;
        Ok(Response::new(PublishResponse {}))
    }

    type SubscribeStream = Responses<SubscribeResponse>;

    async fn subscribe(&self, request: Request<SubscribeRequest>) -> Answer<Self::SubscribeStream> {
        let topic = self.group.stream(self.name(PrimitiveKind::Stream, request.into_inner().id).await?);
        let subscriber = Subscriber::new(topic).await.map_err(status)?;
        let messages = stream::try_unfold(subscriber, |mut subscriber| async move {
            let message = subscriber.next().await.map_err(status)?;
            Ok(message.map(|message| (message, subscriber)))
        });
        self.event_stream(messages.map_ok(|Message { sequence, time, payload, .. }| SubscribeResponse {
            offset: sequence,
            timestamp: Some(time.into()),
            payload,
        }))
    }
}
