//! Loads a base and applies the entries after it, up to the cut.

use synod_proto::admin::v1::RestorePlan;
use synod_protocol::EntryKind;
use synod_replica::machine::Machine;
use synod_replica::{Features, History, wire};
use synod_storage::state::{MemoryStore, StateRead as _, StateStore as _};
use synod_types::{Error, ErrorCode, LogIndex, Result, Term};

use super::catalog::{Catalog, Timeline};
use super::{OnProgress, Progress};
use crate::bucket::{BLOCK_BYTES, Bucket, read_ahead};
use crate::format::frames::Frames;
use crate::format::messages::{Entries, Entry, Header};
use crate::format::names::{Folder, Piece};
use crate::format::state;
use crate::location::check_id;
use crate::store::{Object, REQUESTS_AT_ONCE, in_parallel};

/// The base and the segments that lead to an entry.
pub(crate) fn pieces(folder: &Folder, timeline: &Timeline, last: u64) -> Result<(Piece, Vec<Piece>)> {
    let base = timeline.base(folder, |base| base.last <= last)?;
    Ok((base, timeline.chain(folder, base.last, last).collect::<Result<_>>()?))
}

/// Ends with an error as soon as `progress` returns one. That also gets the current size of the state.
pub(crate) fn replay(
    bucket: &Bucket,
    plan: &RestorePlan,
    partition: u32,
    mut store: MemoryStore,
    progress: &mut dyn FnMut(Progress, u64) -> Result<()>,
) -> Result<Machine> {
    check_id(&plan.backup_id)?;
    let cut = plan.cuts.get(partition as usize).ok_or_else(|| {
        let message = format!("the backup has {} partitions: use the same number", plan.cuts.len());
        Error::new(ErrorCode::Invalid, message)
    })?;
    let Catalog { folder, timelines } =
        Catalog::read(bucket, Folder { id: plan.backup_id.clone(), partition })?;
    let timeline = timelines.iter().find(|timeline| timeline.id == cut.timeline).ok_or_else(|| {
        let message = format!("timeline {} of partition {partition} is missing in the backup", cut.timeline);
        Error::new(ErrorCode::NotFound, message)
    })?;
    let (base, segments) = pieces(&folder, timeline, cut.log_index)?;
    let total_bytes = base.bytes + segments.iter().map(|segment| segment.bytes).sum::<u64>();

    let mut frames = bucket.open(&folder.object(&base))?;
    let header: Header = frames.message()?.unwrap_or_default();
    while let Some(frame) = frames.next()? {
        state::load(&frames, &frame, &mut store)?;
        progress(Progress { done_bytes: frames.read_bytes(), total_bytes }, store.bytes())?;
    }
    if header.hash != store.hash().into() {
        return Err(frames.damaged("its state has another hash than that of the group"));
    }
    store.commit()?;
    let mut machine = Machine::load(Box::new(store), History::default(), Features::default())?;

    let (mut done_bytes, bucket) = (base.bytes, bucket.clone());
    let batches = batches(segments.iter().map(|segment| folder.object(segment)));
    for batch in read_ahead(batches.into_iter().map(move |batch| in_parallel(&batch, |it| bucket.open(it))))?
    {
        for mut frames in batch? {
            apply_segment(&mut machine, &mut frames, cut.log_index)?;
            done_bytes += frames.read_bytes();
            progress(Progress { done_bytes, total_bytes }, machine.store().bytes())?;
        }
    }
    let reached = machine.applied().log_index;
    if reached.get() != cut.log_index {
        let message = format!("partition {partition} ends at entry {reached} instead of {}", cut.log_index);
        return Err(Error::new(ErrorCode::Corrupt, message));
    }
    Ok(machine)
}

/// Groups of segments that are downloaded at once.
fn batches(segments: impl Iterator<Item = Object>) -> Vec<Vec<Object>> {
    let mut batches: Vec<Vec<Object>> = Vec::new();
    let has_space = |batch: &&mut Vec<Object>| {
        batch.len() < REQUESTS_AT_ONCE && batch.iter().map(|it| it.bytes).sum::<u64>() < BLOCK_BYTES
    };
    for segment in segments {
        match batches.last_mut().filter(has_space) {
            Some(batch) => batch.push(segment),
            None => batches.push(vec![segment]),
        }
    }
    batches
}

fn apply_segment(machine: &mut Machine, frames: &mut Frames, last: u64) -> Result<()> {
    frames.message::<Header>()?;
    while let Some(Entries { entries }) = frames.message()? {
        for Entry { log_index, term, data, members, hash, time_ms: _ } in entries {
            if log_index != machine.applied().log_index.get() + 1 || log_index > last {
                continue;
            }
            let kind = if members.is_some() { EntryKind::Membership } else { EntryKind::Normal };
            let entry = synod_protocol::Entry { term: Term(term), index: LogIndex(log_index), kind, data };
            match members {
                Some(it) => {
                    machine.apply_membership(&entry, wire::metadata_from_wire(&it).membership, &entry.data)?
                }
                None => drop(machine.apply(&entry)?),
            }
            if hash != machine.state_hash().into() {
                let why =
                    format!("the state after entry {log_index} has another hash than it had in the group");
                return Err(frames.damaged(&why));
            }
        }
    }
    Ok(())
}

/// Reports the progress of one partition after the other as that of the whole plan.
pub(crate) fn each_partition(
    plan: &RestorePlan,
    progress: OnProgress<'_>,
    mut work: impl FnMut(u32, OnProgress<'_>) -> Result<()>,
) -> Result<()> {
    let (mut before, total_bytes) = (0, plan.bytes);
    for (partition, _) in (0..).zip(&plan.cuts) {
        let mut own = 0;
        work(partition, &mut |Progress { done_bytes, .. }| {
            own = done_bytes;
            progress(Progress { done_bytes: total_bytes.min(before + own), total_bytes });
        })?;
        before += own;
    }
    Ok(())
}
