//! Applies an operation to a fully determined lock state, and compares the response.

use std::time::Duration;

use synod_types::ErrorCode;

use super::super::Answer;
use super::state::{GONE, Grant, Lease, LockState, Since};
use super::{Acquire, Action, Input, LockModel, Output, Shown};
use crate::linearizability::model::Call;

/// The expected response, with grants identified by index instead of fencing token.
enum Expected {
    Granted(usize),
    Queued(usize),
    Renewed(Duration),
    Released(bool),
    Done,
    Shown,
    Current(bool),
}

/// The state after an operation; `None` if its response is impossible.
pub(super) fn step(
    mut state: LockState,
    call: Call<'_, Input, Answer<Output>>,
    model: LockModel,
) -> Option<LockState> {
    let since = Since { at: call.invoked_at, clock: model.clock };
    let expected = match &call.input.action {
        Action::Acquire(acquire) => state.acquire(acquire, model.waiters_max, since),
        Action::Renew { request, session, fence, lease } => {
            let is_own = state.session_of(request) == Some(*session);
            if is_own { state.renew(request, *fence, *lease, since) } else { Err(ErrorCode::NotHeld) }
        }
        Action::Release { request, session, sequence, fence, lost } => {
            let is_late = *session != 0 && state.is_superseded(*session, request, *sequence);
            let sender = (!is_late).then_some(*session);
            let released = state.release(request, sender, *fence, *lost, since);
            if released.is_ok() {
                state.name(*session, request, *sequence);
            }
            released
        }
        Action::ForceRelease(fence) => state.force_release(*fence, since),
        Action::Get => Ok(Expected::Shown),
        Action::CheckFence(fence) => Ok(Expected::Current(state.under(*fence).is_some())),
        Action::EndSession(session) => {
            state.end_session(*session, since);
            Ok(Expected::Done)
        }
    };
    let fits = match (expected, call.output) {
        (_, None) => true,
        (Ok(expected), Some(Ok(output))) => state.answers(&expected, output),
        (Err(expected), Some(Err(code))) => expected == *code,
        _ => false,
    };
    fits.then_some(state)
}

impl LockState {
    /// Whether a response matches the expected one. Records the fencing tokens in it.
    fn answers(&mut self, expected: &Expected, output: &Output) -> bool {
        match (expected, output) {
            (Expected::Granted(index), Output::Granted(fence)) => self.learn(*index, *fence),
            (Expected::Queued(ahead), Output::Queued(reported)) => *ahead as u64 == *reported,
            (Expected::Renewed(length), Output::Renewed(reported)) => length == reported,
            (Expected::Released(held), Output::Released(reported)) => held == reported,
            (Expected::Current(current), Output::Current(reported)) => current == reported,
            (Expected::Done, Output::Done) => true,
            (Expected::Shown, Output::Shown(shown)) => self.shows(shown),
            _ => false,
        }
    }

    fn shows(&mut self, shown: &Shown) -> bool {
        let holders = self.grants.iter().enumerate();
        let holders: Vec<_> =
            holders.flat_map(|(index, grant)| grant.shares.iter().map(move |share| (index, share))).collect();
        let held = holders.iter().map(|(_, share)| (&share.request, share.reading));
        let same_holders = held.eq(shown.holders.iter().map(|holder| (&holder.request, holder.reading)));
        let same_queue = self.queue.iter().map(|waiter| &waiter.request).eq(&shown.queue);
        if !(same_holders && same_queue) {
            return false;
        }
        let indexes: Vec<_> = holders.into_iter().map(|(index, _)| index).collect();
        let mut fences = indexes.into_iter().zip(&shown.holders);
        fences.all(|(index, holder)| self.learn(index, holder.fence)) && self.learn_last(shown.last_fence)
    }

    fn acquire(&mut self, acquire: &Acquire, waiters_max: usize, since: Since) -> Answer<Expected> {
        let unbound = acquire.lease.is_none() || acquire.reentrant;
        if (acquire.session == 0 || acquire.outlives_session) && unbound {
            return Err(ErrorCode::Invalid);
        }
        if let Some(taken_over) = self.take_over(acquire, since) {
            return taken_over;
        }
        if let Some(known) = self.known(acquire) {
            if known.is_ok() {
                self.name(acquire.session, &acquire.request, acquire.sequence);
            }
            return known;
        }
        let waiter = Self::waiter(acquire, since);
        let expected = if let Some(index) = self.grant_of(acquire.session).filter(|_| acquire.reentrant) {
            if self.is_reading() && !acquire.reading {
                return Err(ErrorCode::Invalid);
            }
            if self.grants.get(index).is_some_and(|grant| grant.shares.len() >= waiters_max) {
                return Err(ErrorCode::ResourceExhausted);
            }
            self.share(index, waiter, since);
            Expected::Granted(index)
        } else if self.queue.is_empty() && self.is_free_for(acquire.reading) {
            self.grant(waiter, since);
            Expected::Granted(self.grants.len() - 1)
        } else if acquire.max_wait == Some(Duration::ZERO) {
            return Err(ErrorCode::Expired);
        } else if self.queue.len() >= waiters_max {
            return Err(ErrorCode::ResourceExhausted);
        } else {
            self.queue.push(waiter);
            Expected::Queued(self.queue.len() - 1)
        };
        self.name(acquire.session, &acquire.request, acquire.sequence);
        Ok(expected)
    }

