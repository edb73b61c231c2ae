//! State transitions of a lock: grant, queue, release and loss.

use synod_proto::lock::v1::event::{Event as EventKind, GaveUp, Granted, Lost, Queued, Reason, Released};
use synod_proto::primitive::v1::options::OfType;
use synod_types::{Fence, PastFeature};

use super::record::{Header, Holder, Lease, Request, Share, State, Waiter};
use super::timer::Purpose;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::leases;
use crate::records::keys::Record;

/// Maximum number of requests that hold the lock at once: readers, or holders of permits. The others wait. All replicas must
/// use the same number.
///
/// This is not the limit of the queue: with that, a short queue would also stop readers from sharing a lock.
const HOLDERS_MAX: u64 = 10_000;

/// A state transition in progress. Always end it with [`Transition::finish`], which grants the lock to waiting requests
/// and stores the header.
pub(super) struct Transition<'c, 'a> {
    pub(super) context: &'c mut Context<'a>,
    pub(super) header: Header,
}

impl<'c, 'a> Transition<'c, 'a> {
    pub(super) fn start(context: &'c mut Context<'a>) -> Outcome<Self> {
        let header = Header::read(&context.view())?;
        Ok(Self { context, header })
    }

    pub(super) fn finish(self) -> Outcome<()> {
        let can_have_limit = self.header.waiters > 0
            && !self.context.environment.replays_before(PastFeature::SemaphoreLimitForWaiters);
        let options = if can_have_limit { self.context.options()? } else { None };
        self.finish_with_limit(if let Some(OfType::Semaphore(options)) = options { options.limit } else { 0 })
    }

    /// Ends the transition. The limit in the options of a semaphore replaces those of the waiting requests, unless it is 0.
    pub(super) fn finish_with_limit(mut self, limit: u64) -> Outcome<()> {
        while self.header.waiters > 0
            && let Some((place, mut waiter)) = Waiter::first(&self.context.view())?
        {
            if limit > 0 {
                waiter.limit = limit;
            }
            let can_fit = waiter.permits <= waiter.limit;
            if can_fit && !self.is_free_for(&waiter) {
                break;
            }
            if self.context.is_exhausted() {
                self.context.set_timer(self.context.now(), &Purpose::Grants.encode())?;
                break;
            }
            if can_fit {
                self.dequeue(place, &waiter)?;
                self.grant(waiter)?;
            } else {
                // It would block all later requests.
                self.give_up(place, waiter, Reason::Forced)?;
            }
        }
        Ok(self.header.write(self.context)?)
    }

    /// Whether one more request can hold the lock together with the current holders, regardless of the queue.
    pub(super) fn is_free_for(&self, claim: &Waiter) -> bool {
        let Header { holders, reading, permits, delay, .. } = &self.header;
        let is_free = if claim.limit == 0 {
            *holders == 0 || (*reading && claim.reading)
        } else {
            permits.saturating_add(claim.permits) <= claim.limit
        };
        delay.is_none() && is_free && *holders < HOLDERS_MAX
    }

    /// The fence of the next grant. See the module documentation.
    fn next_fence(&self) -> Fence {
        let counted_down = self.context.environment.index.get().saturating_sub(self.header.waiters);
        Fence(counted_down.max(self.header.last_fence.saturating_add(1)))
    }

    /// Grants the lock to a request that is not in the queue.
    pub(super) fn grant(&mut self, claim: Waiter) -> Outcome<Fence> {
        let fence = self.next_fence();
        self.header.last_fence = fence.get();
        self.header.holders += 1;
        self.header.permits += claim.permits;
        let since_ms = super::record::since_now(&self.context.environment);
        let holder = Holder { shares: Vec::new(), session: claim.session, user: claim.user, since_ms };
        self.share(fence, holder, claim)?;
        Ok(fence)
    }

    /// Adds a request to a grant.
    pub(super) fn share(&mut self, fence: Fence, mut holder: Holder, claim: Waiter) -> Outcome<()> {
        let lease = match claim.lease_ms {
            None => None,
            Some(length_ms) => {
                let deadline = self.context.now().plus_ms(length_ms);
                let timer = self.context.set_timer(deadline, &Purpose::Lease(&claim.request_id).encode())?;
                Some(Lease::new(length_ms, timer))
            }
        };
        Request::write(self.context, &claim.request_id, State::Held(fence.get()))?;
        let event = Granted {
            fence: fence.get(),
            mode: claim.mode().into(),
            session_id: claim.session,
            lease_ms: claim.lease_ms,
        };
        holder.shares.push(Share {
            request_id: claim.request_id.clone(),
            reading: claim.reading,
            lease,
            metadata: claim.metadata,
            delay_ms: claim.delay_ms,
            permits: claim.permits,
            outlives_session: claim.outlives_session,
            calls: claim.calls,
        });
        self.header.reading = holder.is_reading();
        holder.write(self.context, fence)?;
        super::emit(self.context, claim.request_id, EventKind::Granted(event));
        Ok(())
    }

