//! How long a member waits for the next offer of a snapshot, after one has failed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use synod_types::{ErrorCode, MemberId};

const FIRST: Duration = Duration::from_millis(100);

/// The limit if attempts are cheap, and the first delay after an error that does not end by itself.
const LONG: Duration = Duration::from_secs(5);

/// If attempts are expensive, the limit is this multiple of their length, up to `LONGEST`.
const COST_FACTOR: u32 = 10;
const LONGEST: Duration = Duration::from_secs(60);

const FORGET_AFTER: Duration = Duration::from_secs(600);

/// The last delay of each member, and its end. It doubles with each failure.
#[derive(Default)]
pub(super) struct OfferDelays(BTreeMap<MemberId, (Duration, Instant)>);

impl OfferDelays {
    /// Returns the delay after an attempt from `begin` to `now`.
    pub(super) fn failed(&mut self, to: MemberId, code: ErrorCode, begin: Instant, now: Instant) -> Duration {
        use ErrorCode::{Corrupt, Forbidden, Invalid, NotSupported, Timeout, Unavailable};
        self.0.retain(|_, (_, end)| begin < *end + FORGET_AFTER);
        let by_cost = ((now - begin) * COST_FACTOR).clamp(LONG, LONGEST);
        let (min, max) = match code {
            // Waiting for a node that is down is no cost, and it must catch up soon after it returns.
            Timeout | Unavailable => (FIRST, LONG),
            Corrupt | Forbidden | Invalid | NotSupported => (LONG, by_cost),
            _ => (FIRST, by_cost),
        };
        let delay = self.0.get(&to).map_or(min, |(last, _)| (*last * 2).clamp(min, max));
        self.0.insert(to, (delay, now + delay));
        delay
    }

    pub(super) fn succeeded(&mut self, to: MemberId) {
        self.0.remove(&to);
    }

    pub(super) fn is_waiting(&self, to: MemberId, now: Instant) -> bool {
        self.0.get(&to).is_some_and(|(_, end)| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_of_a_member_grows_to_its_limit_and_ends_with_a_success() {
        for (code, took_s, first, limit) in [
            (ErrorCode::ResourceExhausted, 0, FIRST, LONG),
            (ErrorCode::ResourceExhausted, 30, FIRST, LONGEST),
            (ErrorCode::Unavailable, 30, FIRST, LONG),
            (ErrorCode::NotSupported, 0, LONG, LONG),
        ] {
            let (mut delays, to, begin) = (OfferDelays::default(), MemberId(1), Instant::now());
            let now = begin + Duration::from_secs(took_s);
            for failures in 0..12 {
                assert_eq!(delays.failed(to, code, begin, now), limit.min(first * 2u32.pow(failures)));
            }
            assert!(delays.is_waiting(to, now) && !delays.is_waiting(to, now + limit));
            assert_eq!(delays.failed(MemberId(2), code, begin, now), first);
            delays.succeeded(to);
            assert_eq!(delays.failed(to, code, begin, now), first);
        }
    }
}
