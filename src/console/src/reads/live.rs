//! The lines of a watch. A watch with many changes ends, so that a viewer does not slow a busy group.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message as _;
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};
use tonic::Streaming;

use super::VALUE_BYTES_DEFAULT;
use super::json::Converter;
use crate::server::error_json;
use crate::viewer::error_of;

/// A watch ends with `{"isCut": true}` after more changes or bytes than this within [`WINDOW`].
const CHANGES_MAX: usize = 100;
const BYTES_MAX: usize = 1 << 20;
const WINDOW: Duration = Duration::from_secs(5);

/// After this time without a message, an empty line shows whether the viewer is still there.
const HEARTBEAT: Duration = Duration::from_secs(15);

struct Watch {
    messages: Streaming<DynamicMessage>,
    /// The start of the current window, and its totals.
    since: Instant,
    changes: usize,
    bytes: usize,
    _slot: OwnedSemaphorePermit,
}

pub(super) fn lines(
    messages: Streaming<DynamicMessage>,
    slot: OwnedSemaphorePermit,
) -> BoxStream<'static, Value> {
    let watch = Watch { messages, since: Instant::now(), changes: 0, bytes: 0, _slot: slot };
    let lines = stream::unfold(Some(watch), |watch| async {
        let mut watch = watch?;
        if watch.changes > CHANGES_MAX || watch.bytes > BYTES_MAX {
            return Some((json!({"isCut": true}), None));
        }
        match timeout(HEARTBEAT, watch.messages.next()).await {
            Err(_) => Some((json!({}), Some(watch))),
            Ok(None) => None,
            Ok(Some(Err(status))) => Some((error_json(&error_of(&status)), None)),
            Ok(Some(Ok(message))) => {
                watch.count(&message);
                Some((Converter::new(VALUE_BYTES_DEFAULT.into()).message(&message).into(), Some(watch)))
            }
        }
    });
    lines.boxed()
}

impl Watch {
    fn count(&mut self, message: &DynamicMessage) {
        if self.since.elapsed() > WINDOW {
            (self.since, self.changes, self.bytes) = (Instant::now(), 0, 0);
        }
        self.changes +=
            message.fields().filter_map(|(_, value)| value.as_list()).map(<[_]>::len).sum::<usize>();
        self.bytes += message.encoded_len();
    }
}
