//! `stream remove` and `stream purge`: remove messages.

use std::ops::Range;

use synod_proto::stream::v1::event::{Event as EventKind, Purged, Removed};
use synod_proto::stream::v1::{PurgeRequest, PurgeResponse, RemoveRequest, RemoveResponse};
use synod_types::ErrorCode;

use super::limits::or;
use super::transition::Transition;
use super::{CHANGES, envelope, record, subject};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::meter::Meter;

/// How many messages one command examines and removes. All replicas must use the same numbers.
const AT_ONCE: usize = 1_000;

/// How many messages it examines to find those that it must keep.
const EXAMINED_MAX: usize = 100_000;

impl Apply for RemoveRequest {
    type Response = RemoveResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RemoveResponse> {
        let mut transition = Transition::start(context)?;
        let removed = transition.remove(self.sequence)?;
        transition
            .finish_removal(removed.then_some(EventKind::Removed(Removed { sequence: self.sequence })))?;
        Ok(RemoveResponse { removed })
    }
}

impl Apply for PurgeRequest {
    type Response = PurgeResponse;

    /// Rejects with `ResourceExhausted` if it must examine too many messages for `keep`.
    fn apply(self, context: &mut Context<'_>) -> Outcome<PurgeResponse> {
        let filters = super::filters(&self.filter)?;
        let mut transition = Transition::start(context)?;
        let after_last = transition.header.last_sequence + 1;
        let end = or(self.before_sequence, after_last).min(after_last);
        let removes_all =
            filters.is_empty() && self.keep == 0 && self.from_sequence == 0 && end == after_last;
        let (response, before_sequence) = if removes_all {
            (PurgeResponse { removed: transition.remove_all()?, ..PurgeResponse::default() }, end)
        } else {
            transition.remove_first(&filters, self.from_sequence..end, self.keep)?
        };
        let count = response.removed;
        let purged =
            Purged { count, filter: self.filter, from_sequence: self.from_sequence, before_sequence };
        transition.finish_removal((count > 0).then_some(EventKind::Purged(purged)))?;
        Ok(response)
    }
}

impl Transition<'_, '_> {
    /// Ends the command, with an event if it has removed messages. Requests can have waited because the removed messages were pending.
    fn finish_removal(mut self, event: Option<EventKind>) -> Outcome<()> {
        if let Some(event) = event {
            super::emit(self.context, CHANGES, event);
            self.header.removals += 1;
            self.serve_all(0)?;
        }
        self.finish()
    }

    /// Removes the first messages in a range that match. Returns the range of the others, and the sequence number after the
    /// last removed message.
    fn remove_first(
        &mut self,
        filters: &[String],
        mut range: Range<u64>,
        keep: u64,
    ) -> Outcome<(PurgeResponse, u64)> {
        let (mut selected, mut next) =
            self.selected(filters, &range, if keep == 0 { AT_ONCE } else { EXAMINED_MAX })?;
        if keep > 0 {
            if next.is_some() {
                let message = format!(
                    "this purge must examine more than {EXAMINED_MAX} messages: use before_sequence instead of keep"
                );
                return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
            }
            selected.truncate(selected.len().saturating_sub(usize::try_from(keep).unwrap_or(usize::MAX)));
            range.end = selected.last().map_or(0, |last| last + 1);
            next = selected.get(AT_ONCE).copied();
            selected.truncate(AT_ONCE);
        }
        for (removed, sequence) in selected.clone().into_iter().enumerate() {
            // The search can have used the usual share.
            if removed > 0 && self.meter().is_above(3 * Meter::SHARE) {
                next = Some(sequence);
                selected.truncate(removed);
                break;
            }
            self.remove(sequence)?;
        }
        let (from_sequence, before_sequence) = next.map_or((0, 0), |next| (next, range.end));
        let response = PurgeResponse { removed: selected.len() as u64, from_sequence, before_sequence };
        Ok((response, selected.last().map_or(0, |last| last + 1)))
    }

    /// Examines up to `max` messages in a range. Returns those that match, and the first one that it has not examined.
    fn selected(
        &self,
        filters: &[String],
        range: &Range<u64>,
        max: usize,
    ) -> Outcome<(Vec<u64>, Option<u64>)> {
        let (log, mut selected) = (self.log_view(), Vec::new());
        let exact = filters.first().filter(|filter| filters.len() == 1 && subject::is_exact(filter));
        if exact.is_some() || filters.is_empty() {
            selected.extend(record::sequences(&log, exact.map(String::as_str), range).take(max + 1));
            let next = if selected.len() > max { selected.pop() } else { None };
            return Ok((selected, next));
        }
        for (examined, message) in envelope::scan(&log, range.start).enumerate() {
            let message = message?;
            if message.sequence >= range.end {
                break;
            }
            if examined == max || (max == AT_ONCE && examined > 0 && log.is_exhausted()) {
                return Ok((selected, Some(message.sequence)));
            }
            if subject::is_selected(self.meter(), filters, &message.subject) {
                selected.push(message.sequence);
            }
        }
        Ok((selected, None))
    }
}
