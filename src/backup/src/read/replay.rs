//! Loads a base and applies the entries after it, up to the cut.

use synod_proto::admin::v1::RestorePlan;
use synod_protocol::EntryKind;
use synod_replica::machine::Machine;
use synod_replica::{Features, History, wire};
use synod_storage::state::{KeyRange, MemoryStore, StateRead as _, StateStore as _, Table};
use synod_types::{Error, ErrorCode, LogIndex, Result, Term};

use super::catalog::{Catalog, Timeline, list, list_after};
use super::progress::{OnProgress, Progress};
use crate::format::frames::{Frames, damaged};
use crate::format::messages::{Entries, Entry, Header};
use crate::format::names::{Folder, Kind, Piece};
use crate::format::state;
use crate::location::check_id;
use crate::store::bucket::{BLOCK_BYTES, Bucket, is_damage, read_ahead};
use crate::store::{Object, REQUESTS_AT_ONCE, in_parallel};
use crate::time::format_time;

/// Gets the progress, and the current size of the state. An error ends the replay.
type Report<'a> = &'a mut dyn FnMut(Progress, u64) -> Result<()>;

/// The segments that lead from a base to an entry.
fn segments(
    bucket: &Bucket,
    folder: &Folder,
    timeline: &Timeline,
    base: &Piece,
    last: u64,
) -> Result<Vec<Piece>> {
    let id = timeline.id;
    let chain = |mut listed: Vec<Piece>| {
        listed.retain(|segment| segment.timeline == id);
        Timeline { segments: listed, ..timeline.clone() }
            .chain(folder, base.last, last)
            .collect::<Result<_>>()
    };
    match chain(list_after(bucket, folder, (id, base.last), move |it| (it.timeline, it.after) >= (id, last))?)
    {
        // The segment of the next leader can begin before the base, and some stores list in no order.
        Err(error) if error.code() == ErrorCode::NotFound => chain(list(bucket, folder, Kind::Segment)?),
        found => found,
    }
}

/// Loads a base and its packs, and returns the progress after them. `later_bytes` follow them.
fn load(
    bucket: &Bucket,
    (folder, base): (&Folder, &Object),
    later_bytes: u64,
    store: &mut MemoryStore,
    report: Report<'_>,
) -> Result<Progress> {
    let mut own = bucket.open(base)?;
    let header: Header = bucket.noting(base, own.message())?.unwrap_or_default();
    let packs: Vec<_> = header.packs.iter().map(|pack| folder.pack(pack)).collect();
    let total_bytes = base.bytes + later_bytes + packs.iter().map(|pack| pack.bytes).sum::<u64>();
    let (mut done_bytes, shared) = (0, bucket.clone());
    let packs = read_ahead(packs.into_iter().map(move |pack| Ok((shared.open(&pack)?, pack))))?;
    for opened in packs.chain([Ok((own, base.clone()))]) {
        let (mut frames, object) = bucket.noting(base, opened)?;
        while let Some(frame) = bucket.noting(base, bucket.noting(&object, frames.next()))? {
            state::load(&frames, &frame, store)?;
            report(Progress { done_bytes: done_bytes + frames.read_bytes(), total_bytes }, store.bytes())?;
        }
        done_bytes += object.bytes;
    }
    if header.hash != store.hash().into() {
        let error = damaged(&base.name, "damaged: its state has another hash than that of the group");
        return bucket.noting(base, Err(error));
    }
    Ok(Progress { done_bytes, total_bytes })
}

fn clear(store: &mut MemoryStore) -> Result<()> {
    for table in Table::ALL {
        for key in store.keys(table, KeyRange::all()).collect::<Vec<_>>() {
            store.delete(table, &key)?;
        }
    }
    Ok(store.commit()?)
}

