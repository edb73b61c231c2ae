//! The life cycle of the gateway.
//!
//! The keyspace itself rejects requests while it is catching up or frozen, and the node while it is draining. The gateway
//! adds only the wait for an import, or for the first revision. While it serves, that costs a request one atomic load.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use synod_node::Primitive;
use synod_proto::keyspace::v1::import_request::{SkipRevisions, Step};
use synod_proto::keyspace::v1::state_response::State as Stored;
use synod_proto::keyspace::v1::{ImportRequest, ImportResponse, StateRequest, StateResponse};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{Error, ErrorCode, Index, Reason};
use tokio::time::{sleep, timeout};

use super::caller::Gateway;
use super::errors::awaiting_import;
use super::{FirstRevision, Settings};

/// Maximum time for a read of the state. After it, the last known state applies.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a gateway that can wait checks whether its keyspace was deleted.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) const READ_STATE: Read = Read::KeyspaceState(StateRequest {});

/// Determines the response to each call, and to `/health`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    AwaitingImport,
    CatchingUp,
    Serving,
    Frozen,
    Draining,
}

impl State {
    pub(super) const ALL: [Self; 5] =
        [Self::AwaitingImport, Self::CatchingUp, Self::Serving, Self::Frozen, Self::Draining];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::AwaitingImport => "awaiting-import",
            Self::CatchingUp => "catching-up",
            Self::Serving => "serving",
            Self::Frozen => "frozen",
            Self::Draining => "draining",
        }
    }

    const fn has_data(self) -> bool {
        !matches!(self, Self::AwaitingImport | Self::CatchingUp)
    }
}

/// Keeps clients away from a keyspace that is not ready for them.
#[derive(Default)]
pub(super) struct Gate {
    await_import: AtomicBool,
    first_revision: FirstRevision,
    is_closed: AtomicBool,
    /// The result of the last successful read.
    last: Mutex<Option<State>>,
}

impl Gate {
    pub(super) fn new(settings: &Settings) -> Self {
        let Settings { await_import, first_revision, .. } = *settings;
        let gate = Self { await_import: await_import.into(), first_revision, ..Self::default() };
        gate.is_closed.store(gate.can_close(), Ordering::Relaxed);
        if await_import || first_revision == FirstRevision::ByClock {
            gate.remember(State::AwaitingImport);
        }
        gate
    }

    /// From now on, an unused keyspace awaits an import.
    pub(super) fn expect_import(&self) {
        self.await_import.store(true, Ordering::Relaxed);
        self.remember(State::AwaitingImport);
    }

    fn can_close(&self) -> bool {
        self.expects_import() || self.first_revision != FirstRevision::One
    }

    fn expects_import(&self) -> bool {
        self.await_import.load(Ordering::Relaxed)
    }

    /// Whether clients wait because of the settings, and not only for a replica.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_closed() && (self.expects_import() || self.first_revision == FirstRevision::ByClock)
    }

    /// Whether a request needs [`Gate::admit`].
    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Reads the state again, and fails unless the keyspace has become ready.
    pub(super) async fn admit(&self, keyspace: &Primitive) -> Result<(), Error> {
        let fresh = self.refresh(keyspace).await;
        match fresh.as_ref().ok().copied().or_else(|| *self.last.lock()) {
            Some(State::AwaitingImport) if self.is_waiting() => Err(awaiting_import()),
            Some(State::AwaitingImport) => {
                let cause = fresh.err().map(|error| format!(": {}", error.message())).unwrap_or_default();
                Err(Error::new(ErrorCode::Unavailable, format!("the keyspace is not ready yet{cause}")))
            }
            Some(State::CatchingUp) => Err(Reason::KeyspaceCatchingUp.error("")),
            _ => Ok(()),
        }
    }

    /// As [`Gate::read`], but the leader confirms that clients must wait, or ends the wait for the first revision.
    async fn refresh(&self, keyspace: &Primitive) -> Result<State, Error> {
        let state = self.read(keyspace, Index(0)).await?;
        if state.has_data() {
            return Ok(state);
        }
        let leader = keyspace.with_new_deadline();
        let (_, seen) = in_time(leader.read::<StateResponse>(READ_STATE)).await?;
        // Only this replica can open the gate: it serves watches and serializable reads.
        let state = self.read(keyspace, seen).await?;
        if state != State::AwaitingImport || self.expects_import() {
            return Ok(state);
        }
        let provisional = self.first_revision == FirstRevision::Provisional;
        let step = Some(Step::SkipRevisions(SkipRevisions { provisional }));
        let skip = Write::KeyspaceImport(ImportRequest { step, ..Default::default() });
        let (_, seen) = in_time(leader.write::<ImportResponse>(skip)).await?;
        self.read(keyspace, seen).await
    }

    /// Reads the state on this node, and opens or closes the gate.
    async fn read(&self, keyspace: &Primitive, seen: Index) -> Result<State, Error> {
        let stored = read_stored(keyspace, seen).await?;
        let is_by_clock = match self.first_revision {
            FirstRevision::One => false,
            FirstRevision::ByClock => true,
            FirstRevision::Provisional => stored.supports_provisional,
        };
        let must_wait = self.expects_import() || (is_by_clock && stored.revision <= 1);
        let state = match stored.state() {
            Stored::Unused if must_wait => State::AwaitingImport,
            Stored::Unused | Stored::Serving => State::Serving,
            Stored::CatchingUp => State::CatchingUp,
            Stored::Frozen => State::Frozen,
        };
        self.remember(state);
        Ok(state)
    }

    fn remember(&self, state: State) {
        let mut last = self.last.lock();
        *last = Some(state);
        self.is_closed.store(self.can_close() && !state.has_data(), Ordering::Relaxed);
    }
}

async fn read_stored(keyspace: &Primitive, seen: Index) -> Result<StateResponse, Error> {
    let keyspace = keyspace.with_new_deadline();
    in_time(keyspace.read_here(READ_STATE, seen)).await
}

async fn in_time<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let late = |_| Error::new(ErrorCode::Timeout, "timeout while reading the state of the keyspace");
    timeout(READ_TIMEOUT, request).await.map_err(late)?
}

impl Gateway {
    /// The current state. It is `AwaitingImport` until the replica on this node has reported one.
    pub(super) async fn state(&self) -> State {
        self.known_state().await.unwrap_or(State::AwaitingImport)
    }

    /// The current state, or the last known one if the replica does not respond.
    pub(super) async fn known_state(&self) -> Option<State> {
        if self.primitives.is_draining() {
            return Some(State::Draining);
        }
        if let Ok(keyspace) = self.open()
            && let Ok(state) = self.gate().read(keyspace, Index(0)).await
        {
            return Some(state);
        }
        *self.gate().last.lock()
    }

    /// The state of the keyspace on this node.
    pub(super) async fn stored_state(&self) -> Result<StateResponse, Error> {
        read_stored(self.open()?, Index(0)).await
    }
}

/// Starts the task that keeps the gate up to date, if the settings need one.
pub(super) fn start(gateway: &Arc<Gateway>) {
    if gateway.gate().can_close() {
        tokio::spawn(follow(Arc::downgrade(gateway)));
    }
}

async fn follow(gateway: Weak<Gateway>) {
    while let Some(gateway) = gateway.upgrade().filter(|gateway| !gateway.primitives.is_draining()) {
        if let Ok(keyspace) = gateway.open()
            && let Err(error) = gateway.gate().refresh(keyspace).await
        {
            tracing::debug!(%error, "cannot check the keyspace of etcd clients, will retry");
        }
        drop(gateway);
        sleep(CHECK_INTERVAL).await;
    }
}
