//! The metadata of a replica in the table `Meta`: configuration, progress and members.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use synod_primitives::{NUMBERS_PER_MS, Placement, set_epoch};
use synod_proto::log::v1 as wire;
use synod_proto::types::v1::Member;
use synod_protocol::{Membership, SnapshotMetadata};
use synod_storage::state::{Fault, KeyRange, StateRead, StateStore, Table};
use synod_types::{
    Error, ErrorCode, FeatureLevel, Index, Limits, LogIndex, LogTime, MemberId, PartitionId, PastFeature,
    Position, SlotTable, Term,
};

use crate::wire::{membership_from_wire, membership_to_wire};

const FORMAT: u8 = 1;

/// Offset of the first position in the history. No position is 0, because 0 means "from now on" in a watch request.
const FIRST_POSITION: Position = Position(1);

/// Maximum length of an address: a DNS name, a colon and a port.
pub const ADDRESS_BYTES_MAX: usize = 255 + 6;

const CONFIGURATION: &[u8] = b"configuration";
const APPLIED: &[u8] = b"applied";
const MEMBERSHIP: &[u8] = b"membership";
const MEMBER: &[u8] = b"member/";

/// Encodes a message for storage: a format byte, then the message.
pub(super) fn encode(message: &impl Message) -> Vec<u8> {
    let mut stored = Vec::with_capacity(1 + message.encoded_len());
    stored.push(FORMAT);
    message.encode_raw(&mut stored);
    stored
}

/// Decodes a stored message.
pub(super) fn decode<M: Message + Default>(stored: &[u8], what: &str) -> Result<M, Fault> {
    let message = match stored.split_first() {
        Some((&FORMAT, message)) => M::decode(message).ok(),
        _ => None,
    };
    message.ok_or_else(|| Fault::new(format!("cannot read a stored {what}: unknown format or corrupt data")))
}

fn load<M: Message + Default>(store: &dyn StateRead, key: &[u8], what: &str) -> Result<M, Fault> {
    let stored = store.get(Table::Meta, key)?;
    let stored = stored.ok_or_else(|| Fault::new(format!("the state has no {what}")))?;
    decode(&stored, what)
}

/// The feature level in a pair of the table `Meta`, if the pair is the configuration.
pub fn stored_feature_level(key: &[u8], value: &[u8]) -> Option<FeatureLevel> {
    let stored = (key == CONFIGURATION).then(|| decode::<wire::Configuration>(value, "configuration"));
    Some(FeatureLevel(stored?.ok()?.feature_level))
}

/// The configuration that a partition gets at bootstrap. Later, only its limits change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// The partition group, as `namespace/name`.
    pub group: String,
    /// The limits on requests and state.
    pub limits: Limits,
    /// The partition's ID and the hash slots of all partitions.
    pub placement: Placement,
    /// The log time of the bootstrap.
    pub bootstrapped_at: LogTime,
    /// What the log and the state can contain. All other fields never change.
    pub feature_level: FeatureLevel,
}

impl Configuration {
    pub(super) fn load(store: &dyn StateRead) -> Result<Self, Fault> {
        let stored: wire::Configuration = load(store, CONFIGURATION, "configuration")?;
        let slots = SlotTable::with_moves(stored.partitions, stored.slots, [])
            .map_err(|error| Fault::new(format!("invalid stored configuration: {error}")))?;
        Ok(Self {
            group: stored.group,
            limits: Limits::from(&stored.limits.unwrap_or_default()),
            placement: Placement { partition: PartitionId(stored.partition), slots },
            bootstrapped_at: LogTime(stored.bootstrapped_ms),
            feature_level: FeatureLevel(stored.feature_level),
        })
    }

    pub(super) fn save(&self, store: &mut dyn StateStore) -> Result<(), Fault> {
        let stored = wire::Configuration {
            group: self.group.clone(),
            partition: self.placement.partition.get(),
            partitions: self.placement.slots.partitions(),
            slots: self.placement.slots.slots(),
            limits: Some((&self.limits).into()),
            bootstrapped_ms: self.bootstrapped_at.get(),
            feature_level: self.feature_level.get(),
        };
        store.put(Table::Meta, CONFIGURATION, &encode(&stored)).map(|_| ())
    }
}

/// The progress of the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last applied log entry.
    pub log_index: LogIndex,
    /// The term of that entry.
    pub term: Term,
    /// The index of this state.
    pub index: Index,
    /// The position of the last change.
    pub position: Position,
    /// The current log time.
    pub time: LogTime,
    /// The log time of the last leader change.
    pub leader_since: LogTime,
    /// Wall time minus log time, if a leader has measured it.
    pub wall_offset_ms: Option<i64>,
}

impl Applied {
    pub(super) fn load(store: &dyn StateRead) -> Result<Self, Fault> {
        let stored: wire::Applied = load(store, APPLIED, "progress")?;
        Ok(Self {
            log_index: LogIndex(stored.log_index),
            term: Term(stored.term),
            index: Index(stored.index),
            position: Position(stored.position),
            time: LogTime(stored.time_ms),
            leader_since: LogTime(stored.leader_since_ms),
            wall_offset_ms: stored.wall_offset_ms,
        })
    }

    pub(super) fn save(&self, store: &mut dyn StateStore) -> Result<(), Fault> {
        let stored = wire::Applied {
            log_index: self.log_index.get(),
            term: self.term.get(),
            index: self.index.get(),
            position: self.position.get(),
            time_ms: self.time.get(),
            leader_since_ms: self.leader_since.get(),
            wall_offset_ms: self.wall_offset_ms,
        };
        store.put(Table::Meta, APPLIED, &encode(&stored)).map(|_| ())
    }
}

