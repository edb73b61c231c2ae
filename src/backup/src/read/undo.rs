//! Reads single primitives from a backup, for their return into a running group.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use prost::Message as _;
use synod_primitives::{Portion, Settled, Stage, epoch, open_transactions};
use synod_proto::admin::v1::RestorePlan;
use synod_proto::map::v1::Transaction;
use synod_proto::primitive::v1::undo_response::Clock;
use synod_proto::primitive::v1::{Description, FenceGuard, undo};
use synod_replica::machine::Machine;
use synod_types::{Error, ErrorCode, LogTime, PartitionId, PrimitiveKind, Result, SlotTable};

use super::progress::{OnProgress, Progress};
use super::{Repository, Scratch};

/// How many records one part has at most.
const RECORDS_MAX: usize = 1_000;

/// What to read, and for which group.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The application in the backup.
    pub application: String,
    /// One primitive of it, instead of all.
    pub primitive: Option<(PrimitiveKind, String)>,
    /// The name that this primitive gets.
    pub new_name: Option<String>,
    /// The partitions of the running group.
    pub slots: SlotTable,
    /// The clock of each of them.
    pub clocks: Vec<Clock>,
    /// The size of the records in one part, unless it has only one. `None` to read no records.
    pub part_bytes: Option<usize>,
}

/// What one partition of the running group gets of a primitive.
#[derive(Clone, Debug)]
pub struct Share {
    /// That partition.
    pub partition: PartitionId,
    /// The type of the primitive.
    pub kind: PrimitiveKind,
    /// The primitive in the backup, with its new name.
    pub description: Description,
    /// The size of the records.
    pub begin: undo::Begin,
    /// The number of keys, values or messages, if the type has any.
    pub length: Option<u64>,
    /// The fencing tokens, which the records lack.
    pub tokens: Vec<FenceGuard>,
}

/// A part of the result of [`extract`].
#[derive(Debug)]
pub enum Part {
    /// The start of a share.
    Share(Box<Share>),
    /// Records of the last share.
    Records(Vec<undo::Record>),
}

/// A partition of the backup.
struct Origin<'a> {
    state: Settled<'a>,
    /// What would be left of the selected primitives by now.
    aged: Settled<'a>,
    /// Wall time minus its log time.
    wall_offset_ms: i64,
}

/// The IDs of the backups in a store.
///
/// # Errors
/// If the store fails.
pub fn backup_ids(repository: &Repository) -> Result<Vec<String>> {
    repository.ids()
}

/// Replays the partitions that have the selected primitives, one after the other, and passes on their records. Large values go
/// into the directory `scratch`. Returns a number that no index or fencing token in the records exceeds.
///
/// # Errors
/// As [`Repository::replay`], and those of `sink`.
pub fn extract(
    repository: &Repository,
    (plan, selection): (&RestorePlan, &Selection),
    scratch: &Path,
    progress: OnProgress<'_>,
    sink: &mut dyn FnMut(Part) -> Result<()>,
) -> Result<u64> {
    let slots = SlotTable::new(u32::try_from(plan.cuts.len()).unwrap_or(u32::MAX))?;
    let only = selection.primitive.as_ref().filter(|(kind, _)| !kind.is_keyed());
    let only = only.map(|(_, name)| slots.partition_of(name.as_bytes()).get());
    let mut highest = plan.highest_number;
    let mut decisions = BTreeMap::new();
    let mut before = 0;
    for partition in (0..slots.partitions()).filter(|partition| only.is_none_or(|only| only == *partition)) {
        let directory = Scratch::new(scratch)?;
        let mut own = 0;
        let machine = repository.replay(plan, partition, directory.store()?, &mut |now| {
            own = now.done_bytes;
            let all = Progress { done_bytes: plan.bytes.min(before + own), total_bytes: plan.bytes };
            progress(if only.is_some() { now } else { all });
        })?;
        before += own;
        let open = open_transactions(machine.store(), partition)?;
        for decider in BTreeSet::from_iter(open.iter().map(|step| step.transaction.decided_by)) {
            if decider != partition && !decisions.contains_key(&decider) {
                let directory = Scratch::new(scratch)?;
                decisions.insert(
                    decider,
                    committed(&repository.replay(plan, decider, directory.store()?, &mut |_| ())?)?,
                );
            }
        }
        let fork =
            machine.store().fork().ok_or_else(|| Error::new(ErrorCode::Internal, "cannot copy the state"))?;
        let others = Vec::from_iter(decisions.values().flatten().copied());
        let state = Settled::new(fork, machine.query_environment(), &others)?;
        decisions.insert(partition, committed(&machine)?);
        highest = highest.max(state.index().get());
        let selected = Vec::from_iter(state.primitives()?.into_iter().filter(|it| selection.has(it)));
        let wall_offset_ms = selection.wall_offset_ms(&machine, partition)?;
        let wall_ms = selection.clocks.iter().map(|clock| clock.wall_ms).max().unwrap_or(0);
        let aged = state.at(LogTime(wall_ms.saturating_sub_signed(wall_offset_ms)), &selected)?;
        let origin = Origin { state, aged, wall_offset_ms };
        for primitive in &selected {
            for target in selection.targets(primitive, &slots, partition)? {
                selection.pass_on(&origin, primitive, target, sink)?;
            }
        }
    }
    Ok(highest)
}

