//! A replica on this node: its directory, its state, and access to it while it is running.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prost::Message as _;
use synod_proto::session::v1::{InChosenSession, Request, in_chosen_session, request};
use synod_protocol::{Leadership, Message, Role};
use synod_replica::{ClientId, Replica, Unfit};
use synod_storage::identity::Identity;
use synod_types::{Clock as _, Error, ErrorCode, LogIndex, MemberId, Reason, SlotTable};
use tokio::sync::{oneshot, watch};

use crate::clock::SystemClock;
use crate::disk::replica_dir::ReplicaDir;
use crate::host::driver::{Driver, Mail, Sender, Summary};
use crate::host::rebuild::Rebuilds;
use crate::host::repair::Rounds;
use crate::host::restore::Restoring;

/// Maximum length and size of a replica's queue. Client requests beyond it are rejected immediately.
const MAIL_MAX: usize = 65_536;
const MAIL_BYTES_MAX: usize = 64 << 20;

/// The part of those limits that each kind of mail can use, so that it cannot crowd out the next kind.
#[derive(Clone, Copy)]
enum Percent {
    Large = 100,
    /// Requests up to [`SMALL_BYTES`]. This applies only to the size.
    Small = 150,
    /// Keep-alives, and messages from other members. Messages beyond it are lost.
    Vital = 200,
}

const SMALL_BYTES: usize = 16 << 10;

impl Percent {
    fn of(requests: &[Request], bytes: usize) -> Self {
        match bytes {
            _ if requests.iter().all(is_keep_alive) => Self::Vital,
            ..=SMALL_BYTES => Self::Small,
            _ => Self::Large,
        }
    }
}

/// A replica on this node, in whatever state.
pub(crate) struct ReplicaHandle {
    group: String,
    partition: u32,
    dir: Arc<ReplicaDir>,
    state: Mutex<State>,
    /// Notified when the state of any replica on the node changes.
    changed: watch::Sender<()>,
    /// Held while a snapshot is received: one at a time.
    pub(crate) receiving: tokio::sync::Mutex<()>,
    /// The index of the last offered snapshot, and the reason why it could not be stored.
    receive_error: Mutex<Option<(LogIndex, Error)>>,
    /// Held while the replica is prepared, bootstrapped, joined or discarded: a leader can offer the first snapshot at
    /// the same moment as an operator bootstraps.
    pub(crate) lifecycle: Mutex<()>,
    pub(super) rounds: Rounds,
    pub(super) rebuilds: Rebuilds,
    pub(super) restoring: Restoring,
}

/// The state of a replica, with what is needed to continue from it.
pub(crate) enum State {
    Uninitialized,
    Waiting(Identity),
    Running(Arc<Running>),
    Failed(Option<MemberId>, Error),
}

/// The status of a replica, as others see it.
pub(crate) enum ReplicaStatus {
    Uninitialized,
    Waiting(MemberId),
    Running(Arc<Running>),
    Failed(Option<MemberId>, Error),
}

impl ReplicaHandle {
    pub(crate) fn new(
        group: String,
        partition: u32,
        dir: Arc<ReplicaDir>,
        changed: watch::Sender<()>,
    ) -> Self {
        let (receiving, lifecycle) = (tokio::sync::Mutex::default(), Mutex::default());
        let (state, receive_error) = (Mutex::new(State::Uninitialized), Mutex::default());
        let (rebuilds, restoring) = (Rebuilds::default(), Restoring::default());
        Self {
            group,
            partition,
            dir,
            state,
            changed,
            receiving,
            receive_error,
            lifecycle,
            rounds: Rounds::default(),
            rebuilds,
            restoring,
        }
    }

    pub(crate) fn group(&self) -> &str {
        &self.group
    }

    pub(crate) const fn partition(&self) -> u32 {
        self.partition
    }

    pub(crate) const fn dir(&self) -> &Arc<ReplicaDir> {
        &self.dir
    }

