//! The limits of a stream, and the removal of messages that exceed them. One step removes only some of them. Timers remove the
//! others.

use synod_proto::stream::v1::{Message, Options, Retention};
use synod_types::{ErrorCode, LogTime};

use super::transition::Transition;
use super::{envelope, record, subject};
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::timers::StoredTimer;
use crate::records::keys::{Record, Timer};

/// How many messages one step examines. All replicas must use the same number.
const AT_ONCE: u64 = 100;

/// Maximum number of consumers.
const CONSUMERS_MAX: u64 = 1_000;

/// Maximum number of filters in a list.
const FILTERS_MAX: u64 = 64;

/// The longest time in options, except for the age of messages: one day.
pub(super) const LONGEST_MS: u64 = 86_400_000;

/// The subkey of the timer that removes messages.
pub(super) const REMOVAL: &[u8] = b"r";

/// Checks a list of filters.
pub(super) fn check_filters(filters: &[String]) -> Outcome<()> {
    bounds::count("filters", filters.len(), FILTERS_MAX)?;
    filters.iter().try_for_each(|filter| subject::check_filter(filter))
}

/// The limit that a number in options means, where 0 means the default.
pub(super) const fn or(limit: u64, default: u64) -> u64 {
    if limit == 0 { default } else { limit }
}