/// The transactions that a partition has decided to commit, and still remembers.
fn committed(machine: &Machine) -> Result<Vec<Transaction>> {
    let steps = open_transactions(machine.store(), machine.configuration().placement.partition.get())?;
    Ok(steps.into_iter().filter(|step| step.stage == Stage::Committed).map(|step| step.transaction).collect())
}

impl Selection {
    fn has(&self, (kind, description): &(PrimitiveKind, Description)) -> bool {
        description.application == self.application
            && self.primitive.as_ref().is_none_or(|(only, name)| only == kind && *name == description.name)
    }

    /// Wall time minus the log time of a partition of the backup. If that partition still runs, it knows better: its clocks might
    /// have been set since the backup.
    fn wall_offset_ms(&self, machine: &Machine, partition: u32) -> Result<i64> {
        let epoch = epoch(machine.store())?;
        let running = self.clocks.get(partition as usize).filter(|clock| epoch != 0 && clock.epoch == epoch);
        Ok(running.map(|clock| clock.wall_offset_ms).or(machine.applied().wall_offset_ms).unwrap_or(0))
    }

    /// The partitions that get something of what one partition of the backup has.
    fn targets(
        &self,
        (kind, Description { name, .. }): &(PrimitiveKind, Description),
        old: &SlotTable,
        partition: u32,
    ) -> Result<Vec<PartitionId>> {
        if !kind.is_keyed() {
            // No client can use a primitive on another partition than that of its name.
            let is_usable = old.partition_of(name.as_bytes()).get() == partition;
            let target = self.slots.partition_of(self.new_name.as_ref().unwrap_or(name).as_bytes());
            return Ok(Vec::from_iter(is_usable.then_some(target)));
        }
        let old = old.partitions();
        let new = self.slots.partitions();
        if !new.is_multiple_of(old) {
            let message = format!(
                "{kind} \"{name}\" is on {old} partitions in the backup, but the group has {new}: use a group with the same \
                 number, or a multiple"
            );
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        Ok((partition..new).step_by(old as usize).map(PartitionId).collect())
    }

    fn pass_on(
        &self,
        Origin { state, aged, wall_offset_ms }: &Origin<'_>,
        primitive: &(PrimitiveKind, Description),
        partition: PartitionId,
        sink: &mut dyn FnMut(Part) -> Result<()>,
    ) -> Result<()> {
        let is_wanted = |key: &[u8]| self.slots.partition_of(key) == partition;
        let clock = self.clocks.get(partition.get() as usize);
        let clock = clock.ok_or_else(|| Error::new(ErrorCode::Internal, "a partition has no clock"))?;
        let portion =
            Portion { is_wanted: &is_wanted, shift_ms: wall_offset_ms.saturating_sub(clock.wall_offset_ms) };
        let (mut begin, length) = state.measure(primitive, portion)?;
        begin.expired = state.count(primitive, portion)?.saturating_sub(aged.count(primitive, portion)?);
        let tokens = state.tokens(&primitive.1)?;
        let (kind, mut description) = primitive.clone();
        description.name = self.new_name.clone().unwrap_or(description.name);
        sink(Part::Share(Box::new(Share { partition, kind, description, begin, length, tokens })))?;
        let Some(part_bytes) = self.part_bytes else { return Ok(()) };
        let mut records = Vec::new();
        let mut bytes = 0;
        state.records(primitive, portion, &mut |record| {
            if !records.is_empty()
                && (records.len() == RECORDS_MAX || bytes + record.encoded_len() > part_bytes)
            {
                sink(Part::Records(std::mem::take(&mut records)))?;
                bytes = 0;
            }
            bytes += record.encoded_len();
            records.push(record);
            Ok(())
        })?;
        if records.is_empty() { Ok(()) } else { sink(Part::Records(records)) }
    }
}
