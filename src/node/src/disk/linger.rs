//! When a round starts on a disk whose syncs are long.
//!
//! When a round has acknowledged their writes, some clients write again at once. If the next round has begun by then, they wait for
//! its sync and for their own. So a round lingers for them, as a group commit does in a database. It starts when it has
//! as many writes as were in flight at the end of the previous round, or after three quarters of a sync. A lone client therefore never waits.
//!
//! A round lingers only if the clients of recent rounds have returned in that time. Otherwise it would merely delay all writes, as
//! it does if they arrive at a fixed rate, or if a round trip takes as long as a sync.
//!
//! Each node counts the writes in the entries of all its logs. So leaders and followers reach the number together, whichever
//! partition a client uses next.

use std::time::Duration;

use prost::encoding::{DecodeContext, decode_key, skip_field};
use synod_protocol::Persist;
use synod_types::Monotonic;

/// However long a sync takes, a round lingers no longer than this.
const LINGER_MAX: Duration = Duration::from_millis(5);

/// The weight of the last round in the share of rounds whose clients have returned.
const WEIGHT: f32 = 0.1;

/// Writes that do not depend on earlier ones arrive in time by chance, but less often than this.
const RETURN_SHARE_MIN: f32 = 0.7;

/// The field of a `Batch` that has its writes.
const PROPOSALS_FIELD: u32 = 3;

/// Decides how long the next round of a node waits for further writes. It has no clock of its own.
#[derive(Debug, Default)]
pub struct Linger {
    /// The writes that no round has taken yet.
    queued: usize,
    /// The writes of the last round that has begun, and of the last one that has ended.
    taken: usize,
    acknowledged: usize,
    /// The end of the last round, and the time up to which the next one can wait.
    ended: Monotonic,
    until: Monotonic,
    /// The writes that had arrived at `ended`, and those that have arrived between the two times.
    waiting: usize,
    returned: usize,
    /// The moving average of how often `returned` has reached `acknowledged`. It is also measured while no round lingers.
    return_share: f32,
}

impl Linger {
    /// Counts writes that were queued at a time. Report those that have arrived during a round before its end.
    pub fn queued(&mut self, writes: usize, at: Monotonic) {
        self.queued += writes;
        if at < self.ended {
            self.waiting += writes;
        } else if at < self.until {
            self.returned += writes;
        }
    }

    /// How much longer the next round waits, unless further writes let it start earlier.
    pub fn remaining(&self, now: Monotonic) -> Option<Duration> {
        let is_incomplete = self.queued < self.acknowledged + self.waiting;
        let pays = self.return_share > RETURN_SHARE_MIN;
        (pays && is_incomplete && now < self.until).then(|| self.until.since(now))
    }

    /// Records that a round has taken all queued writes.
    pub const fn begin(&mut self) {
        self.taken = self.queued;
        self.queued = 0;
    }

    /// Records the end of the round, and the duration of its sync.
    pub fn end(&mut self, now: Monotonic, sync: Duration) {
        let has_returned = if self.returned >= self.acknowledged.max(1) { 1.0 } else { 0.0 };
        self.return_share += WEIGHT * (has_returned - self.return_share);
        self.acknowledged = self.taken;
        self.ended = now;
        self.until = now + (sync * 3 / 4).min(LINGER_MAX);
        self.waiting = self.queued;
        self.returned = 0;
    }
}

/// The number of writes of clients in some entries. An entry without any counts as one.
pub fn writes_in(persist: &Persist) -> usize {
    persist.entries.iter().map(|entry| proposals_in(&entry.data).max(1)).sum()
}

/// Skips the fields of a batch, and decodes none. The result is only a hint, so other data needs no error.
fn proposals_in(mut batch: &[u8]) -> usize {
    let mut proposals = 0;
    while !batch.is_empty()
        && let Ok((field, kind)) = decode_key(&mut batch)
        && skip_field(kind, field, &mut batch, DecodeContext::default()).is_ok()
    {
        proposals += usize::from(field == PROPOSALS_FIELD);
    }
    proposals
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use synod_proto::log::v1::{Batch, Proposal};

    use super::*;

    const SOON: Duration = Duration::from_micros(100);

    /// Runs rounds with the writes of eight clients, which each return after this time. Returns the end of the last round.
    fn run(linger: &mut Linger, mut now: Monotonic, sync: Duration, pause: Duration) -> Monotonic {
        for _ in 0..20 {
            linger.queued(8, now + pause);
            linger.begin();
            now = now + pause + sync;
            linger.end(now, sync);
        }
        now
    }

    #[test]
    fn round_waits_until_the_last_clients_have_returned() {
        let mut linger = Linger::default();
        let end = run(&mut linger, Monotonic::default(), Duration::from_millis(2), SOON);
        linger.queued(3, end - SOON);
        linger.queued(7, end + SOON);
        assert_eq!(linger.remaining(end + SOON), Some(Duration::from_micros(1_400)));
        assert_eq!(linger.remaining(end + Duration::from_micros(1_500)), None);
        linger.queued(1, end + SOON);
        assert_eq!(linger.remaining(end + SOON), None);
    }

    #[test]
    fn rounds_stop_lingering_if_clients_return_late() {
        let mut linger = Linger::default();
        let sync = Duration::from_millis(2);
        let end = run(&mut linger, Monotonic::default(), sync, SOON);
        let end = run(&mut linger, end, sync, sync);
        linger.queued(1, end);
        assert_eq!(linger.remaining(end), None);
    }

    #[test]
    fn stalled_sync_does_not_make_the_next_round_wait_long() {
        let mut linger = Linger::default();
        let end = run(&mut linger, Monotonic::default(), Duration::from_secs(10), SOON);
        assert_eq!(linger.remaining(end), Some(LINGER_MAX));
    }

    #[test]
    fn proposals_are_counted_in_batches_and_in_no_other_data() {
        let proposals = vec![Proposal { session_id: 7, ..Proposal::default() }; 5];
        let batch = Batch { time_ms: 1, proposals, timers_max: 2, ..Batch::default() }.encode_to_vec();
        assert_eq!(proposals_in(&batch), 5);
        assert_eq!(proposals_in(&[0xff; 20]), 0);
    }
}
