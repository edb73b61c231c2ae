//! Timers of a lock: the end of leases, waits and the lock delay.

use synod_proto::lock::v1::event::Reason;
use synod_types::Fence;

use super::record::{Header, Holder, Lease, Request, State, Waiter};
use super::transition::Transition;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::keys::{self, Timer};

/// The purpose of a timer. Persisted as the subkey of the timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose<'a> {
    /// The end of the lease of a request.
    Lease(&'a str),
    /// The end of the wait at this place in the queue.
    Wait(u64),
    /// The end of the lock delay.
    Delay,
    /// More waiters can be granted than one command had work for.
    Grants,
}

impl<'a> Purpose<'a> {
    pub(super) fn encode(self) -> Vec<u8> {
        match self {
            Self::Lease(request_id) => [b"l", request_id.as_bytes()].concat(),
            Self::Wait(place) => [&b"w"[..], &place.to_be_bytes()].concat(),
            Self::Delay => b"d".to_vec(),
            Self::Grants => b"g".to_vec(),
        }
    }

    fn decode(subkey: &'a [u8]) -> Option<Self> {
        match subkey.split_first()? {
            (b'l', request_id) => Some(Self::Lease(str::from_utf8(request_id).ok()?)),
            (b'w', place) => Some(Self::Wait(keys::subkey_number(place)?)),
            (b'd', []) => Some(Self::Delay),
            (b'g', []) => Some(Self::Grants),
            _ => None,
        }
    }
}

/// Runs the action of a timer. Does nothing if no record refers to the timer.
pub(super) fn timer_fired(context: &mut Context<'_>, timer: Timer, subkey: &[u8]) -> Outcome<()> {
    match Purpose::decode(subkey) {
        Some(Purpose::Lease(request_id)) => lease_over(context, timer, request_id),
        Some(Purpose::Wait(place)) => wait_over(context, timer, place),
        Some(Purpose::Delay) => delay_over(context, timer),
        Some(Purpose::Grants) => Transition::start(context)?.finish(),
        None => Err(Failure::unreadable("lock timer")),
    }
}

fn lease_over(context: &mut Context<'_>, timer: Timer, request_id: &str) -> Outcome<()> {
    let Some(State::Held(fence)) = Request::read(&context.view(), request_id)? else {
        return Ok(());
    };
    let fence = Fence(fence);
    let mut holder = Holder::expect(&context.view(), fence)?;
    let lease = holder.share(request_id).and_then(|share| share.lease.as_mut());
    let Some(lease) = lease.filter(|lease| lease.timer() == timer) else {
        return Ok(());
    };
    let end = lease.end(&context.view())?;
    if end > timer.deadline {
        let again = context.set_timer(end, &Purpose::Lease(request_id).encode())?;
        *lease =
            Lease::new(lease.length_ms, lease.stored_timer().postponed(again, context.environment.level));
        return Ok(holder.write(context, fence)?);
    }
    let mut transition = Transition::start(context)?;
    transition.lose(fence, &mut holder, request_id, Reason::LeaseExpired)?;
    transition.finish()
}

fn wait_over(context: &mut Context<'_>, timer: Timer, place: u64) -> Outcome<()> {
    let Some(waiter) = Waiter::read(&context.view(), place)? else {
        return Ok(());
    };
    if waiter.wait.is_none_or(|wait| wait.timer() != timer) {
        return Ok(());
    }
    let mut transition = Transition::start(context)?;
    transition.give_up(place, waiter, Reason::WaitExpired)?;
    transition.finish()
}

fn delay_over(context: &mut Context<'_>, timer: Timer) -> Outcome<()> {
    let header = Header::read(&context.view())?;
    if header.delay.is_none_or(|delay| delay.timer() != timer) {
        return Ok(());
    }
    let mut transition = Transition::start(context)?;
    let end = header.delay_end(&transition.context.view())?;
    match end.filter(|end| *end > timer.deadline) {
        Some(end) => {
            let again = transition.context.set_timer(end, &Purpose::Delay.encode())?;
            let level = transition.context.environment.level;
            transition.header.delay = header.delay.map(|delay| delay.postponed(again, level));
        }
        None => (transition.header.delay, transition.header.delay_ms) = (None, 0),
    }
    transition.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The layout is persisted: this test changes only together with a new format.
    #[test]
    fn timer_purpose_layout_is_stable() {
        for (purpose, subkey) in [
            (Purpose::Lease("r1"), &b"lr1"[..]),
            (Purpose::Wait(2), b"w\0\0\0\0\0\0\0\x02"),
            (Purpose::Delay, b"d"),
        ] {
            assert_eq!(purpose.encode(), subkey);
            assert_eq!(Purpose::decode(subkey), Some(purpose));
        }
        for unknown in [&b""[..], b"w", b"dx", b"x", b"l\xff"] {
            assert_eq!(Purpose::decode(unknown), None);
        }
    }
}
