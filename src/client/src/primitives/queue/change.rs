//! The changes that a watch of a queue reports.

use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::queue::v1 as wire;
use synod_proto::queue::v1::event::Event as WireChange;

/// A change of a [`Queue`](super::Queue).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Messages were added.
    Pushed {
        /// Number of messages.
        count: u64,
    },
    /// A client received messages.
    Delivered {
        /// Number of messages.
        count: u64,
    },
    /// Messages were popped, or moved to another queue.
    Popped {
        /// Number of messages.
        count: u64,
    },
    /// Received messages were acknowledged and removed.
    Acknowledged {
        /// Number of messages.
        count: u64,
    },
    /// Received messages were rejected, or their visibility timeout ended.
    Returned {
        /// Number of messages.
        count: u64,
    },
    /// Messages became dead letters.
    DeadLettered {
        /// Number of messages.
        count: u64,
    },
    /// Dead letters were returned to the queue.
    Redriven {
        /// Number of messages.
        count: u64,
    },
    /// Dead letters were removed.
    Discarded {
        /// Number of messages.
        count: u64,
    },
    /// The delay of a message ended.
    DelayEnded,
    /// A message was removed after its TTL.
    Expired,
    /// All messages were removed.
    Cleared,
}

pub(super) fn from_event(event: WireEvent) -> Option<Change> {
    let WireEvent::Queue(wire::Event { event: Some(change) }) = event else { return None };
    Some(match change {
        WireChange::Pushed(it) => Change::Pushed { count: it.count },
        WireChange::Delivered(it) => Change::Delivered { count: it.messages.len() as u64 },
        WireChange::Received(it) => Change::Delivered { count: it.count },
        WireChange::Popped(it) => Change::Popped { count: it.count },
        WireChange::Acknowledged(it) => Change::Acknowledged { count: it.count },
        WireChange::Returned(it) => Change::Returned { count: it.count },
        WireChange::DeadLettered(it) => Change::DeadLettered { count: it.count },
        WireChange::Redriven(it) => Change::Redriven { count: it.count },
        WireChange::Discarded(it) => Change::Discarded { count: it.count },
        WireChange::DelayEnded(_) => Change::DelayEnded,
        WireChange::Expired(_) => Change::Expired,
        WireChange::Cleared(_) => Change::Cleared,
        WireChange::GaveUp(_) => return None,
    })
}
