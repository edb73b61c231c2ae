//! `list trim`: removes all values outside of a range, with one event for all of them.

use synod_proto::list::v1::event::{Event as EventKind, Trimmed};
use synod_proto::list::v1::{TrimRequest, TrimResponse};

use super::Values;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

/// The subkey of the timer that continues to free the memory of removed values.
pub(super) const CONTINUE: &[u8] = b"c";

impl Apply for TrimRequest {
    type Response = TrimResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<TrimResponse> {
        let mut list = Values::read(&context.view())?;
        let len = list.values.len();
        let (start, end) = (self.start, self.end.unwrap_or(len).min(len));
        let removed = len - end.saturating_sub(start);
        if removed == len {
            // Only an empty range is sure to exclude a value that a move has taken.
            super::clear::clear(context, self.end.is_none_or(|end| end > start))?;
        } else if removed > 0 {
            list.values.trim(context, start..end)?;
            list.note_removed(end..len);
            list.note_removed(0..start);
            list.write(context)?;
            sweep(context)?;
            super::emit(context, EventKind::Trimmed(Trimmed { start, end }));
        }
        Ok(TrimResponse { removed })
    }
}

/// Frees the memory of some removed values, and sets a timer for the rest.
pub(super) fn sweep(context: &mut Context<'_>) -> Outcome<()> {
    if Values::read(&context.view())?.values.sweep(context)? {
        context.set_timer(context.now(), CONTINUE)?;
    }
    Ok(())
}
