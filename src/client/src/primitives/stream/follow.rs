//! Reads a stream without an end.
//!
//! Messages are read by their sequence numbers. Events only signal that there are new ones, so a missed event loses nothing.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use synod_types::ErrorCode;

use super::{Change, Message, Stream};
use crate::error::{Error, Result};
use crate::events::EventStream;

/// Delay before a failed request is sent again.
const RETRY: Duration = Duration::from_millis(250);

/// Maximum time between reads. Some replicas cannot serve watches.
const POLL: Duration = Duration::from_secs(5);

struct Follower {
    stream: Stream,
    filter: String,
    /// All messages before this sequence number were returned, or do not match.
    next: u64,
    /// The last sequence number of the stream before the latest listing started.
    last: u64,
    events: Option<EventStream<Change>>,
    listing: Option<BoxStream<'static, Result<Message>>>,
}

pub(super) fn follow(stream: Stream, filter: String, next: u64) -> BoxStream<'static, Result<Message>> {
    let follower = Follower { stream, filter, next, last: 0, events: None, listing: None };
    let messages = stream::try_unfold(follower, |mut follower| async move {
        loop {
            match follower.read().await {
                Ok(message) => return Ok(Some((message, follower))),
                Err(error) if error.is_transient() => (follower.events, follower.listing) = (None, None),
                Err(error) => return Err(error),
            }
            tokio::time::sleep(RETRY).await;
        }
    });
    messages.boxed()
}

impl Follower {
    async fn read(&mut self) -> Result<Message> {
        loop {
            if let Some(listing) = &mut self.listing {
                if let Some(message) = listing.try_next().await? {
                    self.next = message.sequence + 1;
                    return Ok(message);
                }
                (self.next, self.listing) = (self.next.max(self.last + 1), None);
            }
            self.wait().await?;
            let last = self.stream.info().await?.last_sequence;
            if last < self.last {
                return Err(deleted());
            }
            self.last = last;
            self.listing = Some(self.stream.messages_of(self.filter.as_str(), self.next));
        }
    }

    /// Returns when there might be new messages.
    async fn wait(&mut self) -> Result<()> {
        let Some(events) = &mut self.events else {
            self.events = Some(self.stream.events().await?);
            return Ok(());
        };
        let mut arrived = tokio::time::timeout(POLL, events.next()).await.ok();
        while let Some(event) = arrived {
            match event.ok_or_else(Error::closed)? {
                Ok(event) if event.change == Change::Deleted => return Err(deleted()),
                Err(error) if error.code() != ErrorCode::Compacted => return Err(error),
                _ => arrived = events.next().now_or_never(),
            }
        }
        Ok(())
    }
}

fn deleted() -> Error {
    Error::new(ErrorCode::Compacted, "the stream was deleted, so its sequence numbers start again")
}
