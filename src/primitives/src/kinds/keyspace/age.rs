//! Compaction by age. A timer notes the current revision several times during the maximum age, and compacts to the latest
//! note that is old enough. It runs only while there are revisions to forget.

use super::compact;
use super::record::Header;
use crate::engine::context::{Context, Outcome};
use crate::engine::timers::StoredTimer;
use crate::records::keys::{Record, Timer};

/// The subkey of the timer.
pub(super) const TIMER: &[u8] = b"a";

/// How many times during the maximum age the revision is noted. All replicas must use the same number.
const NOTES: usize = 10;

/// The noted revisions, the oldest first. At least one interval of the timer has passed between two of them.
#[derive(Clone, PartialEq, prost::Message)]
struct Notes {
    #[prost(int64, repeated, tag = "1")]
    revisions: Vec<i64>,
}

/// Sets the timer if it is needed and not set. Write the header afterward.
pub(super) fn start(context: &mut Context<'_>, header: &mut Header) -> Outcome<()> {
    let ages = header.max_age_ms > 0 && !header.is_frozen;
    if ages && header.aging.is_none() && header.revision > header.compacted.max(1) {
        let next = context.now().plus_ms(header.max_age_ms.div_ceil(NOTES as u64));
        header.aging = Some(context.set_timer(next, TIMER)?.into());
    }
    Ok(())
}

/// Cancels the timer and forgets the notes. Write the header afterward.
pub(super) fn stop(context: &mut Context<'_>, header: &mut Header) -> Outcome<()> {
    if let Some(timer) = header.aging.take() {
        context.cancel_timer(timer.timer(), TIMER)?;
    }
    Ok(context.delete(Record::Queue, b"")?)
}

pub(super) fn timer_fired(context: &mut Context<'_>, fired: Timer) -> Outcome<()> {
    let mut header = Header::read(&context.view())?;
    if header.aging.take().map(StoredTimer::timer) != Some(fired) {
        return Ok(());
    }
    let mut notes: Notes = context.view().read(Record::Queue, b"", "list of revisions")?.unwrap_or_default();
    notes.revisions.push(header.revision);
    let old = if notes.revisions.len() > NOTES { notes.revisions.remove(0) } else { 0 };
    context.write(Record::Queue, b"", &notes)?;
    // The rest of a long write can read any revision that its check has found.
    let old = if header.unfinished_changes > 0 { 0 } else { old };
    let is_due = old > header.compacted;
    header.compacted = header.compacted.max(old);
    start(context, &mut header)?;
    if is_due { compact::start(context, header) } else { header.write(context) }
}
