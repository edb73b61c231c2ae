//! How the messages of a queue return in an [undo](crate::features::undo): at the end, each with its ID, record and state.
//!
//! A message is missing if the queue does not know its ID. One that was running gets a new receipt, which no client has.

use synod_proto::primitive::v1::options::OfType;
use synod_proto::queue::v1::event::{DeadLettered, Event as EventKind, Pushed};
use synod_types::LogTime;

use super::delays::Delay;
use super::lookup::Found;
use super::record::{Header, ID, POSTPONED, RETRYING, Stored};
use super::transition::Transition;
use super::{Queue, ids};
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::features::undo::Staged;
use crate::features::undo::merge::{Index, Keys, Step, Taken, ttl_ms};
use crate::features::undo::times::{Shift, Times, Translate, Translation};
use crate::records::keys::Record;

/// The message of a step, with the ID that it had. One that an earlier feature level has stored without an ID gets one from its
/// record, so that a repeated undo knows it.
fn copy(view: &View<'_>, step: &Step<'_>) -> Outcome<Stored> {
    let found = Found::read(&view.within(step.staged.contents), step.record, step.key)?;
    let found = found.ok_or_else(|| Failure::unreadable("message"))?;
    let contents = Header::read(&view.within(step.staged.own))?.contents;
    let id = [found.id(contents), found.message.id.clone()].into_iter().find(|id| !id.is_empty());
    let id = id.unwrap_or_else(|| ids::of_record(contents, step.record, step.key));
    Ok(Stored { id, ..found.message })
}

impl Keys for Queue {
    /// The duplicate windows come last, or they would make their own messages look known.
    fn index(&self) -> Index {
        Index::Contents(&[Record::Holder, Record::Item, RETRYING, POSTPONED, Record::Dead, ID])
    }

    /// A maximum age discards dead letters. A maximum of deliveries can end the messages that have failed before.
    fn is_harmed_by(&self, view: &View<'_>, options: &OfType) -> Outcome<bool> {
        let OfType::Queue(options) = options else { return Ok(false) };
        let header = Header::read(view)?;
        let has_failures = header.outcomes.is_some_and(|it| it.failed > 0 || it.timed_out > 0);
        Ok((options.dead_max_age_ms() > 0 && header.dead > 0)
            || (options.max_deliveries > 0 && has_failures && header.messages() > header.dead))
    }

    /// A pause returns unless the queue keeps other messages. An undo never ends one.
    fn begin(&self, context: &mut Context<'_>, staged: Staged, replace: bool) -> Outcome<u64> {
        let was_paused = Header::read(&context.view().within(staged.own))?.is_paused();
        let options =
            if let Some(OfType::Queue(options)) = context.options()? { options } else { Default::default() };
        let mut transition = Transition::start(context)?;
        if replace {
            transition.clear()?;
            transition.adopt_options(&options);
        }
        if was_paused && transition.header.messages() == 0 {
            transition.set_paused(true);
        }
        transition.finish()?;
        Ok(0)
    }

    /// The commit has removed all messages that are to be replaced.
    fn version(&self, _: &View<'_>, _: &[u8]) -> Outcome<Option<u64>> {
        Ok(None)
    }

    fn rival(&self, view: &View<'_>, step: &Step<'_>) -> Outcome<Option<u64>> {
        if step.record == ID {
            return Ok(None);
        }
        let id = copy(view, step)?.id;
        let contents = view.within(Header::read(view)?.contents);
        let is_known = ids::is_taken(&contents, &id)? || Found::by_id(&contents, &id)?.is_some();
        Ok(is_known.then_some(u64::MAX))
    }

    fn remove(&self, _: &mut Context<'_>, _: &[u8]) -> Outcome<()> {
        Ok(())
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        if step.record == ID {
            let mut transition = Transition::start(context)?;
            transition.adopt_window(step.staged.contents, step.key)?;
            return transition.finish().map(|_| Taken::Skipped);
        }
        let copy = copy(&context.view(), step)?;
        let now = context.now();
        let can_expire = step.record != Record::Dead && copy.visibility_ms == 0;
        if can_expire && ttl_ms(context, copy.deadline_ms.map(LogTime)).is_none() {
            return Ok(Taken::Expired);
        }
        if step.exceeds_length(context, |view| Ok(Header::read(view)?.messages()), 1)? {
            return Ok(Taken::NoRoom);
        }
        let value = copy.value(&context.view().within(step.staged.contents))?;
        copy.remove_payload(&mut context.within(step.staged.contents))?;
        let due =
            copy.timer.filter(|_| step.record != Record::Item).map_or(now, |it| it.timer().deadline.max(now));
        let mut transition = Transition::start(context)?;
        let order = transition.header.next_order(false);
        let Stored { value, payload, long_order, offset, .. } =
            Stored::new(&mut transition.contents(), value, order)?;
        let mut message =
            Stored { value, payload, long_order, offset, taker: 0, timer: None, blame: None, ..copy };
        transition.bind_id(&message, 0)?;
        transition.report(1, EventKind::Pushed(Pushed { count: 1 }));
        let number = transition.next_receipt();
        let visibility_ms = message.visibility_ms;
        if step.record == Record::Dead {
            transition.report(1, EventKind::DeadLettered(DeadLettered { count: 1 }));
            transition.store_dead(message, number)?;
        } else if visibility_ms > 0 {
            transition.locate(&mut message, Record::Holder, number)?;
            transition.hide(message, number, due, visibility_ms)?;
            transition.excuse_running();
        } else {
            transition.add(
                message,
                Delay { length_ms: due.get() - now.get(), has_failed: step.record == RETRYING },
            )?;
        }
        transition.finish().map(|_| Taken::Restored)
    }
}

impl Times for Queue {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.header::<Header>()?;
        for record in [Record::Holder, Record::Item, RETRYING, POSTPONED, Record::Dead] {
            copy.content::<Stored>(record)?;
        }
        copy.content::<ids::Entry>(ID)
    }
}

impl Translate for Header {
    fn translate(&mut self, shift: Shift) {
        self.controls.translate(shift);
    }
}

impl Translate for Stored {
    fn translate(&mut self, shift: Shift) {
        self.timer.translate(shift);
        self.deadline_ms.translate(shift);
    }
}
