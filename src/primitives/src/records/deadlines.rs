//! Deadlines of many records of one primitive, in their order.
//!
//! They are part of the [contents](crate::records::contents) of the primitive, so clearing it removes them. Only for the first one
//! there is a timer: the *alarm*.
//!
//! Records: `Deadline`, the deadlines in their order; `Alarm`, the timer.

use synod_types::LogTime;

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::timers::StoredTimer;
use crate::records::keys::{self, Record, Timer};

const FORMAT: u8 = 1;

/// Sets a deadline for a subkey, and returns the timer by which it can be cancelled.
pub(crate) fn set(context: &mut Context<'_>, deadline: LogTime, subkey: &[u8]) -> Outcome<Timer> {
    let timer = Timer { deadline, index: context.environment.index };
    context.put(Record::Deadline, &key(timer, subkey), &[FORMAT])?;
    if alarm(&context.view())?.is_none_or(|alarm| deadline < alarm.deadline) {
        arm(context, deadline)?;
    }
    Ok(timer)
}

/// Cancels a deadline. Does nothing if it has passed.
pub(crate) fn cancel(context: &mut Context<'_>, timer: Timer, subkey: &[u8]) -> Outcome<()> {
    context.delete(Record::Deadline, &key(timer, subkey))?;
    // Otherwise, the alarm finds that it is too early, and is set again.
    if first(&context.view())?.is_none() {
        disarm(context)?;
    }
    Ok(())
}

/// The next deadline that has passed, and its subkey, when a timer of the primitive has fired. Removes the deadline, and
/// sets the alarm for the next one.
pub(crate) fn take_due(context: &mut Context<'_>, fired: Timer) -> Outcome<Option<(Timer, Vec<u8>)>> {
    if alarm(&context.view())? != Some(fired) {
        return Ok(None);
    }
    context.delete(Record::Alarm, b"")?;
    let due = first(&context.view())?.filter(|(timer, _)| timer.deadline <= context.now());
    if let Some((timer, subkey)) = &due {
        context.delete(Record::Deadline, &key(*timer, subkey))?;
    }
    if let Some((next, _)) = first(&context.view())? {
        arm(context, next.deadline.max(context.now()))?;
    }
    Ok(due)
}

/// Cancels the alarm.
pub(crate) fn disarm(context: &mut Context<'_>) -> Outcome<()> {
    if let Some(alarm) = alarm(&context.view())? {
        context.cancel_timer(alarm, b"")?;
        context.delete(Record::Alarm, b"")?;
    }
    Ok(())
}

/// Sets or replaces the alarm.
pub(crate) fn arm(context: &mut Context<'_>, deadline: LogTime) -> Outcome<()> {
    disarm(context)?;
    let timer = context.set_timer(deadline, b"")?;
    Ok(context.write(Record::Alarm, b"", &StoredTimer::from(timer))?)
}

/// The timer of the alarm, if it is set.
pub(crate) fn alarm(view: &View<'_>) -> Outcome<Option<Timer>> {
    Ok(view.read::<StoredTimer>(Record::Alarm, b"", "alarm")?.map(StoredTimer::timer))
}

fn first(view: &View<'_>) -> Outcome<Option<(Timer, Vec<u8>)>> {
    let Some((found, _)) = view.scan(Record::Deadline).next().transpose()? else { return Ok(None) };
    let (timer, subkey) = Timer::split(&found).ok_or_else(|| Failure::unreadable("deadline"))?;
    Ok(Some((timer, subkey.to_vec())))
}

fn key(timer: Timer, subkey: &[u8]) -> keys::InlineKey {
    keys::join([&timer.deadline.get().to_be_bytes(), &timer.index.get().to_be_bytes(), subkey])
}
