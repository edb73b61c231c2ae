//! `list clear`: removes all values, with one event for all of them.

use synod_proto::list::v1::event::{Cleared, Event as EventKind};
use synod_proto::list::v1::{ClearRequest, ClearResponse};

use super::Values;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for ClearRequest {
    type Response = ClearResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ClearResponse> {
        Ok(ClearResponse { removed: clear(context)? })
    }
}

/// Removes all values and returns their number.
pub(super) fn clear(context: &mut Context<'_>) -> Outcome<u64> {
    let list = Values::read(&context.view())?;
    let removed = list.values.len();
    if removed > 0 {
        list.discard(context)?;
        super::emit(context, EventKind::Cleared(Cleared {}));
    }
    Ok(removed)
}