    /// The session of a request that holds the lock; 0 if it was sent without one.
    fn session_of(&self, request: &str) -> Option<u64> {
        self.grants.get(self.holding(request)?).map(|grant| grant.session)
    }

    /// A request takes over the grant of an earlier one with the same ID: one of its session, or one that has outlived its
    /// session. `None` if it does not.
    fn take_over(&mut self, acquire: &Acquire, since: Since) -> Option<Answer<Expected>> {
        let Acquire { request, session, sequence, reading, .. } = acquire;
        let index = self.holding(request)?;
        let Grant { shares, session: owner, .. } = self.grants.get(index)?;
        let is_recoverable = shares.iter().any(|share| share.request == *request && share.outlives_session);
        let is_free = *owner == GONE || owner == session;
        if !(acquire.outlives_session && *session != 0 && is_recoverable && is_free) {
            return None;
        }
        if self.is_superseded(*session, request, *sequence) {
            return Some(Err(ErrorCode::NotHeld));
        }
        if shares.len() > 1 || shares.iter().any(|share| share.reading != *reading) {
            return Some(Err(ErrorCode::Invalid));
        }
        self.end_share(index, request);
        self.grant(Self::waiter(acquire, since), since);
        self.name(*session, request, *sequence);
        Some(Ok(Expected::Granted(self.grants.len() - 1)))
    }

    /// The response to a request ID that was used before.
    fn known(&self, acquire: &Acquire) -> Option<Answer<Expected>> {
        let owned = |owner: Option<u64>, answer| {
            if owner == Some(acquire.session) { Ok(answer) } else { Err(ErrorCode::AlreadyExists) }
        };
        if let Some(index) = self.holding(&acquire.request) {
            let owner = self.grants.get(index).map(|grant| grant.session);
            return Some(owned(owner, Expected::Granted(index)));
        }
        if let Some(index) = self.waiting(&acquire.request) {
            let owner = self.queue.get(index).map(|waiter| waiter.session);
            return Some(owned(owner, Expected::Queued(index)));
        }
        let is_superseded = self.is_superseded(acquire.session, &acquire.request, acquire.sequence);
        is_superseded.then_some(Err(ErrorCode::NotHeld))
    }

    fn renew(
        &mut self,
        request: &str,
        fence: u64,
        lease: Option<Duration>,
        since: Since,
    ) -> Answer<Expected> {
        let index = self.holding(request).filter(|index| self.under(fence) == Some(*index));
        let grant = index.and_then(|index| self.grants.get_mut(index)).ok_or(ErrorCode::NotHeld)?;
        let share = grant.share(request).ok_or(ErrorCode::NotHeld)?;
        let length = lease.or(share.lease.as_ref().map(|lease| lease.length)).ok_or(ErrorCode::Invalid)?;
        share.lease = Some(Lease { length, ends: since.clock.earliest_end(since.at, length) });
        Ok(Expected::Renewed(length))
    }

    /// `session` is `None` if the session has sent the request again after this release.
    fn release(
        &mut self,
        request: &str,
        session: Option<u64>,
        fence: u64,
        lost: bool,
        since: Since,
    ) -> Answer<Expected> {
        if let Some(index) = self.holding(request) {
            let owner = self.grants.get(index).map(|grant| grant.session);
            let allowed = owner == session && (fence == 0 || self.under(fence) == Some(index));
            if !allowed {
                return Err(ErrorCode::NotHeld);
            }
            if lost {
                self.lose(index, request, since);
            } else {
                self.end_share(index, request);
            }
            self.finish(since);
            return Ok(Expected::Released(true));
        }
        if let Some(index) = self.waiting(request) {
            let owner = self.queue.get(index).map(|waiter| waiter.session);
            if fence != 0 || owner != session {
                return Err(ErrorCode::NotHeld);
            }
            self.queue.remove(index);
            self.finish(since);
        } else if fence != 0 && self.under(fence).is_some() {
            return Err(ErrorCode::NotHeld);
        }
        Ok(Expected::Released(false))
    }

    fn force_release(&mut self, fence: u64, since: Since) -> Answer<Expected> {
        let index = self.under(fence).ok_or(ErrorCode::NotHeld)?;
        self.lose_all(index, since);
        self.finish(since);
        Ok(Expected::Done)
    }

    /// Ends all grants and waits of a session before the lock is granted again, except a request that outlives it. Session 0
    /// is no session.
    fn end_session(&mut self, session: u64, since: Since) {
        if session == 0 {
            return;
        }
        while let Some(index) = self.grants.iter().position(|grant| grant.session == session) {
            let shares = self.grants.get(index).map(|grant| grant.shares.clone()).unwrap_or_default();
            for share in shares.iter().filter(|share| !share.outlives_session) {
                self.lose(index, &share.request, since);
            }
            if shares.iter().any(|share| share.outlives_session)
                && let Some(grant) = self.grants.get_mut(index)
            {
                grant.session = GONE;
            }
        }
        self.queue.retain(|waiter| waiter.session != session);
        self.finish(since);
    }
}
