//! Stored records of a lock. The tags are persisted: they and their meaning never change.

use synod_proto::lock::v1::Mode;
use synod_storage::state::Fault;
use synod_types::{Fence, LogTime, PastFeature, SessionId};

use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::timers::StoredTimer;
use crate::features::leases;
use crate::records::keys::{Record, Timer};

/// The state of the lock as a whole.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Header {
    /// The fence of the last grant; 0 if the lock was not in use.
    #[prost(uint64, tag = "1")]
    pub(super) last_fence: u64,
    #[prost(uint64, tag = "2")]
    pub(super) holders: u64,
    /// Whether the holders are readers.
    #[prost(bool, tag = "3")]
    pub(super) reading: bool,
    #[prost(uint64, tag = "4")]
    pub(super) waiters: u64,
    /// The end of the lock delay, during which the lock is unavailable.
    #[prost(message, optional, tag = "5")]
    pub(super) delay: Option<StoredTimer>,
    /// Only for semaphores: number of permits in use.
    #[prost(uint64, tag = "6")]
    pub(super) permits: u64,
    /// The length of the lock delay. 0 if it began at the first feature level.
    #[prost(uint64, tag = "7")]
    pub(super) delay_ms: u64,
}

/// A grant. Reentrant requests of its session share it, and it ends with the last of them.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Holder {
    #[prost(message, repeated, tag = "1")]
    pub(super) shares: Vec<Share>,
    /// The session that holds the lock. 0 if it was acquired without a session, or has outlived its session.
    #[prost(uint64, tag = "2")]
    pub(super) session: u64,
    /// The user that acquired the lock; 0 without access control.
    #[prost(uint64, tag = "3")]
    pub(super) user: u64,
    /// The log time of the grant, from feature level 3 on.
    #[prost(uint64, optional, tag = "4")]
    pub(super) since_ms: Option<u64>,
}

/// A request that holds the lock, alone or together with others of its session.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Share {
    #[prost(string, tag = "1")]
    pub(super) request_id: String,
    #[prost(bool, tag = "2")]
    pub(super) reading: bool,
    #[prost(message, optional, tag = "3")]
    pub(super) lease: Option<Lease>,
    #[prost(string, tag = "4")]
    pub(super) metadata: String,
    /// The lock delay: how long the lock stays unavailable if this request loses it.
    #[prost(uint64, tag = "5")]
    pub(super) delay_ms: u64,
    /// Only for semaphores: the number of permits of the request.
    #[prost(uint64, tag = "6")]
    pub(super) permits: u64,
    /// Whether the request holds the lock until its lease expires, even if its session ends. Only for requests of sessions.
    #[prost(bool, tag = "7")]
    pub(super) outlives_session: bool,
    /// The unary calls that have sent the request, if it has no session.
    #[prost(uint64, repeated, tag = "8")]
    pub(super) calls: Vec<u64>,
}

/// A request in the queue. A new request also has this form before it is granted or queued.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Waiter {
    #[prost(string, tag = "1")]
    pub(super) request_id: String,
    #[prost(uint64, tag = "2")]
    pub(super) session: u64,
    #[prost(bool, tag = "3")]
    pub(super) reading: bool,
    #[prost(uint64, optional, tag = "4")]
    pub(super) lease_ms: Option<u64>,
    /// The deadline of the wait.
    #[prost(message, optional, tag = "5")]
    pub(super) wait: Option<StoredTimer>,
    #[prost(string, tag = "6")]
    pub(super) metadata: String,
    #[prost(uint64, tag = "7")]
    pub(super) delay_ms: u64,
    /// Only for semaphores: the number of permits of the request.
    #[prost(uint64, tag = "8")]
    pub(super) permits: u64,
    /// Only for semaphores: how many permits can be in use at once. 0 for a lock.
    #[prost(uint64, tag = "9")]
    pub(super) limit: u64,
    #[prost(uint64, tag = "10")]
    pub(super) user: u64,
    #[prost(bool, tag = "11")]
    pub(super) outlives_session: bool,
    /// The unary calls that have sent the request, if it has no session.
    #[prost(uint64, repeated, tag = "12")]
    pub(super) calls: Vec<u64>,
    /// The log time of its arrival, from feature level 3 on.
    #[prost(uint64, optional, tag = "13")]
    pub(super) since_ms: Option<u64>,
}

/// The time from which the age of a new grant or request counts.
pub(super) fn since_now(environment: &Environment<'_>) -> Option<u64> {
    if environment.replays_before(PastFeature::LockAges) { None } else { Some(environment.now.get()) }
}

/// The owner of a request. Only its owner can renew, release or repeat a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    session: SessionId,
    user: u64,
    /// Whether the session has ended, and the grant has not. Until another session recovers it, the grant has no owner.
    pub(super) is_gone: bool,
}

impl Owner {
    /// Whether the running command comes from this owner: from the same session, or, for a request without a session, from
    /// the same user without a session.
    pub(super) fn is_sender(self, environment: &Environment<'_>) -> bool {
        !self.is_gone
            && environment.session == self.session
            && (self.session != SessionId::default() || self.is_same_user(environment.user))
    }

    /// Whether this is the user of the owner, or a sender that needs no permission.
    pub(super) const fn is_same_user(self, user: u64) -> bool {
        user == 0 || user == self.user
    }
}

/// The state of a request that holds or waits for the lock, by its ID.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Request {
    #[prost(oneof = "State", tags = "1, 2")]
    pub(super) state: Option<State>,
}

#[derive(Clone, Copy, PartialEq, prost::Oneof)]
pub(super) enum State {
    /// The request holds the lock with this fence.
    #[prost(uint64, tag = "1")]
    Held(u64),
    /// The request waits at this place in the queue.
    #[prost(uint64, tag = "2")]
    Waiting(u64),
}

