//! Publishes messages.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::stream::v1 as wire;

use crate::error::Result;
use crate::handle::Handle;
use crate::handle::propagation::TRACEPARENT;

/// A message for [`Stream::publish_all`](super::Stream::publish_all).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NewMessage(wire::NewMessage);

impl NewMessage {
    /// A message without headers. The subject has parts separated by dots, and up to 255 bytes.
    pub fn new(subject: impl Into<String>, payload: impl Into<Bytes>) -> Self {
        Self(wire::NewMessage { subject: subject.into(), payload: payload.into(), ..Default::default() })
    }

    /// Adds a header. All headers of a message can have 64 KiB.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.headers.push(wire::Header { name: name.into(), value: value.into() });
        self
    }

    /// Sets an ID, up to 255 bytes. If a message with this ID was published within the
    /// [duplicate window](super::Options::duplicate_window), nothing is stored.
    ///
    /// Not needed for retries by this client: each call publishes once. It prevents duplicates after this process has failed.
    #[must_use]
    pub fn message_id(mut self, id: impl Into<String>) -> Self {
        self.0.message_id = id.into();
        self
    }

    /// Fails with [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) unless the last message of the subject has this
    /// sequence number. 0 means that there is none.
    #[must_use]
    pub const fn if_last_of_subject(mut self, sequence: u64) -> Self {
        self.0.expected_subject_sequence = Some(sequence);
        self
    }
}

/// The result of publishing a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// The sequence number of the message.
    pub sequence: u64,
    /// A message with the same ID existed already, with this sequence number.
    pub is_duplicate: bool,
}

/// A pending [`Stream::publish`](super::Stream::publish). Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is published until it is awaited"]
pub struct Publish {
    handle: Handle,
    message: NewMessage,
    expected_sequence: Option<u64>,
}

impl Publish {
    pub(super) const fn new(handle: Handle, message: NewMessage) -> Self {
        Self { handle, message, expected_sequence: None }
    }

    /// See [`NewMessage::header`].
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.message = self.message.header(name, value);
        self
    }

    /// See [`NewMessage::message_id`].
    pub fn message_id(mut self, id: impl Into<String>) -> Self {
        self.message = self.message.message_id(id);
        self
    }

    /// See [`NewMessage::if_last_of_subject`].
    pub const fn if_last_of_subject(mut self, sequence: u64) -> Self {
        self.message.0.expected_subject_sequence = Some(sequence);
        self
    }

    /// Fails with [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) unless the last message of the stream has this
    /// sequence number. 0 means that nothing was published yet.
    pub const fn if_last(mut self, sequence: u64) -> Self {
        self.expected_sequence = Some(sequence);
        self
    }
}

impl IntoFuture for Publish {
    type Output = Result<Published>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let published = publish(&self.handle, vec![self.message], self.expected_sequence).await?;
            let none = Published { sequence: 0, is_duplicate: false };
            Ok(published.first().copied().unwrap_or(none))
        }
        .boxed()
    }
}

pub(super) async fn publish(
    handle: &Handle,
    messages: Vec<NewMessage>,
    expected_sequence: Option<u64>,
) -> Result<Vec<Published>> {
    let messages = messages.into_iter().map(|NewMessage(message)| message).collect();
    let request = wire::PublishRequest { primitive: None, messages, expected_sequence };
    let wire::PublishResponse { messages } =
        handle.write_traced(request, Write::StreamPublish, add_trace).await?;
    let published = |wire::Published { sequence, duplicate }| Published { sequence, is_duplicate: duplicate };
    Ok(messages.into_iter().map(published).collect())
}

fn add_trace(request: &mut wire::PublishRequest, parent: &str) {
    for message in &mut request.messages {
        if message.headers.iter().all(|header| header.name != TRACEPARENT) {
            message.headers.push(wire::Header { name: TRACEPARENT.to_owned(), value: parent.to_owned() });
        }
    }
}
