//! Locks by the rules of `cd5f0c6`.
//!
//! The subkeys of timers are `l` fence(8) for a lease, `w` place(8) for a wait, `d` for the lock delay, and `e` request ID
//! for the record of an ended request.

use synod_storage::state::Fault;

use super::messages::{
    Acquire, Ended, Holder, Lease, LockHeader, Operation, Release, Renew, Request, State, Timer, Waiter,
};
use super::records::{
    HEADER, HOLDER, LONGEST_MS, QUEUE, REQUEST, Records, Stop, require, split_number, tagged, text,
    unreadable,
};

/// How long the ID of an ended request cannot be used again.
const MEMORY_MS: u64 = 600_000;

const MODE_WRITE: i32 = 1;
const MODE_READ: i32 = 2;

/// Why a request has ended. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    Released = 0,
    LeaseExpired = 1,
    SessionEnded = 2,
    Forced = 3,
    WaitExpired = 4,
    Withdrawn = 5,
}

fn check_request(request_id: &str, lease_ms: Option<u64>) -> Result<(), Stop> {
    require((1..=128).contains(&request_id.len()))?;
    require(lease_ms.is_none_or(|lease_ms| (100..=86_400_000).contains(&lease_ms)))
}

fn lease_subkey(fence: u64) -> Vec<u8> {
    tagged(b'l', &fence.to_be_bytes())
}

fn wait_subkey(place: u64) -> Vec<u8> {
    tagged(b'w', &place.to_be_bytes())
}

/// A lock during one command or timer.
pub(super) struct Lock<'a> {
    records: Records<'a>,
    header: LockHeader,
}

impl<'a> Lock<'a> {
    pub(super) fn open(records: Records<'a>) -> Result<Self, Fault> {
        Ok(Self { header: records.read(HEADER, b"")?.unwrap_or_default(), records })
    }

    pub(super) fn execute(mut self, operation: Operation) -> Result<(), Stop> {
        match operation {
            Operation::LockAcquire(acquire) => self.acquire(acquire)?,
            Operation::LockRenew(renew) => return self.renew(&renew),
            Operation::LockRelease(release) => return self.release(&release),
            Operation::LockForceRelease(force) => {
                let holder = self.holder(force.fence)?.ok_or(Stop::Rejected)?;
                self.lose(force.fence, &holder, Reason::Forced)?;
            }
            _ => return Err(Stop::Rejected),
        }
        Ok(self.finish()?)
    }

    pub(super) fn timer_fired(mut self, timer: Timer, subkey: &[u8]) -> Result<(), Fault> {
        match subkey.split_first() {
            Some((b'l', fence)) => {
                let (fence, _) = split_number(fence)?;
                let Some(mut holder) = self.holder(fence)? else { return Ok(()) };
                let Some(lease) = holder.lease.filter(|lease| lease.timer() == timer) else { return Ok(()) };
                // A leader change restarts every lease.
                let end_ms = self.records.environment.leader_since.plus_ms(lease.length_ms).get();
                if end_ms > timer.deadline_ms {
                    let again =
                        self.records.set_timer(self.records.timer_in(end_ms - timer.deadline_ms), subkey)?;
                    holder.lease = Some(Lease::new(lease.length_ms, again));
                    return self.records.write(HOLDER, &fence.to_be_bytes(), &holder);
                }
                self.lose(fence, &holder, Reason::LeaseExpired)?;
            }
            Some((b'w', place)) => {
                let waiter = self.records.read::<Waiter>(QUEUE, place)?;
                let Some(waiter) = waiter.filter(|waiter| waiter.wait == Some(timer)) else { return Ok(()) };
                self.give_up(split_number(place)?.0, &waiter, Reason::WaitExpired)?;
            }
            Some((b'd', [])) if self.header.delay == Some(timer) => self.header.delay = None,
            Some((b'd', [])) => return Ok(()),
            Some((b'e', request_id)) => {
                return match self.state(text(request_id)?)? {
                    Some(State::Ended(ended)) if ended.timer == timer => {
                        self.records.delete(REQUEST, request_id)
                    }
                    _ => Ok(()),
                };
            }
            _ => return Err(unreadable("lock timer")),
        }
        self.finish()
    }

    pub(super) fn session_ended(mut self, request_ids: &[String]) -> Result<(), Fault> {
        for request_id in request_ids {
            match self.state(request_id)? {
                Some(State::Held(fence)) => {
                    self.lose(fence, &self.records.referenced(HOLDER, fence)?, Reason::SessionEnded)?;
                }
                Some(State::Waiting(place)) => {
                    self.give_up(place, &self.records.referenced(QUEUE, place)?, Reason::SessionEnded)?;
                }
                Some(State::Ended(_)) | None => {}
            }
        }
        self.finish()
    }

