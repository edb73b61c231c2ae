//! How a counter returns in an [undo](crate::features::undo).

use super::Counter;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::state_machine::StateMachine as _;
use crate::features::expiry;
use crate::features::undo::Staged;
use crate::features::undo::merge::{Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Times, Translation};
use crate::records::deadlines;

impl Keys for Counter {
    fn index(&self) -> Index {
        Index::Single
    }

    /// A counter that is 0 can have a TTL.
    fn begin(&self, context: &mut Context<'_>, _: Staged, replace: bool) -> Outcome<u64> {
        if replace && super::read(&context.view())? == 0 {
            expiry::disarm(context)?;
        }
        Ok(0)
    }

    /// A counter has no version, and no data while it is 0.
    fn version(&self, view: &View<'_>, _: &[u8]) -> Outcome<Option<u64>> {
        Ok((super::read(view)? != 0).then_some(0))
    }

    fn remove(&self, context: &mut Context<'_>, _: &[u8]) -> Outcome<()> {
        self.delete(context)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let copy = context.view().within(step.staged.own);
        let value = super::read(&copy)?;
        let deadline = deadlines::alarm(&copy)?.map(|timer| timer.deadline);
        if value == 0 {
            return Ok(Taken::Skipped);
        }
        let Some(ttl_ms) = ttl_ms(context, deadline) else { return Ok(Taken::Expired) };
        let previous = super::read(&context.view())?;
        super::write(context, previous, value)?;
        expiry::disarm(context)?;
        ttl_ms.map_or(Ok(()), |ttl_ms| expiry::arm(context, ttl_ms)).map(|()| Taken::Restored)
    }
}

impl Times for Counter {
    /// Only the alarm has a time.
    fn translate(&self, _: &mut Translation) -> Outcome<()> {
        Ok(())
    }
}
