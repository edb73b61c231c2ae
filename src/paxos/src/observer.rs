//! The observer. It polls the acceptors, so a slow observer needs no queue and delays no proposer.

use std::time::Duration;

use crate::cluster::RETRY_INTERVAL;
use crate::message::{Request, Response, Value, end, latest_value};
use crate::{Cluster, Error, Successor};

/// Maximum time for which one poll waits for silent acceptors.
const POLL_MAX: Duration = Duration::from_secs(1);

/// Reads the chosen values in the order of their slots.
///
/// The last value is visible while an accept quorum reports it with one ballot. If a voting acceptor or a proposer has
/// failed, it might become visible only with the next append. For a reconfiguration, that append must come from a new
/// proposer of the old acceptors.
pub struct Observer {
    cluster: Cluster,
    next: u64,
    /// All earlier slots are chosen.
    chosen_before: u64,
}

impl Observer {
    /// Starts with slot 0.
    pub const fn new(cluster: Cluster) -> Self {
        Self { cluster, next: 0, chosen_before: 0 }
    }

    /// Resumes after a slot. Store that slot together with the effects of its value.
    pub const fn after(cluster: Cluster, slot: u64) -> Self {
        Self { cluster, next: slot.saturating_add(1), chosen_before: 0 }
    }

    /// Continues with other acceptors, after [`Error::Reconfigured`].
    pub fn switch(&mut self, cluster: Cluster) {
        self.cluster = cluster;
    }

    /// Continues with this slot.
    pub(crate) const fn seek(&mut self, slot: u64) {
        self.next = slot;
    }

    /// Waits for the next slot, and returns it with its value. The slot of a reconfiguration has no value.
    ///
    /// # Errors
    /// [`Error::Timeout`], [`Error::Cancelled`], [`Error::Reconfigured`], [`Error::Compacted`] or [`Error::OtherQuorums`].
    pub fn receive(&mut self, timeout: Duration) -> Result<(u64, Vec<u8>), Error> {
        if self.next.saturating_add(1) == self.cluster.first_slot {
            // Skips the reconfiguration.
            self.next = self.cluster.first_slot;
        }
        let (slot, quorums, deadline) = (self.next, self.cluster.quorums, self.cluster.after(timeout));
        let mut patience = RETRY_INTERVAL;
        loop {
            // Must be known before the poll: otherwise a response could be older than the choice.
            let is_chosen = slot < self.chosen_before;
            let chosen = |responses: &[Response]| {
                let latest =
                    latest_value(responses).filter(|_| is_chosen && responses.len() >= quorums.election);
                latest.or_else(|| tally(responses, quorums.write)).cloned()
            };
            let (request, until) =
                (Request { slot, ..Request::default() }, self.cluster.after(patience).min(deadline));
            let responses = self.cluster.ask(request, until, &|responses| chosen(responses).is_some())?;
            self.chosen_before = self.chosen_before.max(end(&responses).saturating_sub(1));
            if let Some(value) = chosen(&responses) {
                if let Some(successor) = Successor::of(slot, &value) {
                    return Err(Error::Reconfigured(successor));
                }
                self.next = slot.saturating_add(1);
                return Ok((slot, value.data));
            }
            patience = POLL_MAX.min(2 * patience);
            self.cluster.pause(RETRY_INTERVAL, deadline)?;
        }
    }
}

/// The value for which enough acceptors have voted with the same ballot.
fn tally(responses: &[Response], needed: usize) -> Option<&Value> {
    let votes = || responses.iter().filter_map(|response| response.vote.as_ref());
    let chosen = votes().find(|vote| votes().filter(|other| other.ballot == vote.ballot).count() >= needed);
    chosen.map(|vote| &vote.value)
}