    /// Adds a request to the end of the queue, and returns how many are ahead of it.
    pub(super) fn enqueue(&mut self, mut claim: Waiter, max_wait_ms: Option<u64>) -> Outcome<u64> {
        let place = self.context.environment.index.get();
        if let Some(max_wait_ms) = max_wait_ms {
            let deadline = self.context.now().plus_ms(max_wait_ms);
            let timer = self.context.set_timer(deadline, &Purpose::Wait(place).encode())?;
            claim.wait = Some(timer.into());
        }
        let ahead = self.header.waiters;
        self.header.waiters += 1;
        Request::write(self.context, &claim.request_id, State::Waiting(place))?;
        self.context.write(Record::Queue, &place.to_be_bytes(), &claim)?;
        super::emit(self.context, claim.request_id, EventKind::Queued(Queued { ahead }));
        Ok(ahead)
    }

    fn dequeue(&mut self, place: u64, waiter: &Waiter) -> Outcome<()> {
        if let Some(wait) = waiter.wait {
            self.context.cancel_timer(wait.timer(), &Purpose::Wait(place).encode())?;
        }
        self.header.waiters = self.header.waiters.saturating_sub(1);
        Ok(self.context.delete(Record::Queue, &place.to_be_bytes())?)
    }

    /// Removes a request from the queue without granting it.
    pub(super) fn give_up(&mut self, place: u64, waiter: Waiter, reason: Reason) -> Outcome<()> {
        self.dequeue(place, &waiter)?;
        self.context.remove_ownership(waiter.session(), waiter.request_id.as_bytes())?;
        Request::delete(self.context, &waiter.request_id)?;
        let event = GaveUp { reason: reason.into() };
        super::emit(self.context, waiter.request_id, EventKind::GaveUp(event));
        Ok(())
    }

    /// Ends one request of a grant as its client asked.
    pub(super) fn release(&mut self, fence: Fence, holder: &mut Holder, request_id: &str) -> Outcome<()> {
        self.end_share(fence, holder, request_id)?;
        let event = Released { fence: fence.get() };
        super::emit(self.context, request_id.to_owned(), EventKind::Released(event));
        Ok(())
    }

    /// Ends one request of a grant that its client did not release. The lock then stays unavailable for the lock delay
    /// of the request, unless a later request with the same ID takes it over.
    pub(super) fn lose(
        &mut self,
        fence: Fence,
        holder: &mut Holder,
        request_id: &str,
        reason: Reason,
    ) -> Outcome<()> {
        let share = self.end_share(fence, holder, request_id)?;
        if reason != Reason::Replaced {
            self.delay(share.delay_ms)?;
        }
        let event = Lost { fence: fence.get(), reason: reason.into() };
        super::emit(self.context, share.request_id, EventKind::Lost(event));
        Ok(())
    }

    /// Removes one request from a grant. The grant ends with its last request. Until then, the strongest mode of the
    /// remaining requests counts.
    fn end_share(&mut self, fence: Fence, holder: &mut Holder, request_id: &str) -> Outcome<Share> {
        let place = holder.shares.iter().position(|share| share.request_id == request_id);
        let share = holder.shares.remove(place.ok_or_else(|| Failure::unreadable("lock holder"))?);
        if let Some(lease) = share.lease {
            self.context.cancel_timer(lease.timer(), &Purpose::Lease(request_id).encode())?;
        }
        self.header.permits = self.header.permits.saturating_sub(share.permits);
        self.context.remove_ownership(holder.session(), request_id.as_bytes())?;
        Request::delete(self.context, request_id)?;
        if holder.shares.is_empty() {
            self.header.holders = self.header.holders.saturating_sub(1);
            self.context.delete(Record::Holder, &fence.get().to_be_bytes())?;
        } else {
            self.header.reading = holder.is_reading();
            holder.write(self.context, fence)?;
        }
        Ok(share)
    }

    /// Starts a lock delay, unless the current one ends later.
    fn delay(&mut self, delay_ms: u64) -> Outcome<()> {
        // A timer can start the delay in a time that the new leader has skipped.
        let until = if delay_ms == 0 || self.context.environment.replays_before(PastFeature::LeaseGrace) {
            self.context.now().plus_ms(delay_ms)
        } else {
            leases::end(&self.context.view(), self.context.now(), delay_ms)?
        };
        if !self.context.environment.replays_before(PastFeature::StoredLockDelay) {
            self.header.delay_ms = self.header.delay_ms.max(delay_ms);
        }
        if let Some(delay) = self.header.delay {
            if delay.timer().deadline >= until {
                return Ok(());
            }
            self.context.cancel_timer(delay.timer(), &Purpose::Delay.encode())?;
        }
        if until > self.context.now() {
            let timer = self.context.set_timer(until, &Purpose::Delay.encode())?;
            self.header.delay = Some(timer.into());
        }
        Ok(())
    }
}
