//! The place of a value that a [move to another partition](crate::features::transfers) has taken, until the move is decided.
//!
//! The place is a gap between two values. It follows them while the list changes, counts toward the maximum length, keeps the TTL of
//! the list, and goes with a clear.

use std::ops::Range;

use bytes::Bytes;
use synod_proto::list::v1::event::{Event as EventKind, Inserted, Removed};

use super::Values;
use crate::engine::context::{Context, Failure, Outcome};
use crate::records::tree::Place;

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Gap {
    /// The index of the command that took the value.
    #[prost(uint64, tag = "1")]
    id: u64,
    /// The number of values before the gap.
    #[prost(uint64, tag = "2")]
    position: u64,
}

impl Values {
    /// Moves the gaps for new values. These follow a gap at their position, unless they are added at the front.
    pub(super) fn note_inserted(&mut self, position: u64, count: u64, at_front: bool) {
        for gap in self.gaps.iter_mut().filter(|gap| at_front || gap.position > position) {
            gap.position += count;
        }
    }

    /// Moves the gaps for values that were removed.
    pub(super) fn note_removed(&mut self, removed: Range<u64>) {
        for gap in &mut self.gaps {
            gap.position -= gap.position.min(removed.end).saturating_sub(removed.start);
        }
    }
}

/// Replaces the first or last value by a gap, and returns its ID.
pub(crate) fn hold(context: &mut Context<'_>, from_back: bool) -> Outcome<u64> {
    let (mut list, id) = (Values::read(&context.view())?, context.environment.index.get());
    let position = if from_back { list.values.len().saturating_sub(1) } else { 0 };
    let taken = list.values.remove(context, Place::Position(position))?;
    let values = vec![taken.ok_or_else(|| Failure::unreadable("moved value"))?.value];
    let earlier = list.gaps.partition_point(|gap| gap.position <= position);
    list.note_removed(position..position + 1);
    list.gaps.insert(earlier, Gap { id, position });
    list.write(context)?;
    super::emit(context, EventKind::Removed(Removed { position, values }));
    Ok(id)
}

/// Closes a gap, with the value if that returns. Does nothing if the list was cleared.
pub(crate) fn release(context: &mut Context<'_>, id: u64, returning: Option<Bytes>) -> Outcome<()> {
    let mut list = Values::read(&context.view())?;
    let Some(earlier) = list.gaps.iter().position(|gap| gap.id == id) else { return Ok(()) };
    let Gap { position, .. } = list.gaps.remove(earlier);
    let Some(value) = returning else { return list.store(context) };
    list.gaps.iter_mut().skip(earlier).for_each(|gap| gap.position += 1);
    list.values.insert(context, Place::Position(position), super::element(value.clone()))?;
    list.write(context)?;
    super::emit(context, EventKind::Inserted(Inserted { position, values: vec![value] }));
    Ok(())
}
