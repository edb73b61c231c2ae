//! The pause, the maximum rate and the maximum age of dead letters.
//!
//! The header has a copy of these options, so a queue without them reads nothing more. One deadline, the *wake*, serves the waiting
//! requests when the rate allows it, and removes old dead letters.

use synod_proto::primitive::v1::options::OfType;
use synod_proto::queue::v1::event::{Discarded, Event as EventKind};
use synod_proto::queue::v1::{Options, SetPausedRequest, SetPausedResponse};
use synod_types::{LogTime, PastFeature};

use super::lookup::Found;
use super::record::Header;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::engine::timers::StoredTimer;
use crate::features::undo::times::{Shift, Translate};
use crate::records::deadlines;
use crate::records::keys::Record;

/// The subkey of the deadline of the wake.
pub(super) const WAKE: &[u8] = b"w";

const RATE_MAX: u64 = 1_000_000;
const DEFAULT_PERIOD_MS: u64 = 1_000;
const PERIOD_MS_MAX: u64 = 86_400_000;
const NS_PER_MS: u64 = 1_000_000;

/// The deliveries of this time can be one batch. Otherwise, a high rate would need a log entry for each. All replicas must use the
/// same number, also below.
const BURST_NS: u64 = 20 * NS_PER_MS;

/// How many dead letters one step removes.
const AT_ONCE: u64 = 100;

/// The tags are persisted: they and their meaning never change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Controls {
    #[prost(bool, tag = "1")]
    is_paused: bool,
    /// The time between two deliveries. 0: no limit.
    #[prost(uint64, tag = "2")]
    interval_ns: u64,
    /// The earliest log time of the next delivery.
    #[prost(uint64, tag = "3")]
    next_ns: u64,
    #[prost(uint64, tag = "4")]
    dead_max_age_ms: u64,
    #[prost(message, optional, tag = "5")]
    wake: Option<StoredTimer>,
}

impl Translate for Controls {
    fn translate(&mut self, shift: Shift) {
        self.wake.translate(shift);
        self.next_ns.translate(Shift(shift.0.saturating_mul(NS_PER_MS.cast_signed())));
    }
}

const fn nanoseconds(time: LogTime) -> u64 {
    time.get().saturating_mul(NS_PER_MS)
}

impl Header {
    pub(super) fn is_paused(&self) -> bool {
        self.controls.is_some_and(|controls| controls.is_paused)
    }
}

impl Apply for SetPausedRequest {
    type Response = SetPausedResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<SetPausedResponse> {
        let mut transition = Transition::start(context)?;
        let was_paused = transition.header.is_paused();
        transition.set_paused(self.paused);
        transition.finish()?;
        Ok(SetPausedResponse { was_paused })
    }
}

/// Validates new options, and copies them to the header.
pub(super) fn configure(context: &mut Context<'_>, options: &OfType) -> Outcome<()> {
    let OfType::Queue(options) = options else { return Ok(()) };
    if context.environment.replays_before(PastFeature::QueueControls) {
        return Ok(());
    }
    bounds::number("max_rate", options.max_rate().into(), 0, RATE_MAX)?;
    bounds::duration("rate_period_ms", options.rate_period_ms(), 0, PERIOD_MS_MAX)?;
    bounds::duration("dead_max_age_ms", options.dead_max_age_ms(), 0, bounds::LONGEST_MS)?;
    if options.rate_period_ms() > 0 && options.max_rate() == 0 {
        let message = "rate_period_ms has no effect without a maximum rate: also set max_rate";
        return Err(Failure::invalid_field("rate_period_ms", message));
    }
    let mut transition = Transition::start(context)?;
    let before = transition.header.controls;
    transition.adopt_options(options);
    if before.is_none() && transition.header.controls == Some(Controls::default()) {
        return Ok(());
    }
    // The new limit of deliveries is not stored yet, so the wake serves the waiting requests.
    transition.wake_at((transition.header.messages() > 0).then_some(transition.context.now()))?;
    transition.header.controls.take_if(|controls| *controls == Controls::default());
    transition.header.write(transition.context)
}

impl Transition<'_, '_> {
    pub(super) fn set_paused(&mut self, is_paused: bool) {
        self.header.controls.get_or_insert_default().is_paused = is_paused;
    }

