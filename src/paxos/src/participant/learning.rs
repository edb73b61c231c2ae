//! The background tasks of a participant. Each runs until the participant stops.

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::{Member, Membership, Shared};
use crate::message::decode;
use crate::rpc::wire::{Call, Method};
use crate::rpc::{MESSAGE_TIMEOUT, Peer, RETRY_DELAY};
use crate::{Error, Observer, lock};

/// How long a task waits for one source before it looks at the state again.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);

/// After this time without a new slot, the participant looks for an unfinished one.
const STALL: Duration = Duration::from_secs(1);

impl Shared {
    /// Learns the chosen entries from the acceptors.
    pub(super) fn learn(&self) {
        while self.learned.pause(Instant::now()) {
            let learned = self.learn_epoch();
            self.problems.note("learning", &learned);
            if learned.is_err() {
                self.learned.pause(Instant::now() + STALL);
            }
        }
    }

    /// Returns when the members have changed.
    fn learn_epoch(&self) -> Result<(), Error> {
        let epoch = self.learned.state().history.epoch.clone();
        let mut observer = Observer::new(self.cluster(&epoch)?);
        let mut progress_at = Instant::now();
        loop {
            let state = self.learned.state();
            let (slot, first_slot) = (state.history.end, state.history.epoch.start.first_slot);
            drop(state);
            if first_slot != epoch.start.first_slot {
                return Ok(());
            }
            observer.seek(slot);
            match observer.receive(INTERVAL) {
                Ok((_, data)) => self.learned.record(slot, &data)?,
                Err(Error::Reconfigured(successor)) => self.learned.record(slot, &successor.description)?,
                // `catch_up` copies the checkpoint.
                Err(Error::Compacted { .. }) => {
                    self.learned.pause(Instant::now() + RETRY_DELAY);
                }
                Err(Error::Timeout) if progress_at.elapsed() < STALL => continue,
                Err(Error::Timeout) => match self.complete(slot, Instant::now() + MESSAGE_TIMEOUT) {
                    // After `Compacted`, the proposer already knows later members, or the slot is trimmed.
                    Ok(()) | Err(Error::Timeout | Error::Compacted { .. }) => {}
                    Err(error) => return Err(error),
                },
                Err(error) => return Err(error),
            }
            self.problems.note("learning", &Ok::<_, Error>(()));
            progress_at = Instant::now();
        }
    }

    /// Copies entries from the other participants, one after another. The acceptors of earlier slots might be gone.
    pub(super) fn catch_up(&self) {
        let mut peers: Vec<(Member, Peer)> = Vec::new();
        while self.learned.pause(Instant::now() + RETRY_DELAY) {
            let mut members = self.learned.state().history.epoch.members.list.clone();
            members.extend(lock(&self.announced).iter().cloned());
            peers.retain(|(known, _)| members.contains(known));
            for member in members {
                if member.server != self.config.server && !peers.iter().any(|(known, _)| *known == member) {
                    let peer = self.peer(&member);
                    peers.push((member, peer));
                }
            }
            for (_, peer) in &mut peers {
                self.problems.note("copying", &self.copy_from(peer));
            }
        }
    }

    fn copy_from(&self, peer: &mut Peer) -> Result<(), Error> {
        while self.learned.pause(Instant::now()) {
            // Reaches the members that were missing at the admission, or have joined since.
            let from = self.is_voter().unwrap_or(false).then(|| self.incarnation());
            let read = Call { from, ..Call::new(Method::Read, self.learned.state().history.end, Vec::new()) };
            // The peer notes its own failures.
            let reply = peer.call(read, Instant::now() + MESSAGE_TIMEOUT).unwrap_or_default();
            self.check_objection(&reply)?;
            if !reply.data.is_empty() {
                self.learned.install(decode(&reply.data)?)?;
            } else if reply.records.is_empty() {
                break;
            }
            reply.records.iter().try_for_each(|record| self.learned.record(record.slot, &record.data))?;
        }
        Ok(())
    }

    /// Applies the latest membership of a feed.
    pub(super) fn follow(&self, feed: &Receiver<Membership>) {
        let mut latest = None;
        while self.learned.pause(Instant::now() + INTERVAL) {
            latest = latest.into_iter().chain(feed.try_iter()).max_by_key(Membership::version);
            if let Some(Membership(members)) = &latest {
                self.problems
                    .note("membership", &self.reconfigure(members, Instant::now() + MESSAGE_TIMEOUT));
            }
        }
    }
}