    /// The replica's name in logs and messages.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.group, self.partition)
    }

    pub(crate) fn status(&self) -> ReplicaStatus {
        match &*self.state.lock() {
            State::Uninitialized => ReplicaStatus::Uninitialized,
            State::Waiting(identity) => ReplicaStatus::Waiting(identity.member),
            State::Running(running) => match running.current_summary().failed.clone() {
                Some(error) => ReplicaStatus::Failed(Some(running.member), error),
                None => ReplicaStatus::Running(running.clone()),
            },
            State::Failed(member, error) => ReplicaStatus::Failed(*member, error.clone()),
        }
    }

    /// The identity of a waiting replica.
    ///
    /// # Errors
    /// If the replica is not waiting.
    pub(crate) fn waiting(&self) -> Result<Identity, Error> {
        match &*self.state.lock() {
            State::Waiting(identity) => Ok(identity.clone()),
            State::Uninitialized => Err(Error::new(ErrorCode::Conflict, "the replica is not prepared yet")),
            State::Running(_) => Err(Error::new(ErrorCode::AlreadyExists, "the replica already has data")),
            State::Failed(_, error) => Err(error.clone()),
        }
    }

    pub(crate) fn set(&self, state: State) {
        *self.receive_error.lock() = None;
        *self.state.lock() = state;
        self.changed.send_replace(());
    }

    /// Stops the replica if it is running, even if it has failed.
    pub(crate) fn stop(&self) {
        let running = match &*self.state.lock() {
            State::Running(running) => Some(running.clone()),
            State::Uninitialized | State::Waiting(_) | State::Failed(..) => None,
        };
        if let Some(running) = running {
            running.stop();
        }
    }

    /// Marks the replica as stopped because the node is shutting down.
    pub(crate) fn retire(&self) {
        let member = match self.status() {
            ReplicaStatus::Running(running) => Some(running.member),
            ReplicaStatus::Waiting(member) => Some(member),
            ReplicaStatus::Failed(member, _) => member,
            ReplicaStatus::Uninitialized => None,
        };
        self.set(State::Failed(member, Error::new(ErrorCode::Unavailable, "the node is shutting down")));
    }

    /// Records whether an offered snapshot was stored. Only errors of this node are kept: the sender reports all others.
    pub(crate) fn note_received(&self, index: LogIndex, outcome: &Result<(), Error>) {
        let mut receive_error = self.receive_error.lock();
        match outcome {
            Ok(()) => *receive_error = None,
            Err(error)
                if matches!(
                    error.code(),
                    ErrorCode::ResourceExhausted
                        | ErrorCode::Corrupt
                        | ErrorCode::Internal
                        | ErrorCode::NotSupported
                ) =>
            {
                *receive_error = Some((index, error.clone().context("cannot receive a snapshot")));
            }
            Err(_) => {}
        }
    }

    /// The disk error that prevents this replica from receiving a snapshot that it needs. The leader offers the
    /// snapshot again. `None` if the replica has applied everything in that snapshot.
    pub(crate) fn receive_error(&self, applied: LogIndex) -> Option<Error> {
        let receive_error = self.receive_error.lock();
        receive_error.as_ref().filter(|(index, _)| applied < *index).map(|(_, error)| error.clone())
    }

    /// Whether the replica has stopped only because the disk is full. It restarts when there is enough space.
    pub(crate) fn is_stalled(&self) -> bool {
        matches!(self.status(), ReplicaStatus::Failed(_, error) if error.code() == ErrorCode::ResourceExhausted)
    }

    /// The reason why this replica is not ready, or `None` if it is ready: a voter that has a leader and keeps up.
    /// Kubernetes evicts a pod if enough others are ready. So a replica that does not count for the majority yet must not
    /// be ready. One with a slow or full disk counts, and must not block the update or the new volume that would cure it.
    pub(crate) fn problem(&self) -> Option<String> {
        let problem = match self.status() {
            ReplicaStatus::Running(running) => {
                let summary = running.summary();
                let Summary { leadership, unfit, .. } = *summary.borrow();
                match (leadership, unfit) {
                    (Leadership { leader: None, .. }, _) if unfit != Some(Unfit::HangingDisk) => {
                        "has no leader".to_owned()
                    }
                    (Leadership { role: Role::Learner, .. }, _) => "is not a voter yet".to_owned(),
                    (_, Some(Unfit::CatchingUp)) => "is catching up".to_owned(),
                    (_, Some(cause)) if !cause.keeps_up() => format!("is unfit, because {cause}"),
                    _ => return None,
                }
            }
            ReplicaStatus::Uninitialized | ReplicaStatus::Waiting(_) => {
                "is waiting to be bootstrapped or to join".to_owned()
            }
            ReplicaStatus::Failed(_, error) => format!("has failed: {error}"),
        };
        Some(format!("replica {} {problem}", self.name()))
    }
}

