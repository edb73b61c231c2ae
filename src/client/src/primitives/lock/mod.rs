//! The lock: a read-write lock with fencing tokens.
//!
//! A lock service cannot prevent a paused client from acting after it has lost the lock. Each new owner therefore gets a
//! fencing token that is greater than all earlier ones. The protected resource can remember the largest token it has
//! seen and reject requests with a smaller one.

mod acquire;
mod acquire_all;
mod guard;
mod operations;
pub(crate) mod protected;
mod renewal;
mod status;
mod withdrawal;

pub use acquire::Acquire;
pub use acquire_all::{AcquireAll, Guards, LOCKS_MAX};
pub use guard::Guard;
pub use status::{Holder, Status, Waiter};

use std::time::Duration;

use synod_proto::lock::v1 as wire;
use synod_proto::lock::v1::event::{Event as WireWhat, Reason};
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_types::{Fence, SessionId};

use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;
use crate::ownership::Loss;

handle! {
    /// A distributed read-write lock with fencing tokens. Requests are granted in the order in which they arrive.
    ///
    /// While the group keeps its acknowledged writes, an exclusive lock is never granted to two clients at once. A
    /// paused client can still act after it has lost the lock. Pass the [fencing token](Guard::fence) to the protected
    /// resource, so that the resource can reject tokens smaller than the largest one it has seen.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// use std::time::Duration;
    ///
    /// let guard = group.lock("deploy").acquire().wait(Duration::from_secs(5)).await?;
    /// println!("deploying with fencing token {}", guard.fence());
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    Lock, Lock
}

/// Exclusive or shared ownership of a lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Exclusive: no other holder.
    #[default]
    Write,
    /// Shared with other readers.
    Read,
}

/// An event of a [`Lock`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The ID of the lock request, as in [`Guard::request_id`].
    pub request_id: String,
    /// What happened to the request.
    pub event: Event,
}

/// What happened to a lock request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// It waits for the lock.
    Queued {
        /// Number of requests ahead of it in the queue.
        ahead: u64,
    },
    /// It was granted the lock.
    Granted {
        /// The fencing token of the holder.
        fence: Fence,
        /// The mode in which the lock is held.
        mode: Mode,
        /// The session of the holder.
        session: SessionId,
        /// The time until the lock is lost unless it is renewed.
        lease: Option<Duration>,
    },
    /// Its lease was renewed.
    Renewed {
        /// The fencing token of the holder.
        fence: Fence,
        /// The time until the lock is lost unless it is renewed again.
        lease: Duration,
    },
    /// It released the lock.
    Released {
        /// The fencing token of the holder.
        fence: Fence,
    },
    /// It lost the lock.
    Lost {
        /// The fencing token of the holder.
        fence: Fence,
        /// The reason.
        loss: Loss,
    },
    /// It stopped waiting and did not get the lock.
    GaveUp {
        /// Whether its maximum waiting time expired. Otherwise it was withdrawn, or its session ended.
        expired: bool,
    },
}

impl Lock {
    /// Acquires the lock. Awaiting the result waits until the lock is granted.
    ///
    /// By default, the lock is exclusive, the wait is unlimited, and the lock is held until it is released or the
    /// session of this client ends. [`Acquire`] has options to change this.
    pub fn acquire(&self) -> Acquire {
        Acquire::new(self.handle.clone())
    }

    /// Returns the current holders and the queue.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn status(&self) -> Result<Status> {
        let get = operations::get(&self.handle);
        let response: Option<wire::GetResponse> = self.handle.read(self.handle.name_partition(), get).await?;
        Ok(response.unwrap_or_default().into())
    }

    /// Returns whether a fencing token belongs to a current holder.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn is_current(&self, fence: Fence) -> Result<bool> {
        let check = operations::check_fence(&self.handle, fence.get());
        let response: Option<wire::CheckFenceResponse> =
            self.handle.read(self.handle.name_partition(), check).await?;
        Ok(response.is_some_and(|response| response.current))
    }

    /// Releases the lock of any client, identified by its fencing token. The lock delay of that client applies.
    ///
    /// # Errors
    /// [`ErrorCode::NotHeld`](synod_types::ErrorCode::NotHeld) if no current holder has this token. See also
    /// [`Error`](crate::Error).
    pub async fn force_release(&self, fence: Fence) -> Result<()> {
        let request = wire::ForceReleaseRequest { primitive: None, fence: fence.get() };
        let force = operations::force_release(&self.handle, request);
        let _: wire::ForceReleaseResponse = self.handle.write(self.handle.name_partition(), force).await?;
        Ok(())
    }

    /// Subscribes to everything that happens to requests for this lock from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::Lock(wire::Event { request_id, event: Some(what) }) => {
                Some(Change { request_id, event: event_from_wire(what) })
            }
            _ => None,
        })
    }
}

impl Mode {
    const fn to_wire(self) -> wire::Mode {
        match self {
            Self::Write => wire::Mode::Write,
            Self::Read => wire::Mode::Read,
        }
    }

    fn from_wire(mode: i32) -> Self {
        if mode == wire::Mode::Read as i32 { Self::Read } else { Self::Write }
    }
}

fn event_from_wire(what: WireWhat) -> Event {
    match what {
        WireWhat::Queued(wire::event::Queued { ahead }) => Event::Queued { ahead },
        WireWhat::Granted(wire::event::Granted { fence, mode, session_id, lease_ms }) => Event::Granted {
            fence: Fence(fence),
            mode: Mode::from_wire(mode),
            session: SessionId(session_id),
            lease: lease_ms.map(Duration::from_millis),
        },
        WireWhat::Renewed(wire::event::Renewed { fence, lease_ms }) => {
            Event::Renewed { fence: Fence(fence), lease: Duration::from_millis(lease_ms) }
        }
        WireWhat::Released(wire::event::Released { fence }) => Event::Released { fence: Fence(fence) },
        WireWhat::Lost(wire::event::Lost { fence, reason }) => {
            Event::Lost { fence: Fence(fence), loss: loss_from_wire(reason) }
        }
        WireWhat::GaveUp(wire::event::GaveUp { reason }) => {
            Event::GaveUp { expired: reason == Reason::WaitExpired as i32 }
        }
    }
}

fn loss_from_wire(reason: i32) -> Loss {
    match Reason::try_from(reason) {
        Ok(Reason::LeaseExpired) => Loss::LeaseExpired,
        Ok(Reason::SessionEnded) => Loss::SessionEnded,
        Ok(Reason::Unspecified | Reason::WaitExpired | Reason::Withdrawn) => Loss::Released,
        Ok(Reason::Replaced) => Loss::Replaced,
        Ok(Reason::GivenUp) => Loss::Unconfirmed,
        Ok(Reason::Forced) | Err(_) => Loss::Forced,
    }
}