    pub(super) fn adopt_options(&mut self, options: &Options) {
        let period_ms =
            if options.rate_period_ms() == 0 { DEFAULT_PERIOD_MS } else { options.rate_period_ms() };
        let interval_ns = match options.max_rate() {
            0 => 0,
            rate => period_ms.saturating_mul(NS_PER_MS).div_ceil(rate.into()),
        };
        let controls = self.header.controls.get_or_insert_default();
        // The new interval counts from the last delivery.
        let last_ns = controls.next_ns.saturating_sub(controls.interval_ns);
        controls.next_ns =
            if interval_ns == 0 || controls.next_ns == 0 { 0 } else { last_ns.saturating_add(interval_ns) };
        (controls.interval_ns, controls.dead_max_age_ms) = (interval_ns, options.dead_max_age_ms());
    }

    /// Whether the pause and the rate allow a delivery now.
    #[inline]
    pub(super) fn is_open(&self) -> bool {
        let is_open = |it: &Controls| !it.is_paused && it.next_ns <= nanoseconds(self.context.now());
        self.header.controls.as_ref().is_none_or(is_open)
    }

    /// Counts a delivery toward the rate.
    #[inline]
    pub(super) fn pace(&mut self) {
        if let Some(controls) = self.header.controls.as_mut().filter(|it| it.interval_ns > 0) {
            // Log time has only milliseconds, and their rounding must not lower the rate.
            let credit_ns = BURST_NS.saturating_sub(controls.interval_ns).max(NS_PER_MS - 1);
            let start_ns = controls.next_ns.max(nanoseconds(self.context.now()).saturating_sub(credit_ns));
            controls.next_ns = start_ns.saturating_add(controls.interval_ns);
        }
    }

    /// Sets the wake for the state at the end of a transition.
    pub(super) fn schedule_wake(&mut self, controls: Controls) -> Outcome<()> {
        let is_limited = self.header.waiting > 0 && self.header.ready > 0 && !controls.is_paused;
        let delivery = LogTime(controls.next_ns.div_ceil(NS_PER_MS));
        let delivery = Some(delivery).filter(|time| is_limited && *time > self.context.now());
        let removal = self.oldest_dead()?.map(|(_, end)| end);
        self.wake_at(delivery.into_iter().chain(removal).min())?;
        self.header.controls.take_if(|controls| *controls == Controls::default());
        Ok(())
    }

    pub(super) fn cancel_wake(&mut self) -> Outcome<()> {
        self.wake_at(None)
    }

    fn wake_at(&mut self, time: Option<LogTime>) -> Outcome<()> {
        let Some(controls) = self.header.controls else { return Ok(()) };
        if controls.wake.map(|wake| wake.timer().deadline) == time {
            return Ok(());
        }
        let mut contents = self.contents();
        if let Some(wake) = controls.wake {
            deadlines::cancel(&mut contents, wake.timer(), WAKE)?;
        }
        let wake = time.map(|time| deadlines::set(&mut contents, time, WAKE)).transpose()?;
        self.header.controls = Some(Controls { wake: wake.map(StoredTimer::from), ..controls });
        Ok(())
    }

    /// Removes the next dead letters that are too old. The end of the transition does the rest.
    pub(super) fn wake(&mut self) -> Outcome<()> {
        if let Some(controls) = &mut self.header.controls {
            controls.wake = None;
        }
        let mut count = 0;
        while count < AT_ONCE
            && !self.context.is_exhausted()
            && let Some((found, end)) = self.oldest_dead()?
            && end <= self.context.now()
        {
            self.redrive(found, true)?;
            count += 1;
        }
        self.report(count, EventKind::Discarded(Discarded { count }));
        Ok(())
    }

    /// The first dead letter and the time of its removal, if dead letters have a maximum age.
    fn oldest_dead(&self) -> Outcome<Option<(Found, LogTime)>> {
        let max_age_ms = self.header.controls.map_or(0, |controls| controls.dead_max_age_ms);
        if max_age_ms == 0 || self.header.dead == 0 {
            return Ok(None);
        }
        let Some((number, stored)) = self.view().scan(Record::Dead).next().transpose()? else {
            return Ok(None);
        };
        let (found, now_ms) =
            (Found::new(Record::Dead, &number, stored)?, self.context.environment.wall_ms());
        let since_ms = found.message.since_ms().or(Some(self.header.timed_since_ms).filter(|time| *time > 0));
        let age_ms = since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        Ok(Some((found, self.context.now().plus_ms(max_age_ms.saturating_sub(age_ms)))))
    }
}