/// Whether a request extends a session.
const fn is_keep_alive(request: &Request) -> bool {
    matches!(
        request.body,
        Some(
            request::Body::KeepAlive(_)
                | request::Body::InChosenSession(InChosenSession {
                    request: Some(in_chosen_session::Request::KeepAlive(_)),
                    ..
                })
        )
    )
}

/// A running replica.
pub(crate) struct Running {
    pub(crate) member: MemberId,
    /// The assignment of keys to the partitions of the group.
    pub(crate) slots: SlotTable,
    /// The highest index of a local read. No later one is older, whether the replica or its substitute serves it.
    pub(crate) read_index: AtomicU64,
    driver: Driver,
}

impl Running {
    pub(crate) const fn new(member: MemberId, slots: SlotTable, driver: Driver) -> Self {
        Self { member, slots, read_index: AtomicU64::new(0), driver }
    }

    /// Adds an item to the replica's queue. Returns false if the replica has stopped.
    pub(crate) fn send(&self, mail: Mail) -> bool {
        self.driver.inbox.push(mail)
    }

    /// Runs a short read of the core, after it has processed the mail that was sent before.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if the replica has stopped.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Replica) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (answer, answered) = oneshot::channel();
        self.send(Mail::Inspect(Box::new(|replica| drop(answer.send(read(replica))))));
        answered.await.map_err(|_| Error::new(ErrorCode::Unavailable, "the replica does not respond"))
    }

    /// Whether the replica has stopped permanently.
    pub(crate) fn is_gone(&self) -> bool {
        self.driver.inbox.is_closed()
    }

    /// Adds requests of a client to the replica's queue.
    ///
    /// # Errors
    /// The requests were not executed: [`ErrorCode::ResourceExhausted`] if the queue is too long,
    /// [`ErrorCode::Unavailable`] if the replica has stopped.
    pub(crate) fn send_requests(&self, client: ClientId, requests: Vec<Request>) -> Result<(), Error> {
        let bytes = requests.iter().map(Request::encoded_len).sum();
        if self.is_overloaded(Percent::of(&requests, bytes)) {
            let message = "the replica is overloaded: try again later";
            return Err(Reason::TooManyRequests.error(message));
        }
        if self.driver.inbox.push_sized(Mail::Requests(client, requests, bytes, SystemClock.now()), bytes) {
            return Ok(());
        }
        Err(Error::new(ErrorCode::Unavailable, "the replica on this node has stopped: try another node"))
    }

    /// Adds a message from another member to the replica's queue. Returns false if the message is lost.
    pub(crate) fn send_message(&self, message: Message, sender: Sender, bytes: usize) -> bool {
        let mail = Mail::Message(message, sender);
        !self.is_overloaded(Percent::Vital) && self.driver.inbox.push_sized(mail, bytes)
    }

    /// Whether only keep-alives and small requests can be accepted at the moment.
    pub(crate) fn is_crowded(&self) -> bool {
        self.is_overloaded(Percent::Large)
    }

    fn is_overloaded(&self, percent: Percent) -> bool {
        let (items, bytes) = self.driver.inbox.load();
        let items_max = MAIL_MAX * (percent as usize / 100);
        items >= items_max || bytes >= self.driver.buffers.bytes(MAIL_BYTES_MAX) / 100 * percent as usize
    }

    /// The state that is visible without asking the replica.
    pub(crate) fn summary(&self) -> watch::Receiver<Summary> {
        self.driver.summary.clone()
    }

    /// As [`Running::summary`], without a subscription. The replica cannot publish a new one until this is dropped.
    pub(crate) fn current_summary(&self) -> watch::Ref<'_, Summary> {
        self.driver.summary.borrow()
    }

    /// See [`Summary::epoch`].
    pub(crate) fn epoch(&self) -> u64 {
        self.driver.summary.borrow().epoch
    }

    /// See [`Summary::substitute`].
    pub(crate) fn substitute(&self) -> Option<String> {
        self.driver.summary.borrow().substitute().map(str::to_owned)
    }

    /// Why the replica is unfit.
    pub(crate) fn unfit(&self) -> Option<Unfit> {
        self.driver.summary.borrow().unfit
    }

    /// How long the replica's task has been late with its next step.
    pub(crate) fn overdue(&self) -> std::time::Duration {
        self.driver.overdue()
    }

    /// Whether the replica's task is applying entries or serving reads.
    pub(crate) fn is_executing(&self) -> bool {
        self.driver.is_executing()
    }

    /// Stops the replica after its current step.
    pub(crate) fn stop(&self) {
        self.driver.stop();
    }
}
