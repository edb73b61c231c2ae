//! What a replica does about the space of its volume: it keeps commands out of the log, and returns unused space.

use prost::Message as _;
use synod_primitives as primitives;
use synod_primitives::VolumeUse;
use synod_proto::log::v1::Proposal;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::Command;
use synod_storage::LogSpace;
use synod_storage::state::{Fault, FileTables};
use synod_types::space::{Allowance, Claim, Space};
use synod_types::{Error, MemberId, Reason};
use xxhash_rust::xxh3::xxh3_64;

use crate::machine::Machine;
use crate::replica::Replica;
use crate::{Input, Neighbors};

/// On a full volume, commands up to this size are still logged, so that their effect decides.
const SMALL_COMMAND_BYTES: usize = 256;

/// The time between two entries that only remove unused chunks.
const CHUNKS_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

fn volume_use(proposal: &Proposal) -> VolumeUse {
    let Some(Body::Command(encoded)) = &proposal.body else { return VolumeUse::None };
    let command = Command::decode(encoded.clone()).ok();
    command.and_then(|it| it.operation).as_ref().map_or(VolumeUse::None, primitives::volume_use)
}

/// Replaces a large command by its hash if the volume is full. It is still logged, because it might repeat a request that was
/// executed, and because only a stored rejection is final.
pub(super) fn shorten(proposal: &mut Proposal, space: Space) {
    if let Some(Body::Command(encoded)) = &proposal.body
        && space >= Space::Full
        && encoded.len() > SMALL_COMMAND_BYTES
        && volume_use(proposal) == VolumeUse::Data
    {
        proposal.body = Some(Body::RejectedCommand(xxh3_64(encoded)));
    }
}

/// How much of the limit of the state the next entry leaves to other partitions.
pub(super) fn neighbor_bytes(machine: &Machine) -> u64 {
    machine.neighbors.claim(machine.configuration().limits.state_bytes)
}

impl Input {
    /// The inputs for what the account of the node has returned for a [claim](Replica::claim).
    pub const fn of_allowance(allowance: &Allowance) -> [Self; 3] {
        [
            Self::Neighbors(Neighbors {
                replicas: allowance.neighbors,
                state_bytes: allowance.neighbor_state_bytes,
            }),
            Self::FreeBytes(allowance.free_bytes),
            Self::NodeSpace(allowance.space, allowance.removable_bytes),
        ]
    }
}

impl Replica {
    /// What this replica and its log use and need.
    pub fn claim(&self, log: LogSpace) -> Claim {
        let LogSpace { spare_bytes, removable_bytes, needed_bytes, .. } = log;
        Claim { spare_bytes, removable_bytes, needed_bytes, ..self.snapshots.claim(&self.machine) }
    }

    /// How much of the limit of the state the other partitions of the set take.
    pub fn neighbor_state_bytes(&self) -> u64 {
        neighbor_bytes(&self.machine)
    }

    pub(crate) const fn set_free_bytes(&mut self, bytes: u64) {
        self.snapshots.volume.set_free_bytes(bytes);
    }

    pub(super) fn set_neighbors(&mut self, neighbors: Neighbors) {
        if std::mem::replace(&mut self.machine.neighbors, neighbors).replicas != neighbors.replicas {
            self.options = neighbors.divide(&self.undivided_options);
        }
    }

    pub(super) fn set_volume_full(&mut self, member: MemberId, is_full: bool) {
        self.snapshots.volume.set_full(member, is_full && self.machine.members().get(member).is_some());
    }

    /// Whether the volume of this replica is full.
    pub fn is_volume_full(&self) -> bool {
        self.snapshots.space(&self.options, &self.machine) >= Space::Full
    }

    /// The part of the [free space](Input::FreeBytes) that the next snapshot and the log need. It is smaller while
    /// that snapshot is written.
    pub fn reserve_bytes(&self) -> u64 {
        self.snapshots.reserve_bytes(&self.options, &self.machine)
    }

    /// Rejects a command without logging it, if rejections and the locks of etcd clients have used up their part of the reserve.
    pub(super) fn check_space(&self, proposal: &Proposal) -> Result<(), Error> {
        let is_rejected = match self.snapshots.space(&self.options, &self.machine) {
            Space::Exhausted => match volume_use(proposal) {
                VolumeUse::None => false,
                VolumeUse::History => true,
                VolumeUse::Data => !self.snapshots.volume.is_in_grace(self.now),
            },
            _ if self.snapshots.are_only_others_full(&self.options, &self.machine) => {
                volume_use(proposal) == VolumeUse::History
            }
            _ => false,
        };
        if is_rejected && !self.machine.has_result_of(proposal)? {
            Err(primitives::volume_full())
        } else {
            Ok(())
        }
    }

    /// Returns the space for the next entry. Shortly after the volume has become full, this removes the queued commands that add
    /// data. Their clients send them again.
    pub(super) fn admit_to_volume(&mut self) -> Space {
        let machine = &self.machine;
        let space = self.snapshots.space_for_writes(&self.options, machine, self.proposals.proposed_bytes());
        self.snapshots.volume.observe(space, self.now);
        if space >= Space::Full && self.snapshots.volume.is_in_grace(self.now) {
            let must_wait = |proposal: &Proposal| {
                volume_use(proposal) == VolumeUse::Data && !machine.has_result_of(proposal).unwrap_or(false)
            };
            for waiter in self.proposals.remove_queued(must_wait) {
                let message = "the volume is full, unless a snapshot frees space: try again";
                self.reply_to_waiter(waiter, &Reason::WriteInProgress.error(message));
            }
        }
        space
    }

    /// Whether a full volume needs an entry that removes the content of deleted objects. Waiting writes cause none.
    pub(super) fn is_time_to_free_chunks(&mut self) -> bool {
        if self.now < self.snapshots.volume.next_chunks {
            return false;
        }
        self.snapshots.volume.next_chunks = self.now + CHUNKS_PAUSE;
        primitives::has_unused_chunks(self.machine.store())
    }

    /// Moves the values out of one sparse file, if that is due. Later snapshots then remove the file.
    pub(super) fn reclaim(&mut self) -> Result<(), Fault> {
        if self.now < self.snapshots.volume.next_reclaim() {
            return Ok(());
        }
        let is_short = self.snapshots.shortage(&self.options, &self.machine) >= Space::Short;
        let can_write = self.snapshots.can_reclaim(&self.options, &self.machine);
        let files = self.machine.files_mut().filter(|_| can_write);
        let has_moved = files.map_or(Ok(false), |files: &mut FileTables| files.reclaim(is_short))?;
        self.snapshots.volume.reclaimed(self.now, has_moved);
        Ok(())
    }
}