    pub(super) fn delete(mut self) -> Result<(), Fault> {
        for (fence, holder) in self.records.numbered(HOLDER).collect::<Result<Vec<_>, _>>()? {
            self.lose(fence, &holder, Reason::Forced)?;
        }
        for (place, waiter) in self.records.numbered(QUEUE).collect::<Result<Vec<_>, _>>()? {
            self.give_up(place, &waiter, Reason::Forced)?;
        }
        for request_id in self.records.subkeys(REQUEST).collect::<Vec<_>>() {
            if let Some(State::Ended(ended)) = self.state(text(&request_id)?)? {
                self.records.cancel_timer(Some(ended.timer), &tagged(b'e', &request_id))?;
            }
            self.records.delete(REQUEST, &request_id)?;
        }
        self.records.cancel_timer(self.header.delay, b"d")?;
        self.records.delete(HEADER, b"")
    }

    fn acquire(&mut self, acquire: Acquire) -> Result<(), Stop> {
        let Acquire { request_id, mode, max_wait_ms, lease_ms, reentrant, metadata, delay_ms, .. } = acquire;
        let (session, reading) = (self.records.session(), mode == MODE_READ);
        check_request(&request_id, lease_ms)?;
        require(max_wait_ms.is_none_or(|wait_ms| wait_ms <= LONGEST_MS))?;
        require(metadata.len() <= 1_024 && delay_ms <= 600_000 && (reading || mode == MODE_WRITE))?;
        require(session != 0 || (lease_ms.is_some() && !reentrant))?;
        require(self.state(&request_id)?.is_none())?;
        let waiters_max = self.records.environment.limits.waiters;
        if reentrant && let Some(fence) = self.fence_of(session)? {
            let mut holder: Holder = self.records.referenced(HOLDER, fence)?;
            require((reading || !self.header.reading) && (holder.request_ids.len() as u64) < waiters_max)?;
            self.header.reading = reading;
            self.records.own(holder.session, &request_id)?;
            self.set_state(&request_id, State::Held(fence))?;
            holder.request_ids.push(request_id);
            return Ok(self.records.write(HOLDER, &fence.to_be_bytes(), &holder)?);
        }
        let is_free = self.header.waiters == 0 && self.is_free_for(reading);
        require(is_free || (max_wait_ms != Some(0) && self.header.waiters < waiters_max))?;
        self.records.own(session, &request_id)?;
        let mut waiter = Waiter { request_id, session, reading, lease_ms, wait: None, metadata, delay_ms };
        if is_free {
            return Ok(self.grant(waiter)?);
        }
        let place = self.records.environment.index.get();
        if let Some(wait_ms) = max_wait_ms {
            waiter.wait = Some(self.records.set_timer(self.records.timer_in(wait_ms), &wait_subkey(place))?);
        }
        self.header.waiters += 1;
        self.set_state(&waiter.request_id, State::Waiting(place))?;
        Ok(self.records.write(QUEUE, &place.to_be_bytes(), &waiter)?)
    }

    fn renew(mut self, Renew { request_id, fence, lease_ms, .. }: &Renew) -> Result<(), Stop> {
        check_request(request_id, *lease_ms)?;
        let holder = self.holder(*fence)?.filter(|holder| holder.request_ids.contains(request_id));
        let mut holder = holder.ok_or(Stop::Rejected)?;
        let length_ms = lease_ms.or(holder.lease.map(|lease| lease.length_ms)).ok_or(Stop::Rejected)?;
        self.records.cancel_timer(holder.lease.map(Lease::timer), &lease_subkey(*fence))?;
        holder.lease = Some(self.start_lease(*fence, length_ms)?);
        Ok(self.records.write(HOLDER, &fence.to_be_bytes(), &holder)?)
    }

    fn release(mut self, Release { request_id, fence: given, .. }: &Release) -> Result<(), Stop> {
        check_request(request_id, None)?;
        let session = self.records.session();
        match self.state(request_id)? {
            Some(State::Held(fence)) => {
                let mut holder: Holder = self.records.referenced(HOLDER, fence)?;
                require(if *given == 0 { holder.session == session } else { *given == fence })?;
                holder.request_ids.retain(|other| other != request_id);
                self.end_request(holder.session, request_id, Reason::Released)?;
                if holder.request_ids.is_empty() {
                    self.end_grant(fence, &holder)?;
                } else {
                    self.records.write(HOLDER, &fence.to_be_bytes(), &holder)?;
                }
            }
            Some(State::Waiting(place)) => {
                let waiter: Waiter = self.records.referenced(QUEUE, place)?;
                require(*given == 0 && waiter.session == session)?;
                self.give_up(place, &waiter, Reason::Withdrawn)?;
            }
            // The withdrawal has overtaken its request.
            None if *given == 0 => return Ok(self.end_request(session, request_id, Reason::Withdrawn)?),
            Some(State::Ended(_)) | None => return Ok(()),
        }
        Ok(self.finish()?)
    }

