//! `queue push`: adds messages at the end or at the front.

use std::collections::BTreeSet;
use std::mem::take;

use bytes::Bytes;
use synod_proto::primitive::v1::Transferred;
use synod_proto::queue::v1::event::{DeadLettered, Event as EventKind, Pushed};
use synod_proto::queue::v1::{MessageRecord, PushRequest, PushResponse, PushResult};
use synod_types::ErrorCode;

use super::delays::Delay;
use super::lookup::Found;
use super::record::Stored;
use super::transition::Transition;
use super::{checks, ids};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::features::failures;
use crate::features::options::SharedOptions;

const DEFAULT_WINDOW_MS: u64 = 120_000;

impl Apply for PushRequest {
    type Response = PushResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<PushResponse> {
        push(context, self, |contents, id| {
            Ok(ids::is_taken(contents, id)?
                || (ids::parse(id).is_some() && Found::by_id(contents, id)?.is_some()))
        })
    }
}

/// Adds the message of a move. It has left its source, so it must not be dropped as a duplicate.
pub(super) fn move_in(context: &mut Context<'_>, moved: Transferred, front: bool) -> Outcome<PushResponse> {
    let Transferred { value, priority, ttl_ms, mut record } = moved;
    if let Some(MessageRecord { id, .. }) = record.as_mut().filter(|record| !record.id.is_empty()) {
        let transition = Transition::start(context)?;
        if ids::parse(id).is_some() {
            // Another partition can assign the same ID, and a message can return while it is still in escrow here.
            if Found::by_id(&transition.view(), id)?.is_some() {
                id.clear();
            }
        } else if transition.find(id)?.is_some() {
            let message =
                format!("the destination has a message with the ID \"{id}\": cancel one of the two");
            return Err(Failure::rejected(ErrorCode::AlreadyExists, message));
        }
    }
    let (values, records, duplicate_window_ms) = (vec![value], Vec::from_iter(record), Some(0));
    let request =
        PushRequest { values, front, priority, ttl_ms, records, duplicate_window_ms, ..Default::default() };
    push(context, request, |_, _| Ok(false))
}

fn push(
    context: &mut Context<'_>,
    mut request: PushRequest,
    is_duplicate: fn(&View<'_>, &str) -> Outcome<bool>,
) -> Outcome<PushResponse> {
    check(context, &request)?;
    let (options, delay_ms) = (SharedOptions::read(context)?, request.delay_ms.unwrap_or(0));
    let ttl_ms = request.ttl_ms.or(options.default_ttl_ms);
    let deadline_ms = ttl_ms.map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
    let mut transition = Transition::start(context)?;
    if let Some(ttl_ms) = ttl_ms.filter(|ttl_ms| delay_ms >= *ttl_ms && transition.has_records()) {
        return Err(checks::invalid(format!(
            "the message would expire before it is delivered: its delay is {delay_ms} ms, and its TTL of {ttl_ms} ms counts \
             from the push. Use a shorter delay or a longer TTL"
        )));
    }
    let (mut results, mut seen) = (Vec::with_capacity(request.records.len()), BTreeSet::new());
    for MessageRecord { id, .. } in &request.records {
        let duplicate = !id.is_empty() && (!seen.insert(id.clone()) || is_duplicate(&transition.view(), id)?);
        results.push(PushResult { id: id.clone(), duplicate });
    }
    let len = request.values.len();
    let count = (len - results.iter().filter(|result| result.duplicate).count()) as u64;
    options.check_len(transition.header.messages(), count)?;
    for step in 0..len {
        let at = if request.front { len - 1 - step } else { step };
        if results.get(at).is_some_and(|result| result.duplicate) {
            continue;
        }
        let value = request.values.get_mut(at).map(take).unwrap_or_default();
        let record = request.records.get_mut(at).map(take);
        let mut message = transition.new_message(&request, value, record)?;
        message.deadline_ms = deadline_ms;
        if let Some(result) = results.get_mut(at) {
            result.id = ids::of(&message, transition.header.contents);
        }
        if request.dead {
            let number = transition.next_receipt();
            transition.store_dead(message, number)?;
        } else {
            let has_failed = message.failure.is_some() && message.counted() > 0;
            transition.add(message, Delay { length_ms: delay_ms, has_failed })?;
        }
    }
    transition.report(count, EventKind::Pushed(Pushed { count }));
    if request.dead {
        transition.report(count, EventKind::DeadLettered(DeadLettered { count }));
    }
    Ok(PushResponse { ready: transition.finish()?.ready, results })
}

fn check(context: &Context<'_>, request: &PushRequest) -> Outcome<()> {
    let (values, records) = (request.values.len(), request.records.len());
    bounds::count("messages", values, context.limits().transaction_operations.min(1_000))?;
    for value in &request.values {
        bounds::value(context.limits(), value)?;
    }
    bounds::number("priority", request.priority.into(), 0, u8::MAX.into())?;
    checks::delay(request.delay_ms, request.dead)?;
    bounds::ttl(request.ttl_ms)?;
    bounds::duration("duplicate_window_ms", request.duplicate_window_ms.unwrap_or(0), 0, bounds::LONGEST_MS)?;
    if records > 0 && records != values {
        let message =
            format!("the request has {records} records for {values} values: use one for each value, or none");
        return Err(checks::invalid(message));
    }
    request.records.iter().try_for_each(checks::record)
}

impl Transition<'_, '_> {
    /// A message with its place and its ID, which is not stored yet.
    fn new_message(
        &mut self,
        request: &PushRequest,
        value: Bytes,
        record: Option<MessageRecord>,
    ) -> Outcome<Stored> {
        let order = self.header.next_order(request.front);
        let mut message = Stored::new(&mut self.contents(), value, order)?;
        message.priority = request.priority;
        if self.has_records() {
            message.pushed_ms = self.context.environment.wall_ms();
        }
        let Some(record) = record else { return Ok(message) };
        let MessageRecord { id, headers, pushed_ms, deliveries, excused, last_error, last_failure: failure } =
            record;
        let is_assigned = ids::parse(&id).is_some();
        let pushed_ms = if pushed_ms == 0 { message.pushed_ms } else { pushed_ms };
        let last_error = failures::error_text(&last_error);
        let mut message =
            Stored { id, headers, pushed_ms, deliveries, excused, last_error, failure, ..message };
        message.touch(&self.context.environment);
        let window_ms =
            if is_assigned { 0 } else { request.duplicate_window_ms.unwrap_or(DEFAULT_WINDOW_MS) };
        self.bind_id(&message, window_ms)?;
        Ok(message)
    }
}
