//! Forgets old revisions. The command takes effect at once, and removes the first old versions. Timers remove the others.

use synod_proto::keyspace::v1::{CompactRequest, CompactResponse, Options};
use synod_storage::state::Table;
use synod_types::{ErrorCode, LogTime, PastFeature};

use super::history::{DELETION_BYTES, revision_of, versions_before};
use super::record::{COMPACTION, Header, compacted, future};
use super::users::Access;
use super::{age, change_log, long_write};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::timers::StoredTimer;
use crate::records::keys::Timer;

/// How many changes one step forgets: as many as there are new revisions since the last step, within these bounds. So a
/// compaction keeps up with clients, and takes little time from them. All replicas must use the same numbers.
const AT_ONCE_MIN: usize = 25;
const AT_ONCE_MAX: usize = 200;

/// Time between steps, which leaves most of the CPU to clients.
const PAUSE_MS: u64 = 5;

/// Maximum number of versions of a key that remain.
const HISTORY_MAX: u32 = 64;

/// The range of the maximum age: 1 second to 10 years.
const AGES_MS: std::ops::RangeInclusive<u64> = 1_000..=315_360_000_000;

/// Sets how many versions of each key remain. A smaller number applies to a key when its next change is compacted.
/// A new maximum age counts from now for all existing revisions.
pub(super) fn configure(context: &mut Context<'_>, Options { history, max_age_ms }: Options) -> Outcome<()> {
    if history > HISTORY_MAX {
        let message = format!("history is {history}: use at most {HISTORY_MAX}");
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    if max_age_ms != 0 && !AGES_MS.contains(&max_age_ms) {
        let message = format!("the maximum age is {max_age_ms} ms: use 1 second to 10 years");
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let mut header = Header { history, ..Header::read(&context.view())? };
    if header.max_age_ms != max_age_ms {
        header.max_age_ms = max_age_ms;
        age::stop(context, &mut header)?;
        age::start(context, &mut header)?;
    }
    header.write(context)
}

impl Apply for CompactRequest {
    type Response = CompactResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<CompactResponse> {
        let mut header = Header::writable(&context.view())?;
        Access::of(&context.view(), &header, self.identity.as_ref())?.root()?;
        long_write::check_idle(&header)?;
        if self.revision > header.revision {
            return Err(future(self.revision, header.revision));
        }
        let is_repeated = self.revision > 0 && self.revision == header.compacted;
        let frees_more = is_repeated && header.trimmed_changes == 0 && is_nearly_full(context);
        if self.revision <= header.compacted && !frees_more {
            return Err(compacted(self.revision, header.compacted));
        }
        // Nothing was written yet: there is no history.
        if header.contents == 0 {
            return Ok(CompactResponse { revision: header.revision });
        }
        header.compacted = self.revision;
        start(context, header)?;
        Ok(CompactResponse { revision: header.revision })
    }
}

/// Runs the first step after the compacted revision has changed.
pub(super) fn start(context: &mut Context<'_>, header: Header) -> Outcome<()> {
    step(context, Header { trimmed_changes: 0, ..header })
}

/// Runs the next step when its timer has fired.
pub(super) fn continue_compaction(context: &mut Context<'_>, fired: Timer) -> Outcome<()> {
    let header = Header::read(&context.view())?;
    if header.compaction.map(StoredTimer::timer) == Some(fired) { step(context, header) } else { Ok(()) }
}

/// Forgets the oldest changes before the compacted revision, with the versions that they have replaced.
///
/// Watches can start at the compacted revision, so its changes keep their previous versions, unless the partition or its volume is nearly
/// full. After a deletion, these can be all that remains, and a full partition accepts no put that would create a later revision.
fn step(context: &mut Context<'_>, mut header: Header) -> Outcome<()> {
    let written = if header.compaction.is_some() { header.revision - header.last_step } else { 0 };
    let count = usize::try_from(written).unwrap_or(0).clamp(AT_ONCE_MIN, AT_ONCE_MAX);
    let is_urgent = is_nearly_full(context);
    let mut contents = context.within(header.contents);
    let mut changes = change_log::take_before(&mut contents, header.compacted, count)?;
    if (is_urgent || header.trimmed_changes > 0) && changes.len() < count {
        let view = contents.view();
        header.trimmed_changes =
            change_log::read(&view, header.compacted, header.trimmed_changes, count, &mut changes)?;
    }
    for (revision, key) in &changes {
        forget(&mut contents, key, *revision, header.history.saturating_sub(1) as usize)?;
    }
    header.cancel_compaction(context)?;
    (header.compaction, header.last_step) = (None, 0);
    if changes.len() >= count {
        // With pauses, clients can write faster than a compaction removes.
        let next = context.now().plus_ms(if is_urgent { 0 } else { PAUSE_MS });
        header.compaction = Some(context.set_timer(next, COMPACTION)?.into());
        header.last_step = header.revision;
    }
    header.write(context)
}

/// A step for contents that no client uses yet. Returns the time of the next one, if changes remain.
pub(super) fn hidden_step(
    contents: &mut Context<'_>,
    compacted: i64,
    history: u32,
) -> Outcome<Option<LogTime>> {
    let changes = change_log::take_before(contents, compacted, AT_ONCE_MAX)?;
    for (revision, key) in &changes {
        forget(contents, key, *revision, history.saturating_sub(1) as usize)?;
    }
    Ok((changes.len() >= AT_ONCE_MAX).then(|| contents.now().plus_ms(PAUSE_MS)))
}

fn is_nearly_full(context: &Context<'_>) -> bool {
    let environment = &context.environment;
    (environment.meter.is_volume_full() && !environment.replays_before(PastFeature::CompactionOnFullVolume))
        || context.view().store.bytes() > context.limits().state_bytes / 3 * 2
}

/// Removes the versions of a key before a revision, except for the newest ones. If the revision has deleted the key, nothing
/// remains. These versions have no changes any more, so there are at most `HISTORY_MAX`.
fn forget(contents: &mut Context<'_>, key: &[u8], revision: i64, kept: usize) -> Outcome<()> {
    let view = contents.view();
    let range = versions_before(&view, key, revision + 1);
    let kept = match view.store.last_archived(range.clone()).filter(|(last, _)| revision_of(last) == revision)
    {
        Some((_, DELETION_BYTES)) => 0,
        Some(_) => kept + 1,
        None => kept,
    };
    let versions: Vec<_> = view.store.keys(Table::Archive, range).collect();
    for forgotten in versions.iter().rev().skip(kept) {
        contents.delete_archived(forgotten)?;
    }
    Ok(())
}