/// Loads the newest intact base before an entry. Returns the segments that lead from it to the entry.
fn load_intact(
    bucket: &Bucket,
    (folder, timeline): (&Folder, &Timeline),
    last: u64,
    store: &mut MemoryStore,
    report: Report<'_>,
) -> Result<(Piece, Vec<Piece>, Progress)> {
    let (mut base, mut cause) = (timeline.base(folder, |base| base.last <= last)?, None);
    loop {
        let segments = match segments(bucket, folder, timeline, &base, last) {
            Err(error) if is_damage(&error) => return Err(cause.unwrap_or(error)),
            listed => listed?,
        };
        let (object, later_bytes) = (folder.object(&base), segments.iter().map(|it| it.bytes).sum());
        let error = match load(bucket, (folder, &object), later_bytes, store, report) {
            Err(error) if is_damage(&error) && bucket.unusable().contains(&object.name) => error,
            loaded => return Ok((base, segments, loaded?)),
        };
        let Ok(older) = timeline.base(folder, |older| *older < base) else {
            return Err(cause.unwrap_or(error));
        };
        tracing::warn!(%error, "cannot use a base of the backup, trying the one before it");
        (base, cause) = (older, cause.or(Some(error)));
        clear(store)?;
    }
}

/// Ends with an error as soon as `report` returns one.
pub(crate) fn replay(
    bucket: &Bucket,
    plan: &RestorePlan,
    partition: u32,
    mut store: MemoryStore,
    report: Report<'_>,
) -> Result<Machine> {
    check_id(&plan.backup_id)?;
    let cut = plan.cuts.get(partition as usize).ok_or_else(|| {
        let message = format!("the backup has {} partitions: use the same number", plan.cuts.len());
        Error::new(ErrorCode::Invalid, message)
    })?;
    let Catalog { folder, timelines } =
        Catalog::without_segments(bucket, Folder { id: plan.backup_id.clone(), partition })?;
    let timeline = timelines.iter().find(|timeline| timeline.id == cut.timeline).ok_or_else(|| {
        let message = format!("timeline {} of partition {partition} is missing in the backup", cut.timeline);
        Error::new(ErrorCode::NotFound, message)
    })?;
    let (base, segments, mut progress) =
        load_intact(bucket, (&folder, timeline), cut.log_index, &mut store, report)?;
    store.commit()?;
    let mut machine = Machine::load(Box::new(store), History::default(), Features::default())?;

    let (batches, shared) = (batches(segments.iter().map(|segment| folder.object(segment))), bucket.clone());
    // An error stays with its segment, so that all before it are applied.
    let open = move |batch: Vec<Object>| in_parallel(&batch, |it| Ok(shared.open(it)));
    let (mut segments, mut reached_ms) = (segments.iter(), base.time_ms);
    for batch in read_ahead(batches.into_iter().map(open))? {
        for (frames, segment) in batch?.into_iter().zip(&mut segments) {
            let object = folder.object(segment);
            let applied =
                frames.and_then(|it| apply_segment(&mut machine, (bucket, &object), it, cut.log_index));
            applied.map_err(|error| with_advice(error, reached_ms))?;
            (progress.done_bytes, reached_ms) = (progress.done_bytes + segment.bytes, segment.time_ms);
            report(progress, machine.store().bytes())?;
        }
    }
    let reached = machine.applied().log_index;
    if reached.get() != cut.log_index {
        let message = format!("partition {partition} ends at entry {reached} instead of {}", cut.log_index);
        return Err(Error::new(ErrorCode::Corrupt, message));
    }
    Ok(machine)
}

fn with_advice(error: Error, reached_ms: u64) -> Error {
    if !is_damage(&error) {
        return error;
    }
    let message = format!("{}; the times up to {} do not need it", error.message(), format_time(reached_ms));
    Error::new(error.code(), message)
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

fn apply_segment(
    machine: &mut Machine,
    (bucket, segment): (&Bucket, &Object),
    mut frames: Frames,
    last: u64,
) -> Result<()> {
    bucket.noting(segment, frames.message::<Header>())?;
    while let Some(Entries { entries }) = bucket.noting(segment, frames.message())? {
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
                return bucket.noting(segment, Err(frames.damaged(&why)));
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