    /// Grants the lock to the first waiters for which it is free, and stores the header.
    fn finish(mut self) -> Result<(), Fault> {
        loop {
            let first = self.records.numbered::<Waiter>(QUEUE).next().transpose()?;
            let Some((place, waiter)) = first.filter(|(_, waiter)| self.is_free_for(waiter.reading)) else {
                return self.records.write(HEADER, b"", &self.header);
            };
            self.dequeue(place, &waiter)?;
            self.grant(waiter)?;
        }
    }

    const fn is_free_for(&self, reading: bool) -> bool {
        self.header.delay.is_none() && (self.header.holders == 0 || (self.header.reading && reading))
    }

    fn holder(&self, fence: u64) -> Result<Option<Holder>, Fault> {
        self.records.read(HOLDER, &fence.to_be_bytes())
    }

    fn state(&self, request_id: &str) -> Result<Option<State>, Fault> {
        Ok(self.records.read::<Request>(REQUEST, request_id.as_bytes())?.and_then(|request| request.state))
    }

    fn set_state(&mut self, request_id: &str, state: State) -> Result<(), Fault> {
        self.records.write(REQUEST, request_id.as_bytes(), &Request { state: Some(state) })
    }

    /// The fencing token of the first request of a session that holds the lock.
    fn fence_of(&self, session: u64) -> Result<Option<u64>, Fault> {
        for request_id in self.records.owned(session)? {
            if let Some(State::Held(fence)) = self.state(&request_id)? {
                return Ok(Some(fence));
            }
        }
        Ok(None)
    }

    fn start_lease(&mut self, fence: u64, length_ms: u64) -> Result<Lease, Fault> {
        let timer = self.records.set_timer(self.records.timer_in(length_ms), &lease_subkey(fence))?;
        Ok(Lease::new(length_ms, timer))
    }

    fn grant(&mut self, waiter: Waiter) -> Result<(), Fault> {
        let Waiter { request_id, session, reading, lease_ms, metadata, delay_ms, .. } = waiter;
        let counted_down = self.records.environment.index.get().saturating_sub(self.header.waiters);
        let fence = counted_down.max(self.header.last_fence.saturating_add(1));
        let lease = lease_ms.map(|length_ms| self.start_lease(fence, length_ms)).transpose()?;
        self.header.last_fence = fence;
        self.header.holders += 1;
        self.header.reading = reading;
        self.set_state(&request_id, State::Held(fence))?;
        let holder = Holder { request_ids: vec![request_id], session, lease, metadata, delay_ms };
        self.records.write(HOLDER, &fence.to_be_bytes(), &holder)
    }

    fn dequeue(&mut self, place: u64, waiter: &Waiter) -> Result<(), Fault> {
        self.records.cancel_timer(waiter.wait, &wait_subkey(place))?;
        self.header.waiters = self.header.waiters.saturating_sub(1);
        self.records.delete(QUEUE, &place.to_be_bytes())
    }

    fn give_up(&mut self, place: u64, waiter: &Waiter, reason: Reason) -> Result<(), Fault> {
        self.dequeue(place, waiter)?;
        self.end_request(waiter.session, &waiter.request_id, reason)
    }

    /// Ends a grant that was not released. Unless that is forced, the lock delay begins.
    fn lose(&mut self, fence: u64, holder: &Holder, reason: Reason) -> Result<(), Fault> {
        self.end_grant(fence, holder)?;
        let until = self.records.timer_in(holder.delay_ms);
        let is_later = self.header.delay.is_none_or(|delay| delay.deadline_ms < until.deadline_ms);
        if reason != Reason::Forced && holder.delay_ms > 0 && is_later {
            self.records.cancel_timer(self.header.delay, b"d")?;
            self.header.delay = Some(self.records.set_timer(until, b"d")?);
        }
        holder
            .request_ids
            .iter()
            .try_for_each(|request_id| self.end_request(holder.session, request_id, reason))
    }

    fn end_grant(&mut self, fence: u64, holder: &Holder) -> Result<(), Fault> {
        self.records.cancel_timer(holder.lease.map(Lease::timer), &lease_subkey(fence))?;
        self.header.holders = self.header.holders.saturating_sub(1);
        self.records.delete(HOLDER, &fence.to_be_bytes())
    }

    fn end_request(&mut self, session: u64, request_id: &str, reason: Reason) -> Result<(), Fault> {
        self.records.disown(session, request_id)?;
        let subkey = tagged(b'e', request_id.as_bytes());
        let timer = self.records.set_timer(self.records.timer_in(MEMORY_MS), &subkey)?;
        self.set_state(request_id, State::Ended(Ended { reason: reason as i32, timer }))
    }
}
