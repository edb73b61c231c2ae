//! Reference model of the lock: lists that are searched linearly.

use std::collections::{BTreeMap, BTreeSet};

use synod_proto::lock::v1::event::{Event as EventKind, Reason};
use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_types::ErrorCode;

use super::tests::{read, write};

/// An event without its fence.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Seen {
    Granted { reading: bool, lease_ms: Option<u64> },
    Queued(u64),
    Renewed(u64),
    Released,
    Lost(Reason),
    GaveUp(Reason),
}

impl From<&EventKind> for Seen {
    fn from(event: &EventKind) -> Self {
        match event {
            EventKind::Granted(event) => {
                Self::Granted { reading: event.mode() == Mode::Read, lease_ms: event.lease_ms }
            }
            EventKind::Queued(event) => Self::Queued(event.ahead),
            EventKind::Renewed(event) => Self::Renewed(event.lease_ms),
            EventKind::Released(_) => Self::Released,
            EventKind::Lost(event) => Self::Lost(event.reason()),
            EventKind::GaveUp(event) => Self::GaveUp(event.reason()),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Acquire {
    pub(super) session: u64,
    pub(super) request_id: usize,
    pub(super) reading: bool,
    pub(super) max_wait_ms: Option<u64>,
    pub(super) lease_ms: Option<u64>,
    pub(super) reentrant: bool,
    pub(super) outlives_session: bool,
    pub(super) delay_ms: u64,
    /// The unary call, if the request has no session.
    pub(super) call: u64,
    /// How many commands were executed while the network delayed this one.
    pub(super) delayed: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Release {
    pub(super) session: u64,
    pub(super) request_id: usize,
    pub(super) lost: bool,
    /// The unary call that no longer waits; 0 for an ordinary release.
    pub(super) call: u64,
    /// How many commands were executed while the network delayed this one.
    pub(super) delayed: u64,
}

impl Acquire {
    pub(super) fn request(&self) -> AcquireRequest {
        let request_id = name(self.request_id);
        AcquireRequest {
            max_wait_ms: self.max_wait_ms,
            lease_ms: self.lease_ms,
            reentrant: self.reentrant,
            outlives_session: self.outlives_session,
            lock_delay_ms: self.delay_ms,
            call: self.call,
            ..if self.reading { read(&request_id) } else { write(&request_id) }
        }
    }

    fn claim(&self, index: u64, now: u64) -> Claim {
        Claim {
            request_id: name(self.request_id),
            session: self.session,
            reading: self.reading,
            lease_ms: self.lease_ms,
            outlives_session: self.outlives_session && self.session != 0,
            delay_ms: self.delay_ms,
            queued: (index, self.max_wait_ms.map(|max_wait_ms| now + max_wait_ms)),
        }
    }
}

pub(super) fn name(request: usize) -> String {
    format!("r{request:02}")
}

#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) request_id: String,
    pub(super) session: u64,
    pub(super) reading: bool,
    pub(super) lease_ms: Option<u64>,
    pub(super) outlives_session: bool,
    pub(super) delay_ms: u64,
    /// The index of the command that queued the request, and the deadline of the wait.
    pub(super) queued: (u64, Option<u64>),
}

#[derive(Clone, Debug)]
pub(super) struct Grant {
    pub(super) fence: u64,
    pub(super) shares: Vec<Share>,
    pub(super) session: u64,
}

/// A request that holds the lock.
#[derive(Clone, Debug)]
pub(super) struct Share {
    pub(super) request_id: String,
    pub(super) reading: bool,
    pub(super) outlives_session: bool,
    pub(super) delay_ms: u64,
    /// Length, deadline, and the index of the command that set it.
    pub(super) lease: Option<(u64, u64, u64)>,
}

impl Grant {
    fn share(&mut self, request_id: &str) -> &mut Share {
        self.shares.iter_mut().find(|share| share.request_id == request_id).unwrap()
    }

    /// Whether the grant has outlived its session.
    fn is_gone(&self) -> bool {
        self.session == 0 && self.shares.iter().any(|share| share.outlives_session)
    }

    fn is_of(&self, session: u64) -> bool {
        self.session == session && !self.is_gone()
    }
}

/// A timer, ordered as timers fire: by deadline, index and subkey.
type Timer = (u64, u64, TimerKey);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TimerKey {
    Delay,
    Lease(String),
    Wait(u64),
}

/// The state of the model.
#[derive(Default)]
pub(super) struct Model {
    pub(super) index: u64,
    pub(super) now: u64,
    pub(super) leader_since: u64,
    pub(super) holders: Vec<Grant>,
    pub(super) queue: Vec<Claim>,
    /// The last command of a session that named a request ID.
    pub(super) named: BTreeMap<(u64, String), u64>,
    /// The unary calls that have sent a request without a session.
    pub(super) calls: BTreeMap<String, BTreeSet<u64>>,
    pub(super) unavailable: Option<(u64, u64)>,
    /// The longest lock delay since the lock became unavailable.
    pub(super) delay_ms: u64,
    pub(super) events: Vec<(String, Seen)>,
}

impl Model {
    fn emit(&mut self, request_id: &str, seen: Seen) {
        self.events.push((request_id.to_owned(), seen));
    }

    /// Whether all holders only read.
    fn reading(&self) -> bool {
        self.holders.iter().flat_map(|grant| &grant.shares).all(|share| share.reading)
    }

    fn is_free_for(&self, reading: bool) -> bool {
        self.unavailable.is_none() && (self.holders.is_empty() || (self.reading() && reading))
    }

    fn grant(&mut self, claim: Claim) {
        self.holders.push(Grant { fence: 0, shares: Vec::new(), session: claim.session });
        self.share(self.holders.len() - 1, claim);
    }

    fn share(&mut self, at: usize, claim: Claim) {
        self.emit(&claim.request_id, Seen::Granted { reading: claim.reading, lease_ms: claim.lease_ms });
        self.holders[at].shares.push(Share {
            request_id: claim.request_id,
            reading: claim.reading,
            outlives_session: claim.outlives_session,
            delay_ms: claim.delay_ms,
            lease: claim.lease_ms.map(|length| (length, self.now + length, self.index)),
        });
    }

    fn grant_waiters(&mut self) {
        while self.queue.first().is_some_and(|first| self.is_free_for(first.reading)) {
            let first = self.queue.remove(0);
            self.grant(first);
        }
    }

    /// Ends one request of a grant, and the grant with its last request.
    fn end(&mut self, at: usize, request_id: &str, seen: Seen) -> Share {
        let shares = &mut self.holders[at].shares;
        let place = shares.iter().position(|share| share.request_id == request_id).unwrap();
        let share = shares.remove(place);
        if shares.is_empty() {
            self.holders.remove(at);
        }
        self.calls.remove(request_id);
        self.emit(request_id, seen);
        share
    }

    fn lose(&mut self, at: usize, request_id: &str, reason: Reason) {
        let delay_ms = self.end(at, request_id, Seen::Lost(reason)).delay_ms;
        if reason != Reason::Replaced {
            self.delay_ms = self.delay_ms.max(delay_ms);
        }
        let until = self.now + delay_ms;
        let longer = self.unavailable.is_none_or(|(unavailable, _)| until > unavailable);
        if reason != Reason::Replaced && until > self.now && longer {
            self.unavailable = Some((until, self.index));
        }
    }

    fn give_up(&mut self, at: usize, reason: Reason) {
        let claim = self.queue.remove(at);
        self.calls.remove(&claim.request_id);
        self.emit(&claim.request_id, Seen::GaveUp(reason));
    }

    fn name(&mut self, session: u64, request_id: &str, sequence: u64) {
        let last = self.named.entry((session, request_id.to_owned())).or_default();
        *last = sequence.max(*last);
    }

    pub(super) fn holding(&self, request_id: &str) -> Option<usize> {
        self.holders.iter().position(|grant| grant.shares.iter().any(|share| share.request_id == request_id))
    }

    pub(super) fn waiting(&self, request_id: &str) -> Option<usize> {
        self.queue.iter().position(|claim| claim.request_id == request_id)
    }

    /// Whether a later command of the session has named a request ID.
    fn is_superseded(&self, session: u64, request_id: &str, sequence: u64) -> bool {
        let last = self.named.get(&(session, request_id.to_owned()));
        last.is_some_and(|last| session == 0 || *last > sequence)
    }

    pub(super) fn acquire(&mut self, acquire: &Acquire) -> Result<(), ErrorCode> {
        let claim = acquire.claim(self.index, self.now);
        let sequence = self.index.saturating_sub(acquire.delayed);
        let (session, request_id) = (claim.session, claim.request_id.clone());
        if (session == 0 || acquire.outlives_session) && (claim.lease_ms.is_none() || acquire.reentrant) {
            return Err(ErrorCode::Invalid);
        }
        if let Some(at) = self.holding(&request_id) {
            let grant = &mut self.holders[at];
            let is_free = grant.is_gone() || grant.is_of(session);
            if claim.outlives_session && is_free && grant.share(&request_id).outlives_session {
                return self.take_over(at, claim, sequence);
            }
        }
        let holding = self.holding(&request_id).map(|at| self.holders[at].is_of(session));
        let waiting = self.waiting(&request_id).map(|at| self.queue[at].session == session);
        match holding.or(waiting) {
            Some(true) => {}
            Some(false) => return Err(ErrorCode::AlreadyExists),
            None => self.request(acquire, claim, sequence)?,
        }
        if session == 0 {
            self.calls.entry(request_id.clone()).or_default().insert(acquire.call);
        }
        self.name(session, &request_id, sequence);
        Ok(())
    }

    /// A request ID that is not in use.
    fn request(&mut self, acquire: &Acquire, claim: Claim, sequence: u64) -> Result<(), ErrorCode> {
        if self.is_superseded(claim.session, &claim.request_id, sequence) {
            return Err(ErrorCode::NotHeld);
        }
        let own = self.holders.iter().enumerate().filter(|(_, grant)| grant.session == claim.session);
        let own = own.min_by_key(|(_, grant)| grant.shares.iter().map(|share| &share.request_id).min());
        if let Some(at) = own.map(|(at, _)| at).filter(|_| acquire.reentrant) {
            if self.reading() && !claim.reading {
                return Err(ErrorCode::Invalid);
            }
            self.share(at, claim);
        } else if self.queue.is_empty() && self.is_free_for(claim.reading) {
            self.grant(claim);
        } else if acquire.max_wait_ms == Some(0) {
            return Err(ErrorCode::Expired);
        } else {
            self.emit(&claim.request_id, Seen::Queued(self.queue.len() as u64));
            self.queue.push(claim);
        }
        Ok(())
    }

    /// A request takes over the grant of an earlier one with the same ID.
    fn take_over(&mut self, at: usize, claim: Claim, sequence: u64) -> Result<(), ErrorCode> {
        if self.is_superseded(claim.session, &claim.request_id, sequence) {
            return Err(ErrorCode::NotHeld);
        }
        let shares = &self.holders[at].shares;
        if shares.len() > 1 || shares[0].reading != claim.reading {
            return Err(ErrorCode::Invalid);
        }
        self.lose(at, &claim.request_id, Reason::Replaced);
        self.name(claim.session, &claim.request_id, sequence);
        self.grant(claim);
        Ok(())
    }

    pub(super) fn release(&mut self, release: &Release, fence: u64) -> Result<bool, ErrorCode> {
        let Release { session, lost, call, .. } = *release;
        let request_id = name(release.request_id);
        let sequence = self.index.saturating_sub(release.delayed);
        let is_late = session != 0 && self.is_superseded(session, &request_id, sequence);
        let (holding, waiting) = (self.holding(&request_id), self.waiting(&request_id));
        let is_allowed = match (holding, waiting) {
            (Some(at), _) => {
                let grant = &self.holders[at];
                grant.is_of(session) && !is_late && (fence == 0 || grant.fence == fence)
            }
            (None, Some(at)) => fence == 0 && self.queue[at].session == session && !is_late,
            (None, None) => self.holders.iter().all(|grant| grant.fence != fence),
        };
        if !is_allowed {
            return Err(ErrorCode::NotHeld);
        }
        if call != 0 && holding.or(waiting).is_some() {
            let calls = self.calls.get_mut(&request_id);
            if !calls.is_some_and(|calls| calls.remove(&call) && calls.is_empty()) {
                return Ok(false);
            }
        }
        match (holding, waiting) {
            (Some(at), _) if lost => self.lose(at, &request_id, Reason::GivenUp),
            (Some(at), _) => drop(self.end(at, &request_id, Seen::Released)),
            (None, Some(at)) => self.give_up(at, Reason::Withdrawn),
            (None, None) => {}
        }
        self.grant_waiters();
        self.name(session, &request_id, sequence);
        Ok(holding.is_some())
    }

    pub(super) fn renew(
        &mut self,
        session: u64,
        request_id: &str,
        fence: u64,
        lease_ms: Option<u64>,
    ) -> Result<(), ErrorCode> {
        let is_own = |grant: &Grant| grant.fence == fence && grant.is_of(session);
        let at = self.holding(request_id).filter(|at| is_own(&self.holders[*at]));
        let at = at.ok_or(ErrorCode::NotHeld)?;
        let share = self.holders[at].share(request_id);
        let length = lease_ms.or(share.lease.map(|(length, _, _)| length)).ok_or(ErrorCode::Invalid)?;
        share.lease = Some((length, self.now + length, self.index));
        self.emit(request_id, Seen::Renewed(length));
        Ok(())
    }

    pub(super) fn force_release(&mut self, fence: u64) -> Result<(), ErrorCode> {
        let at = self.holders.iter().position(|grant| grant.fence == fence).ok_or(ErrorCode::NotHeld)?;
        for share in self.holders[at].shares.clone() {
            self.lose(at, &share.request_id, Reason::Forced);
        }
        self.grant_waiters();
        Ok(())
    }

    pub(super) fn end_session(&mut self, session: u64) {
        let mut owned: Vec<_> = self.queue.iter().filter(|claim| claim.session == session).collect();
        let mut owned: Vec<_> = owned.drain(..).map(|claim| claim.request_id.clone()).collect();
        let grants = self.holders.iter().filter(|grant| grant.session == session);
        owned.extend(grants.flat_map(|grant| &grant.shares).map(|share| share.request_id.clone()));
        owned.sort();
        for request_id in owned {
            if let Some(at) = self.holding(&request_id) {
                if self.holders[at].share(&request_id).outlives_session {
                    self.holders[at].session = 0;
                } else {
                    self.lose(at, &request_id, Reason::SessionEnded);
                }
            } else if let Some(at) = self.waiting(&request_id) {
                self.give_up(at, Reason::SessionEnded);
            }
        }
        self.named.retain(|(of, _), _| *of != session);
        self.grant_waiters();
    }

    fn first_timer(&self) -> Option<Timer> {
        let leases = self.holders.iter().flat_map(|grant| &grant.shares).filter_map(|share| {
            let (_, deadline, index) = share.lease?;
            Some((deadline, index, TimerKey::Lease(share.request_id.clone())))
        });
        let waits = self.queue.iter().filter_map(|claim| {
            let (index, deadline) = claim.queued;
            deadline.map(|deadline| (deadline, index, TimerKey::Wait(index)))
        });
        let delay = self.unavailable.map(|(until, index)| (until, index, TimerKey::Delay));
        leases.chain(waits).chain(delay).min()
    }

    /// Fires the timers that are due at `until`. Every timer has an index of its own.
    pub(super) fn advance(&mut self, until: u64) {
        while let Some((deadline, _, own)) = self.first_timer().filter(|(deadline, ..)| *deadline <= until) {
            self.now = deadline;
            match own {
                TimerKey::Delay if self.leader_since + self.delay_ms > deadline => {
                    self.unavailable = Some((self.leader_since + self.delay_ms, self.index));
                }
                TimerKey::Delay => (self.unavailable, self.delay_ms) = (None, 0),
                TimerKey::Lease(request_id) => {
                    let at = self.holding(&request_id).unwrap();
                    let lease = self.holders[at].share(&request_id).lease.as_mut().unwrap();
                    if self.leader_since + lease.0 > deadline {
                        *lease = (lease.0, self.leader_since + lease.0, self.index);
                    } else {
                        self.lose(at, &request_id, Reason::LeaseExpired);
                    }
                }
                TimerKey::Wait(index) => {
                    let at = self.queue.iter().position(|claim| claim.queued.0 == index).unwrap();
                    self.give_up(at, Reason::WaitExpired);
                }
            }
            self.grant_waiters();
            self.index += 1;
        }
        self.now = until;
    }
}
