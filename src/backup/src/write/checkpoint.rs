//! A confirmed state of a leader, from which a base is written.

use prost::Message as _;
use synod_replica::machine::Machine;
use synod_storage::state::{StatePairs, StateSnapshot};
use synod_types::Result;

use super::queue;
use crate::format::messages::{Header, Sizes, Step};
use crate::format::names::Piece;
use crate::format::owner::{self, Owner};
use crate::format::state::StateFrames;

/// The state of a leader that has all writes that were acknowledged before some time.
pub struct Checkpoint {
    pub(crate) header: Header,
    pub(crate) partition: u32,
    pub(super) term: u64,
    pub(super) bootstrapped_ms: u64,
    pub(super) state: Box<dyn StateSnapshot>,
}

impl Checkpoint {
    /// The current state. A quorum must have confirmed the leadership after `time_ms`, as for a linearizable read. O(1).
    pub fn of(machine: &Machine, time_ms: u64) -> Self {
        let (applied, configuration) = (machine.applied(), machine.configuration());
        let store = machine.store();
        let header = Header {
            group: configuration.group.clone(),
            partitions: configuration.placement.slots.partitions(),
            log_index: applied.log_index.get(),
            hash: machine.state_hash().into(),
            time_ms,
            number: queue::number(&applied),
            position: applied.position.get(),
            sizes: Some(Sizes {
                state_bytes: store.bytes(),
                disk_bytes: store.disk_bytes() + store.payload_bytes(),
            }),
            epoch: synod_primitives::epoch(store).unwrap_or_default(),
            ..Header::default()
        };
        let partition = configuration.placement.partition.get();
        Self {
            header,
            partition,
            term: applied.term.get(),
            bootstrapped_ms: configuration.bootstrapped_at.get(),
            state: store.snapshot(),
        }
    }

    pub(super) fn owner(&self) -> Owner {
        let (group, partitions) = (owner::digest(&self.header.group), self.header.partitions);
        Owner { group, partitions, partition: self.partition, bootstrapped_ms: self.bootstrapped_ms }
    }

    pub(crate) const fn base(&self, timeline: u64) -> Piece {
        let Header { log_index, time_ms, .. } = self.header;
        Piece { timeline, after: log_index, last: log_index, time_ms, term: self.term, bytes: 0 }
    }

    /// The frames of a base, without the pairs in the packs of its header.
    pub(crate) fn into_frames(self) -> Result<impl Iterator<Item = Result<Vec<u8>>>> {
        let Self { mut header, partition, state, .. } = self;
        let open = synod_primitives::open_transactions(&*state, partition)?;
        header.steps = open.iter().map(|step| Step::of(step, header.log_index, 0)).collect();
        let pairs = if header.packs.is_empty() {
            StatePairs::new(state)
        } else {
            synod_storage::pairs_without_contents(state)
        };
        Ok(std::iter::once(Ok(header.encode_to_vec())).chain(StateFrames::new(pairs)))
    }
}

/// Returns a checkpoint, or [`ErrorCode::NotLeader`]. All entries in it must be in the queue.
pub(crate) type Source = Box<dyn Fn() -> Result<Checkpoint> + Send>;
