//! The status of a lock, for monitoring.

use std::time::Duration;

use synod_proto::lock::v1 as wire;
use synod_types::{Fence, SessionId};

use super::Mode;

/// The holders and the queue of a [`Lock`](crate::Lock).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The current holders: none, one writer, or any number of readers.
    pub holders: Vec<Holder>,
    /// The waiting requests, in the order in which they will be granted.
    pub queue: Vec<Waiter>,
    /// An upper bound of all fencing tokens so far. Every new token is greater.
    pub last_fence: Fence,
    /// Remaining lock delay: the lock is not granted to any client during this time.
    pub unavailable: Duration,
}

/// A current holder of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The ID of the granted request, as in [`Guard::request_id`](crate::lock::Guard::request_id).
    pub request_id: String,
    /// The session of the holder, or 0 if the lock was acquired without a session.
    pub session: SessionId,
    /// Exclusive or shared.
    pub mode: Mode,
    /// The fencing token of the holder.
    pub fence: Fence,
    /// Remaining time of the lease, if there is one.
    pub lease_left: Option<Duration>,
    /// The text that the holder provided with [`Acquire::metadata`](crate::lock::Acquire::metadata).
    pub metadata: String,
    /// The number of permits, for a [`Semaphore`](crate::Semaphore).
    pub permits: u64,
    /// The time since the holder acquired the lock. `None` if the grant was stored without its time.
    pub held: Option<Duration>,
}

/// A waiting request for a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waiter {
    /// The ID of the request.
    pub request_id: String,
    /// The session of the client, or 0 if it has none.
    pub session: SessionId,
    /// The requested mode.
    pub mode: Mode,
    /// The text that the client provided with [`Acquire::metadata`](crate::lock::Acquire::metadata).
    pub metadata: String,
    /// The time in the queue. `None` if the request was stored without its time.
    pub waited: Option<Duration>,
}

impl From<wire::GetResponse> for Status {
    fn from(response: wire::GetResponse) -> Self {
        let holder = |holder: wire::get_response::Holder| Holder {
            request_id: holder.request_id,
            session: SessionId(holder.session_id),
            mode: Mode::from_wire(holder.mode),
            fence: Fence(holder.fence),
            lease_left: holder.lease_left_ms.map(Duration::from_millis),
            metadata: holder.metadata,
            permits: holder.permits,
            held: holder.held_ms.map(Duration::from_millis),
        };
        let waiter = |waiter: wire::get_response::Waiter| Waiter {
            request_id: waiter.request_id,
            session: SessionId(waiter.session_id),
            mode: Mode::from_wire(waiter.mode),
            metadata: waiter.metadata,
            waited: waiter.waited_ms.map(Duration::from_millis),
        };
        Self {
            holders: response.holders.into_iter().map(holder).collect(),
            queue: response.queue.into_iter().map(waiter).collect(),
            last_fence: Fence(response.last_fence),
            unavailable: Duration::from_millis(response.unavailable_ms),
        }
    }
}