/// Sets the options, and removes what exceeds them.
pub(super) fn configure(context: &mut Context<'_>, options: &Options) -> Outcome<()> {
    check_filters(&options.subjects)?;
    if options.max_age_ms != 0 {
        bounds::duration("max_age_ms", options.max_age_ms, 100, 3_650 * LONGEST_MS)?;
    }
    bounds::number("max_consumers", options.max_consumers, 0, CONSUMERS_MAX)?;
    bounds::duration("duplicate_window_ms", or(options.duplicate_window_ms, 100), 100, LONGEST_MS)?;
    if Retention::try_from(options.retention).is_err() {
        let message = format!("unknown retention {}", options.retention);
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    if options.reject_new && options.discard_old {
        let message =
            "a full stream cannot both reject new messages and discard old ones: set only one option";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let mut transition = Transition::start(context)?;
    if options.retention != transition.options.retention && transition.header.is_used() {
        let message =
            "the retention of a stream cannot be changed after its first use: create another stream";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    transition.context.write(Record::Item, b"", options)?;
    transition.options = options.clone();
    if options.max_messages_per_subject > 0 {
        transition.header.unchecked = 1;
    }
    transition.remove_superfluous()?;
    transition.finish()
}

/// The options in use.
pub(super) fn max_consumers(options: &Options) -> u64 {
    or(options.max_consumers, CONSUMERS_MAX)
}

impl Transition<'_, '_> {
    /// Rejects new messages with `ResourceExhausted` if they exceed a limit, and the stream does not remove old ones instead.
    pub(super) fn check_limits(&self, added: &[&Message]) -> Outcome<()> {
        let (options, header) = (&self.options, &self.header);
        if !options.reject_new {
            return Ok(());
        }
        let bytes: u64 = added.iter().map(|message| record::size(message) as u64).sum();
        let check = |name: &str, total: u64, max: u64| {
            if max == 0 || total <= max {
                return Ok(());
            }
            let message = format!("the stream is full: it can have at most {max} {name}");
            Err(Failure::rejected(ErrorCode::ResourceExhausted, message))
        };
        check("messages", header.messages + added.len() as u64, options.max_messages)?;
        check("bytes", header.bytes + bytes, options.max_bytes)?;
        if options.max_messages_per_subject > 0 {
            let mut subjects = std::collections::BTreeMap::<&str, u64>::new();
            for message in added {
                *subjects.entry(&message.subject).or_default() += 1;
            }
            for (subject, added) in subjects {
                let count = record::last_of(&self.log_view(), subject)?.map_or(0, |(_, count)| count);
                check("messages of a subject", count + added, options.max_messages_per_subject)?;
            }
        }
        Ok(())
    }

    /// Removes the oldest messages of a subject that exceed its limit.
    pub(super) fn limit_subject(&mut self, subject: &str) -> Outcome<()> {
        let max = self.options.max_messages_per_subject;
        if max == 0 || self.options.reject_new {
            return Ok(());
        }
        // While a lower limit is applied, there can be many: the rest is removed with other messages.
        for _ in 0..2 {
            let view = self.log_view();
            if record::last_of(&view, subject)?.is_none_or(|(_, count)| count <= max) {
                break;
            }
            let Some(first) = record::next_of(&view, subject, 0)? else { break };
            if self.might_be_unread(first) && self.context.is_exhausted() {
                return self.check_later(first);
            }
            self.discard(first)?;
        }
        Ok(())
    }

    /// Whether the stream exceeds a limit, without the age.
    const fn is_too_large(&self) -> bool {
        let (options, header) = (&self.options, &self.header);
        !options.reject_new
            && ((options.max_messages > 0 && header.messages > options.max_messages)
                || (options.max_bytes > 0 && header.bytes > options.max_bytes))
    }

    /// When a message that was published at this time becomes too old.
    const fn end_of(&self, published: LogTime) -> Option<LogTime> {
        match self.options.max_age_ms {
            0 => None,
            max_age_ms => Some(published.plus_ms(max_age_ms)),
        }
    }

    /// Applies the limits after `added` messages were published. Usually, no timer must be changed.
    pub(super) fn apply_limits(&mut self, added: u64) -> Outcome<()> {
        for _ in 0..added {
            if !self.is_too_large() || self.context.is_exhausted() {
                break;
            }
            let Some(first) = envelope::next(&self.log_view(), 0)? else { break };
            let found = envelope::get_again(&self.log_view(), first)?;
            self.discard_found(found)?;
        }
        let expires =
            self.options.max_age_ms > 0 && self.header.removal.is_none() && self.header.messages > 0;
        if expires || self.is_too_large() { self.remove_superfluous() } else { Ok(()) }
    }

    /// Removes the next messages that are too many, too old or not needed, and sets the timer for the others.
    pub(super) fn remove_superfluous(&mut self) -> Outcome<()> {
        let mut left = AT_ONCE;
        while left > 0 && self.header.unchecked > 0 && !self.context.is_exhausted() {
            left -= 1;
            self.check_next()?;
        }
        let now = self.context.now();
        let mut next = (self.header.unchecked > 0).then_some(now);
        while let Some(first) = envelope::next(&self.log_view(), 0)? {
            let end = self.end_of(first.published);
            if !self.is_too_large() && end.is_none_or(|end| end > now) {
                next = next.or(end);
                break;
            }
            if left == 0 || self.context.is_exhausted() {
                next = Some(now);
                break;
            }
            left -= 1;
            self.discard(first.sequence)?;
        }
        let timer = self.header.removal.take();
        self.header.removal = self.reset_timer(timer, next, REMOVAL)?;
        Ok(())
    }

    /// Lets a timer check whether the messages from a sequence number on are superfluous.
    pub(super) fn check_later(&mut self, sequence: u64) -> Outcome<()> {
        self.header.unchecked = or(self.header.unchecked, sequence).min(sequence);
        self.header.removal = self.reset_timer(self.header.removal, Some(self.context.now()), REMOVAL)?;
        Ok(())
    }

    /// Removes the next message that was not checked since the last change, if it is superfluous.
    fn check_next(&mut self) -> Outcome<()> {
        let view = self.log_view();
        let Some(message) = envelope::next(&view, self.header.unchecked)? else {
            self.header.unchecked = 0;
            return Ok(());
        };
        let max = self.options.max_messages_per_subject;
        let is_limited = max > 0 && !self.options.reject_new;
        let count = if is_limited { record::last_of(&view, &message.subject)? } else { None };
        if count.is_some_and(|(_, count)| count > max) {
            self.discard(message.sequence)?;
        } else if self.options.retention() == Retention::Interest
            && !self.is_needed(&message.subject, message.sequence, 0)?
        {
            self.remove(message.sequence)?;
        }
        self.header.unchecked = message.sequence + 1;
        Ok(())
    }

    /// Replaces a timer, unless its deadline is the same.
    pub(super) fn reset_timer(
        &mut self,
        timer: Option<StoredTimer>,
        deadline: Option<LogTime>,
        subkey: &[u8],
    ) -> Outcome<Option<StoredTimer>> {
        if timer.map(|timer| timer.timer().deadline) == deadline {
            return Ok(timer);
        }
        if let Some(timer) = timer {
            self.context.cancel_timer(timer.timer(), subkey)?;
        }
        Ok(match deadline {
            Some(deadline) => Some(self.context.set_timer(deadline, subkey)?.into()),
            None => None,
        })
    }
}

/// Continues the removal when its timer has fired.
pub(super) fn timer_fired(transition: &mut Transition<'_, '_>, fired: Timer) -> Outcome<()> {
    if transition.header.removal.map(StoredTimer::timer) != Some(fired) {
        return Ok(());
    }
    transition.header.removal = None;
    transition.remove_superfluous()
}
