//! How a stream returns in an [undo](crate::features::undo): as a whole, with its consumers.
//!
//! To its clients, a stream that is replaced is purged and filled again. So its own consumers stay, unless the copy has their names.

use std::collections::BTreeSet;

use synod_proto::stream::v1::Retention;
use synod_proto::stream::v1::event::{Appended, Event as EventKind, Purged};
use synod_types::ErrorCode;

use super::record::{Consumer, Header};
use super::transition::options;
use super::{CHANGES, EXPIRY, Stream, limits, subject, timer_of};
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::recovery;
use crate::features::undo::Staged;
use crate::features::undo::swap::Whole;
use crate::records::keys::Record;

fn consumers(contents: &View<'_>) -> Outcome<Vec<Consumer>> {
    contents.scan(Record::Consumer).map(|pair| decode(pair?.1, "consumer")).collect()
}

/// The consumers of a stream that its copy lacks, without their deliveries. Rejects with `Conflict` if it does not allow them.
fn staying_consumers(view: &View<'_>, staged: Staged) -> Outcome<Vec<Consumer>> {
    let header = Header::read(view)?;
    if header.consumers == 0 {
        return Ok(Vec::new());
    }
    let contents = view.within(header.contents);
    let returning = consumers(&view.within(staged.contents))?;
    let rules = options(&view.within(staged.own))?;
    let was_work_queue = options(view)?.retention() == Retention::WorkQueue;
    let overlaps = |one: &Consumer, other: &Consumer| {
        subject::have_overlap(view.environment.meter, &one.options.filters, &other.options.filters)
    };
    let is_allowed = |consumer: &Consumer| {
        rules.retention() != Retention::WorkQueue
            || (was_work_queue && !returning.iter().any(|other| overlaps(consumer, other)))
    };
    let mut staying = consumers(&contents)?;
    staying.retain(|consumer| returning.iter().all(|other| other.name != consumer.name));
    let room = limits::max_consumers(&rules).saturating_sub(returning.len() as u64);
    let refused = (0..).zip(&staying).find(|(earlier, consumer)| *earlier >= room || !is_allowed(consumer));
    if let Some((_, Consumer { name, .. })) = refused {
        let message = format!(
            "the options and consumers of the backup do not allow consumer \"{name}\": delete it, or use --as with another name"
        );
        return Err(Failure::rejected(ErrorCode::Conflict, message));
    }
    // A message that was not acknowledged is delivered again if the copy has it.
    let delivered = contents.scan(Record::Delivered).next().transpose()?;
    let first_pending =
        delivered.and_then(|(subkey, _)| subkey.first_chunk().copied()).map_or(1, u64::from_be_bytes);
    // A consumer of another group can have the same number.
    let taken = BTreeSet::from_iter(returning.iter().map(|consumer| consumer.number));
    let numbers = (1..=view.environment.index.get()).rev().filter(|number| !taken.contains(number));
    Ok(Vec::from_iter(staying.into_iter().zip(numbers).map(|(found, number)| {
        let Consumer { name, options, next_sequence, only_last_until, pending, .. } = found;
        let next_sequence = if pending > 0 { next_sequence.min(first_pending) } else { next_sequence };
        Consumer { name, number, options, next_sequence, only_last_until, ..Consumer::default() }
    })))
}

impl Whole for Stream {
    fn has_data(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(Header::read(view)?.is_used())
    }

    fn last_number(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.last_sequence.max(recovery::floor(view)?))
    }

    fn second_contents(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.log)
    }

    /// A stream discards its oldest messages, and some of those can wait for a consumer. So it takes all or none.
    fn without_room(&self, view: &View<'_>, staged: Staged) -> Outcome<u64> {
        let own = options(view)?;
        let copy = view.within(staged.own);
        let earlier = options(&copy)?;
        let Header { messages, bytes, subjects, .. } = Header::read(&copy)?;
        let exceeds =
            |size: u64, max: u64, earlier_max: u64| max != 0 && max < size.min(limits::or(earlier_max, size));
        let of_subject = messages.saturating_sub(subjects.saturating_sub(1));
        let is_too_large = exceeds(messages, own.max_messages, earlier.max_messages)
            || exceeds(bytes, own.max_bytes, earlier.max_bytes)
            || exceeds(of_subject, own.max_messages_per_subject, earlier.max_messages_per_subject);
        Ok(if is_too_large { messages } else { 0 })
    }

    /// The event of a deletion would end the followers.
    fn make_way(&self, context: &mut Context<'_>, staged: Staged) -> Outcome<()> {
        let header = Header::read(&context.view())?;
        let staying = staying_consumers(&context.view(), staged)?;
        super::discard(context)?;
        if header.messages > 0 {
            let before_sequence = header.last_sequence + 1;
            let purged = Purged { count: header.messages, before_sequence, ..Purged::default() };
            super::emit(context, CHANGES, EventKind::Purged(purged));
        }
        if staying.is_empty() {
            return Ok(());
        }
        let copy = Header::read(&context.view().within(staged.own))?;
        let consumers = copy.consumers + staying.len() as u64;
        context.within(staged.own).write(
            Record::Header,
            b"",
            // The consumers that stay can be behind those of the copy.
            &Header { contents: staged.contents, consumers, passed: 0, ..copy },
        )?;
        for mut consumer in staying {
            if let Some(inactive_ms) = consumer.options.inactive_ms {
                let subkey = timer_of(EXPIRY, &consumer.name);
                consumer.used_ms = context.now().get();
                consumer.expiry =
                    Some(context.set_timer(context.now().plus_ms(inactive_ms), &subkey)?.into());
            }
            context.within(staged.contents).write(Record::Consumer, consumer.name.as_bytes(), &consumer)?;
        }
        Ok(())
    }

    fn arrive(&self, context: &mut Context<'_>, last_number: u64) -> Outcome<()> {
        let header = Header::read(&context.view())?;
        if header.is_used() {
            context.write(Record::Header, b"", &Header { log: 0, ..header })?;
        }
        super::excuse_running(context)?;
        super::recovery::skip_to(context, |last| last.max(last_number))?;
        if header.messages > 0 {
            let appended = Appended { count: header.messages, last_sequence: header.last_sequence };
            super::emit(context, CHANGES, EventKind::Appended(appended));
        }
        Ok(())
    }
}
