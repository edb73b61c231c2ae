//! `list clear`: removes all values, with one event for all of them.

use synod_proto::list::v1::event::{Cleared, Event as EventKind};
use synod_proto::list::v1::{ClearRequest, ClearResponse};

use super::Values;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for ClearRequest {
    type Response = ClearResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ClearResponse> {
        Ok(ClearResponse { removed: clear(context, false)? })
    }
}

/// Removes all values and returns their number. With `keeps_gaps`, a value that a move has taken can still return.
pub(super) fn clear(context: &mut Context<'_>, keeps_gaps: bool) -> Outcome<u64> {
    let mut list = Values::read(&context.view())?;
    let removed = list.values.len();
    if keeps_gaps && !list.gaps.is_empty() {
        list.note_removed(0..removed);
        std::mem::take(&mut list.values).discard(context)?;
        list.write(context)?;
    } else if removed > 0 || !list.gaps.is_empty() {
        list.discard(context)?;
    }
    if removed > 0 {
        super::emit(context, EventKind::Cleared(Cleared {}));
    }
    Ok(removed)
}
