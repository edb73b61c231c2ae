//! Follows the changes of the leadership. On a leader, proposes the queued writes as log entries.

use synod_proto::log::v1::Batch;
use synod_protocol::{Leadership, Rejected, Role};
use synod_storage::state::Fault;
use synod_types::space::Space;
use synod_types::{Error, ErrorCode};

use crate::event::Effect;
use crate::leader::Leading;
use crate::replica::{Replica, space};
use crate::writes::proposals::{Abandoned, Waiter};

/// Maximum size of the entries that wait for their commit.
const PROPOSED_BYTES_MAX: usize = 64 << 20;

impl Replica {
    /// Detects changes of role, term and leader. Fails all pending requests if leadership was lost.
    pub(super) fn update_leadership(&mut self) {
        let leadership = self.protocol.leadership();
        let led = self.leadership.role == Role::Leader;
        let lost = led && (leadership.role != Role::Leader || leadership.term != self.leadership.term);
        // This replica can win and lose leadership within one turn, and accept writes in between.
        let has_unnoticed_writes = leadership.role != Role::Leader && self.proposals.in_flight() > 0;
        if lost || has_unnoticed_writes {
            self.leading = None;
            self.snapshots.volume.observe(Space::Ample, self.now);
            self.fail_pending();
        }
        if leadership == self.leadership {
            return;
        }
        self.leadership = leadership;
        let Leadership { role, term, leader } = leadership;
        self.effects.push(Effect::Role { role, term, leader });
    }

    /// Starts to lead once all earlier committed entries are applied and the level is served, then does all work that is due.
    pub(super) fn lead(&mut self) -> Result<(), Fault> {
        let Leadership { role, term, .. } = self.protocol.leadership();
        if role != Role::Leader || !self.protocol.is_settled_leader() {
            return Ok(());
        }
        let now = self.now;
        let active = self.clock.now();
        let leading = match &mut self.leading {
            Some(leading) if leading.term == term => leading,
            // An entry of this term is committed, but might not be applied yet.
            _ if self.machine.applied().term != term => return Ok(()),
            _ if !self.machine.is_served() => {
                self.propose_upgrade(term);
                return Ok(());
            }
            other => other.insert(Leading::start(term, &self.machine, self.last_timestamp, now, active)?),
        };
        if let Some(keyspace) = &self.options.clock_keyspace {
            leading.first_revision.start(keyspace, &self.machine, &mut self.proposals)?;
        }
        leading.queue_due(now, active, &self.machine, &self.uses, &mut self.proposals)?;
        self.propose();
        Ok(())
    }

    /// Proposes the queued writes. Without any, proposes an empty batch if a timer is due, the leader change must be
    /// announced, or wall time must be corrected.
    fn propose(&mut self) {
        debug_assert!(self.machine.is_served(), "the raise of the level precedes all writes and timers");
        self.proposals.sort_backlog(self.now, &self.machine, &self.options);
        while self.can_propose() {
            let space = self.admit_to_volume();
            let frees_chunks = space >= Space::Full && self.is_time_to_free_chunks();
            let Some(leading) = &mut self.leading else { return };
            let wall = self.wall_clocks.agreed(self.now, self.machine.members());
            let entry = leading.next_entry(&self.clock, wall, &self.machine);
            if !entry.is_due() && !self.proposals.has_queued() && !frees_chunks {
                return;
            }
            let batch = Batch {
                time_ms: entry.time.get(),
                leader_change: entry.announces,
                proposals: Vec::new(),
                timers_max: self.options.timers_per_entry_max,
                wall_offset_ms: entry.wall_offset_ms,
                volume_full: space >= Space::Full,
                neighbor_bytes: space::neighbor_bytes(&self.machine),
            };
            let (batch, waiters) = self.proposals.next_batch(
                batch,
                self.now,
                &self.options,
                |client| self.replies.is_connected(client),
                |proposal| space::shorten(proposal, space),
            );
            let bytes = batch.len();
            match self.protocol.propose(batch) {
                Ok(index) => {
                    self.proposals.proposed(index, leading.term, self.now, bytes, waiters);
                    leading.proposed(index, entry, &self.clock);
                }
                Err(rejected) => {
                    leading.rejected(self.now, self.clock.now(), &waiters);
                    return self.reject_writes(&waiters, &rejected);
                }
            }
        }
    }

    fn reject_writes(&mut self, waiters: &[Waiter], rejected: &Rejected) {
        self.proposals.rejected(waiters, self.now);
        let error = match rejected {
            Rejected::NotLeader => self.not_leader(),
            _ => Error::new(
                ErrorCode::Unavailable,
                "a leadership transfer is in progress, or too many requests are in flight",
            ),
        };
        for waiter in waiters {
            self.reply_to_waiter(*waiter, &error);
        }
    }

    pub(super) fn answer_refused(&mut self) {
        for (waiter, error) in self.proposals.take_refused() {
            self.reply_to_waiter(waiter, &error);
        }
    }

    pub(super) fn fail_pending(&mut self) {
        self.answer_refused();
        let Abandoned { queued, proposed } = self.proposals.take_all();
        let not_leader = self.not_leader();
        for waiter in queued {
            self.reply_to_waiter(waiter, &not_leader);
        }
        let message = "leadership was lost before the outcome was known: the write might have been applied";
        let unknown = Error::ambiguous(ErrorCode::Unavailable, message);
        for waiter in proposed.into_iter().chain(self.answers.take_in_progress()) {
            self.reply_to_waiter(waiter, &unknown);
        }
        for waiting in self.reads.take_linearizable() {
            self.reply_error(waiting.client, waiting.tag, &not_leader);
        }
    }

    /// Whether queued writes can be proposed now.
    ///
    /// While earlier entries wait for a short sync, new writes wait too, and then share one entry and one message to each member.
    /// During a long sync that other logs share, they do not: by its end, those logs would have begun the next one without them.
    /// That ends if the disk stalls, because after a transfer the outcome of a proposed write is unknown.
    ///
    /// Writes also wait while committed entries do, or while more bytes wait for their commit than the members store in time.
    pub(super) fn can_propose(&self) -> bool {
        let disk = &self.fitness.disk;
        let can_overlap =
            || disk.long_shared_sync(self.now).is_some_and(|sync| self.proposals.is_paced(self.now, sync));
        (!disk.is_busy() || !self.proposals.has_proposed() || can_overlap())
            && self.deferred.is_empty()
            && !self.requests.holds_writes()
            && !self.proposals.is_window_full()
            && self.proposals.proposed_bytes() < self.buffer_bytes(PROPOSED_BYTES_MAX)
    }
}
