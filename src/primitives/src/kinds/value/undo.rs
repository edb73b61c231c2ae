//! How a value returns in an [undo](crate::features::undo).

use super::Value;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::state_machine::StateMachine as _;
use crate::features::undo::merge::{Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Times, Translation};

impl Keys for Value {
    fn index(&self) -> Index {
        Index::Single
    }

    fn version(&self, view: &View<'_>, _: &[u8]) -> Outcome<Option<u64>> {
        Ok(super::read(view)?.map(|item| item.version.get()))
    }

    fn remove(&self, context: &mut Context<'_>, _: &[u8]) -> Outcome<()> {
        self.delete(context)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let Some((value, ttl_ms)) = super::read(&context.view().within(step.staged.own))?
            .and_then(|item| Some((item.value, ttl_ms(context, item.deadline)?)))
        else {
            return Ok(Taken::Expired);
        };
        let found = super::read(&context.view())?;
        super::write(context, value, ttl_ms, found).map(|_| Taken::Restored)
    }
}

impl Times for Value {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.item()
    }
}
