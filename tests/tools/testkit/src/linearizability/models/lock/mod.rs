//! Model of the lock.
//!
//! A lock also changes between operations: leases and waits expire, and waiting requests are granted. The model applies
//! such changes only before an operation, in every way that the times allow, and keeps the variants that match the
//! response. The fencing tokens of grants from the queue are known only as ranges. Every response that contains one
//! narrows them.

mod expiry;
mod fence;
mod state;
mod step;

pub use state::LockState;

use std::time::Duration;

use synod_types::PrimitiveId;

use super::{Answer, ClockBound};
use crate::linearizability::model::{Call, Model, Scope};

/// A request for the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquire {
    /// The request ID.
    pub request: String,
    /// The session; 0 for none.
    pub session: u64,
    /// The sequence number of the command in its session.
    pub sequence: u64,
    /// Whether the request is for read mode.
    pub reading: bool,
    /// Maximum wait; `None` waits without limit.
    pub max_wait: Option<Duration>,
    /// The lease; `None` binds the grant to the session only.
    pub lease: Option<Duration>,
    /// Whether the request can share a grant of its session.
    pub reentrant: bool,
    /// The lock delay: how long the lock stays unavailable after a loss.
    pub delay: Duration,
    /// Whether the request keeps the lock when its session ends, until its lease expires. Then a later request with the same ID
    /// can take the lock over. Not used without a session.
    pub outlives_session: bool,
}

impl Acquire {
    /// A write-mode request without a wait limit and without a lease.
    pub fn write(request: impl Into<String>, session: u64) -> Self {
        Self {
            request: request.into(),
            session,
            sequence: 0,
            reading: false,
            max_wait: None,
            lease: None,
            reentrant: false,
            delay: Duration::ZERO,
            outlives_session: false,
        }
    }

    /// The same request in read mode.
    pub fn read(request: impl Into<String>, session: u64) -> Self {
        Self { reading: true, ..Self::write(request, session) }
    }
}

/// An action on a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Requests the lock.
    Acquire(Acquire),
    /// Extends a lease.
    Renew {
        /// The request ID.
        request: String,
        /// The session; 0 for none.
        session: u64,
        /// The fencing token of the grant.
        fence: u64,
        /// The new length of the lease; `None` keeps it.
        lease: Option<Duration>,
    },
    /// Releases the lock, or stops waiting.
    Release {
        /// The request ID.
        request: String,
        /// The session; 0 for none.
        session: u64,
        /// The sequence number of the command in its session.
        sequence: u64,
        /// The fencing token of the grant; 0 to release the request in any state.
        fence: u64,
        /// Whether the client has lost the lock. Then the lock delay applies.
        lost: bool,
    },
    /// Ends the grant with this fencing token.
    ForceRelease(u64),
    /// Returns the holders and the queue.
    Get,
    /// Returns whether a current grant has this fencing token.
    CheckFence(u64),
    /// Ends a session.
    EndSession(u64),
}

/// An action on a certain lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The lock.
    pub lock: PrimitiveId,
    /// The action.
    pub action: Action,
}

/// The result of a successful action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The lock was granted with this fencing token.
    Granted(u64),
    /// The request waits behind this many others.
    Queued(u64),
    /// The lease was renewed for this long.
    Renewed(Duration),
    /// Whether the request held the lock.
    Released(bool),
    /// The action was executed.
    Done,
    /// The holders and the queue.
    Shown(Shown),
    /// Whether the fencing token is current.
    Current(bool),
}

/// A request that holds the lock, in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The request ID.
    pub request: String,
    /// The fencing token. Reentrant requests share it.
    pub fence: u64,
    /// Whether the request has read mode.
    pub reading: bool,
}

/// The state of a lock in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    /// The requests that hold the lock, in the order of the response.
    pub holders: Vec<Holder>,
    /// The waiting request IDs, in order.
    pub queue: Vec<String>,
    /// The fencing token of the last grant.
    pub last_fence: u64,
}

/// The model.
#[derive(Clone, Copy, Debug)]
pub struct LockModel {
    /// The accuracy of the clock that measures leases, waits and lock delays.
    pub clock: ClockBound,
    /// Maximum number of waiting requests, and of requests that share a grant.
    pub waiters_max: usize,
}

impl Default for LockModel {
    fn default() -> Self {
        Self { clock: ClockBound::default(), waiters_max: usize::MAX }
    }
}

impl Model for LockModel {
    type Input = Input;
    type Output = Answer<Output>;
    type State = LockState;
    type Key = PrimitiveId;

    fn scope(&self, input: &Input) -> Scope<PrimitiveId> {
        Scope::One(input.lock)
    }

    fn initial(&self, _: &[PrimitiveId]) -> LockState {
        LockState::default()
    }

    fn step(&self, state: &LockState, call: Call<'_, Input, Answer<Output>>, next: &mut Vec<LockState>) {
        for before in state.possible_by(call.latest, self.clock) {
            for before in before.variants(&call.input.action) {
                next.extend(step::step(before, call, *self).filter(|after| !next.contains(after)));
            }
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Output>>) -> bool {
        matches!(input.action, Action::Get | Action::CheckFence(_)) || matches!(output, Some(Err(_)))
    }
}
