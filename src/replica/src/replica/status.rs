//! What a driver can ask a replica. Nothing here changes it.

use synod_proto::types::v1::Member;
use synod_protocol::Leadership;
use synod_storage::state::StateHash;
use synod_types::{Error, FeatureLevel, Index, Limits, LogIndex, LogTime, MemberId, Monotonic, PrimitiveId};

use crate::machine::Machine;
use crate::replica::Replica;

/// The status of a replica, for people and operators.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// The member ID of this replica.
    pub member: MemberId,
    /// The status of the protocol.
    pub protocol: synod_protocol::Status,
    /// The last applied log entry.
    pub applied: LogIndex,
    /// The index of the applied state.
    pub index: Index,
    /// The log position of the newest snapshot.
    pub snapshot: LogIndex,
    /// Why the last snapshot could not be saved. The replica retries; the log grows until then.
    pub snapshot_problem: Option<Error>,
    /// The hash of the whole state at `applied`.
    pub state_hash: StateHash,
    /// Two members with different states, if the leader has found any and no majority has decided.
    pub state_difference: Option<Error>,
    /// The current members.
    pub members: Vec<Member>,
    /// The feature level of the partition.
    pub feature_level: FeatureLevel,
    /// The highest feature level that this replica supports.
    pub supported_feature_level: FeatureLevel,
    /// Number of open sessions.
    pub sessions: u64,
    /// Number of keys in the state, over all primitives.
    pub keys: u64,
    /// Number of watches served by this replica.
    pub watches: u64,
    /// The current limits.
    pub limits: Limits,
    /// The size of the state, as limited by [`Limits::state_bytes`].
    pub state_bytes: u64,
    /// The size of the objects on disk, as limited by [`Limits::object_bytes`].
    pub object_bytes: u64,
    /// The size of the messages of streams and queues on disk.
    pub message_bytes: u64,
}

impl Replica {
    /// The current status. Expensive: it hashes the state and copies the member list.
    pub fn status(&self) -> Status {
        let applied = self.machine.applied();
        Status {
            member: self.member,
            protocol: self.protocol.status(),
            applied: applied.log_index,
            index: applied.index,
            snapshot: self.snapshots.newest().index,
            snapshot_problem: self.snapshots.problem().cloned(),
            state_hash: self.machine.state_hash(),
            state_difference: self.checks.difference(),
            members: self.machine.members().iter().cloned().collect(),
            feature_level: self.machine.configuration().feature_level,
            supported_feature_level: self.options.features.supported(),
            sessions: self.machine.sessions_open(),
            keys: self.machine.store().len(),
            watches: self.watches.len() as u64,
            limits: self.machine.configuration().limits.clone(),
            state_bytes: self.machine.store().bytes(),
            object_bytes: self.machine.store().disk_bytes(),
            message_bytes: self.machine.store().payload_bytes(),
        }
    }

    /// The current role, term and leader. Cheap.
    pub fn leadership(&self) -> Leadership {
        self.protocol.leadership()
    }

    /// The time of a query. Ages and remaining times continue while the partition has no writes. Only timers end anything.
    pub fn query_time(&self) -> LogTime {
        let (time, applied_at) = self.last_timestamp;
        let idle_ms = u64::try_from(self.clock.now().saturating_sub(applied_at).as_millis()).unwrap_or(0);
        self.machine.query_environment().now.max(time.plus_ms(idle_ms))
    }

    /// Whether a transfer of the leadership is in progress. Cheap.
    pub const fn is_transferring_leadership(&self) -> bool {
        self.requests.is_transferring()
    }

    /// The last entry that this replica knows to be committed. Cheap.
    pub fn commit(&self) -> LogIndex {
        self.protocol.commit()
    }

    /// Until when, by its own clock, this replica serves linearizable reads from its lease. `None` if it must confirm
    /// its leadership with other members. Cheap.
    pub fn lease_until(&self) -> Option<Monotonic> {
        self.protocol.lease_until()
    }

    /// The configuration that this replica proposes, if the partition has a primary and backups. Cheap.
    pub fn proposed_configuration(&self) -> Option<&synod_protocol::Configuration> {
        self.protocol.proposal()
    }

    /// Number of writes that wait for their outcome, or for the payloads of their reply.
    pub fn writes_in_flight(&self) -> usize {
        self.proposals.in_flight() + self.answers.len()
    }

    /// The application that writes most, if this replica leads and gets more writes than the partition can store. Cheap.
    pub fn overload(&self) -> Option<&str> {
        self.proposals.overload(self.now)
    }

    /// The number of entries that are known to be committed, but not applied here.
    pub(super) fn lag(&self) -> u64 {
        self.protocol.known_commit().get().saturating_sub(self.machine.applied().log_index.get())
    }

    /// Whether the syncs of the log are long, as on a volume in a network.
    pub fn has_long_syncs(&self) -> bool {
        self.fitness.disk.has_long_syncs()
    }

    /// The state machine, for inspection.
    pub const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The latest time that a call has reported.
    #[cfg(test)]
    pub(crate) const fn now(&self) -> Monotonic {
        self.now
    }

    /// Whether this replica leads, and has applied all entries of earlier terms.
    #[cfg(test)]
    pub(crate) const fn is_leading(&self) -> bool {
        self.leading.is_some()
    }

    /// The application and the name of a primitive, if it exists.
    pub fn name_of(&self, id: PrimitiveId) -> Option<(String, String)> {
        synod_primitives::name_of(self.machine.store(), id)
    }

    /// The wall time that the members agree on, given what the clock of this one shows.
    pub fn agreed_wall_ms(&self, now: Monotonic, own_ms: u64) -> u64 {
        let (time, counted) = self.last_timestamp;
        let since = self.clock.now().saturating_sub(counted) + now.since(self.now);
        let time = time.plus_ms(u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        let expected_ms =
            self.machine.applied().wall_offset_ms.map(|it| time.get().saturating_add_signed(it));
        let agreed = self.wall_clocks.agreed(now, self.machine.members());
        agreed.map_or(own_ms, |agreed| agreed.check(own_ms, expected_ms))
    }

    /// The swap of two members that is in progress.
    pub fn current_swap(&self) -> Option<synod_protocol::Swap> {
        self.protocol.current_swap()
    }
}