/// A lease, as of the grant or the last renewal.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Lease {
    #[prost(uint64, tag = "1")]
    pub(super) length_ms: u64,
    #[prost(uint64, tag = "2")]
    deadline_ms: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(uint64, tag = "4")]
    postponed_ms: u64,
}

impl Lease {
    pub(super) fn new(length_ms: u64, timer: impl Into<StoredTimer>) -> Self {
        let StoredTimer { deadline_ms, index, postponed_ms } = timer.into();
        Self { length_ms, deadline_ms, index, postponed_ms }
    }

    pub(super) const fn stored_timer(self) -> StoredTimer {
        StoredTimer { deadline_ms: self.deadline_ms, index: self.index, postponed_ms: self.postponed_ms }
    }

    pub(super) const fn timer(self) -> Timer {
        self.stored_timer().timer()
    }

    /// The end of the lease. After a leader change, the stored deadline is corrected when its timer fires.
    pub(super) fn end(self, view: &View<'_>) -> Outcome<LogTime> {
        leases::end(view, self.stored_timer().start(self.length_ms), self.length_ms)
    }

    /// The remaining time of the lease.
    pub(super) fn left_ms(self, view: &View<'_>) -> Outcome<u64> {
        Ok(self.end(view)?.get().saturating_sub(view.environment.now.get()))
    }
}

impl Header {
    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::Header, b"", "lock")?.unwrap_or_default())
    }

    /// Stores the header, or removes it if the lock is not in use.
    pub(super) fn write(&self, context: &mut Context<'_>) -> Result<(), Fault> {
        if self.is_in_use() {
            context.write(Record::Header, b"", self)
        } else {
            context.delete(Record::Header, b"")
        }
    }

    /// The end of the lock delay. It counts like a lease, because log time can have skipped it.
    pub(super) fn delay_end(&self, view: &View<'_>) -> Outcome<Option<LogTime>> {
        let Some(delay) = self.delay else { return Ok(None) };
        let deadline = delay.timer().deadline;
        if self.delay_ms == 0 {
            return Ok(Some(deadline));
        }
        Ok(Some(deadline.max(leases::end(view, delay.start(self.delay_ms), self.delay_ms)?)))
    }

    pub(super) const fn is_in_use(&self) -> bool {
        self.holders > 0 || self.waiters > 0 || self.delay.is_some()
    }
}

impl Holder {
    pub(super) fn read(view: &View<'_>, fence: Fence) -> Outcome<Option<Self>> {
        view.read(Record::Holder, &fence.get().to_be_bytes(), "lock holder")
    }

    /// The holder with a fence to which a request record points.
    pub(super) fn expect(view: &View<'_>, fence: Fence) -> Outcome<Self> {
        Self::read(view, fence)?.ok_or_else(|| Failure::unreadable("lock holder"))
    }

    pub(super) fn write(&self, context: &mut Context<'_>, fence: Fence) -> Result<(), Fault> {
        context.write(Record::Holder, &fence.get().to_be_bytes(), self)
    }

    pub(super) fn owner(&self) -> Owner {
        let is_gone = self.session == 0 && self.shares.iter().any(|share| share.outlives_session);
        Owner { session: self.session(), user: self.user, is_gone }
    }

    pub(super) const fn session(&self) -> SessionId {
        SessionId(self.session)
    }

    /// Whether the whole grant is for reading. The strongest mode of its requests counts.
    pub(super) fn is_reading(&self) -> bool {
        self.shares.iter().all(|share| share.reading)
    }

    /// The request of this grant with an ID.
    pub(super) fn share(&mut self, request_id: &str) -> Option<&mut Share> {
        self.shares.iter_mut().find(|share| share.request_id == request_id)
    }
}

impl Share {
    pub(super) const fn mode(&self) -> Mode {
        mode(self.reading)
    }
}

impl Waiter {
    pub(super) fn read(view: &View<'_>, place: u64) -> Outcome<Option<Self>> {
        view.read(Record::Queue, &place.to_be_bytes(), "lock waiter")
    }

    /// The waiter at a place to which a request record points.
    pub(super) fn expect(view: &View<'_>, place: u64) -> Outcome<Self> {
        Self::read(view, place)?.ok_or_else(|| Failure::unreadable("lock waiter"))
    }

    /// The first waiter in the queue, and its place.
    pub(super) fn first(view: &View<'_>) -> Outcome<Option<(u64, Self)>> {
        view.numbered(Record::Queue, "lock waiter").next().transpose()
    }

    pub(super) const fn mode(&self) -> Mode {
        mode(self.reading)
    }

    pub(super) const fn owner(&self) -> Owner {
        Owner { session: self.session(), user: self.user, is_gone: false }
    }

    pub(super) const fn session(&self) -> SessionId {
        SessionId(self.session)
    }
}

impl Request {
    pub(super) fn read(view: &View<'_>, request_id: &str) -> Outcome<Option<State>> {
        let request: Option<Self> = view.read(Record::Request, request_id.as_bytes(), "lock request")?;
        match request {
            None => Ok(None),
            Some(Self { state: Some(state) }) => Ok(Some(state)),
            Some(Self { state: None }) => Err(Failure::unreadable("lock request")),
        }
    }

    pub(super) fn write(context: &mut Context<'_>, request_id: &str, state: State) -> Result<(), Fault> {
        let request = Self { state: Some(state) };
        context.write(Record::Request, request_id.as_bytes(), &request)
    }

    pub(super) fn delete(context: &mut Context<'_>, request_id: &str) -> Result<(), Fault> {
        context.delete(Record::Request, request_id.as_bytes())
    }
}

const fn mode(reading: bool) -> Mode {
    if reading { Mode::Read } else { Mode::Write }
}