/// Checks the texts of a new member, which every replica keeps in its log and state.
///
/// # Errors
/// [`ErrorCode::Invalid`] if one is too long.
pub fn check_member(member: &Member) -> Result<(), Error> {
    let Member { id: _, node, peer_address, client_address, role: _ } = member;
    for (field, text) in [("node", node), ("peer_address", peer_address), ("client_address", client_address)]
    {
        if text.len() > ADDRESS_BYTES_MAX {
            let message = format!(
                "the {field} of member {} has {} bytes: use at most {ADDRESS_BYTES_MAX}",
                member.id,
                text.len()
            );
            return Err(Error::new(ErrorCode::Invalid, message));
        }
    }
    Ok(())
}

/// The membership as seen by the protocol, and the addresses of the members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Members {
    membership: Membership,
    about: BTreeMap<MemberId, Member>,
}

impl Members {
    pub(super) fn load(store: &dyn StateRead) -> Result<Self, Fault> {
        let stored: wire::Membership = load(store, MEMBERSHIP, "membership")?;
        let mut about = BTreeMap::new();
        for pair in store.scan(Table::Meta, KeyRange::prefix(MEMBER)) {
            let member: Member = decode(&pair?.1, "member")?;
            about.insert(MemberId(member.id), member);
        }
        Ok(Self { membership: membership_from_wire(&stored), about })
    }

    /// The membership as seen by the protocol.
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The node and addresses of a member.
    pub fn get(&self, member: MemberId) -> Option<&Member> {
        self.about.get(&member)
    }

    /// The node and addresses of all members, in the order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.about.values()
    }

    /// Applies a membership change: removes members that left, adds a member that joined.
    pub(super) fn change(
        &mut self,
        store: &mut dyn StateStore,
        membership: Membership,
        about: &Bytes,
    ) -> Result<(), Fault> {
        if !about.is_empty() {
            let member = Member::decode(about.clone())
                .map_err(|error| Fault::new(format!("cannot read a membership entry: {error}")))?;
            self.add(store, member)?;
        }
        let all = membership.all();
        let left: Vec<_> = self.about.keys().filter(|member| !all.contains(member)).copied().collect();
        for member in left {
            self.about.remove(&member);
            store.delete(Table::Meta, &member_key(member))?;
        }
        self.membership = membership;
        store.put(Table::Meta, MEMBERSHIP, &encode(&membership_to_wire(&self.membership))).map(|_| ())
    }

    fn add(&mut self, store: &mut dyn StateStore, member: Member) -> Result<(), Fault> {
        store.put(Table::Meta, &member_key(MemberId(member.id)), &encode(&member))?;
        self.about.insert(MemberId(member.id), member);
        Ok(())
    }
}

fn member_key(member: MemberId) -> Vec<u8> {
    [MEMBER, &member.get().to_be_bytes()].concat()
}

/// The initial state of a partition, which its initial members share.
#[derive(Clone, Debug, PartialEq)]
pub struct BootstrapConfiguration {
    /// The configuration of the partition.
    pub configuration: Configuration,
    /// The initial voters.
    pub members: Vec<Member>,
    /// See [`Membership::accept_quorum`].
    pub accept_quorum: u32,
}

impl BootstrapConfiguration {
    /// The log position of the initial state: entry 1 of term 1, which is never proposed.
    pub fn metadata(&self) -> SnapshotMetadata {
        let voters = self.members.iter().map(|member| MemberId(member.id));
        let membership = Membership { accept_quorum: self.accept_quorum, ..Membership::of_voters(voters) };
        SnapshotMetadata { index: LogIndex(1), term: Term(1), membership }
    }

    /// The number of the first epoch. Member IDs are random, so it is new whatever the clock shows.
    pub(super) fn epoch(&self) -> u64 {
        self.members
            .iter()
            .map(|member| member.id)
            .fold(self.configuration.bootstrapped_at.get(), u64::wrapping_add)
    }

    /// Writes the initial state into an empty store.
    ///
    /// Indexes and positions start from the bootstrap time. A group that is deleted and created again under the same
    /// name therefore starts above all numbers of the old group, unless the clock was set back in between. Clients of
    /// the old group cannot mistake a session, version, fencing token or watch position of the new group for one of the
    /// old.
    ///
    /// # Errors
    /// [`Fault`] if the store fails.
    pub fn write(&self, store: &mut dyn StateStore) -> Result<(), Fault> {
        let metadata = self.metadata();
        self.configuration.save(store)?;
        if !self.configuration.feature_level.replays_before(PastFeature::Epochs) {
            set_epoch(store, self.epoch())?;
        }
        let mut members = Members::default();
        for member in &self.members {
            members.add(store, member.clone())?;
        }
        members.change(store, metadata.membership, &Bytes::new())?;
        let bootstrapped_at = self.configuration.bootstrapped_at;
        let first_number = bootstrapped_at.get().saturating_mul(NUMBERS_PER_MS);
        let applied = Applied {
            log_index: metadata.index,
            term: metadata.term,
            index: Index(first_number),
            position: Position(FIRST_POSITION.get().saturating_add(first_number)),
            time: bootstrapped_at,
            leader_since: bootstrapped_at,
            wall_offset_ms: None,
        };
        applied.save(store)?;
        store.commit()
    }
}
