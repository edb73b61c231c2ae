//! `queue redrive`: returns dead letters to the queue, or removes them.

use synod_proto::queue::v1::event::{Discarded, Event as EventKind, Redriven};
use synod_proto::queue::v1::{RedriveOneRequest, RedriveRequest, RedriveResponse};

use super::lookup::Found;
use super::record::Stored;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::records::keys::Record;

impl Apply for RedriveRequest {
    type Response = RedriveResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RedriveResponse> {
        let most = context.limits().transaction_operations;
        bounds::number("count", self.count, 0, most)?;
        let count = if self.count == 0 { most } else { self.count };
        let mut transition = Transition::start(context)?;
        let mut moved = 0;
        while moved < count && !transition.context.is_exhausted() {
            let first = transition.contents().view().scan(Record::Dead).next().transpose()?;
            let Some((number, stored)) = first else { break };
            transition.redrive(Found::new(Record::Dead, &number, stored)?, self.discard)?;
            moved += 1;
        }
        transition.finish_redrive(moved, self.discard)
    }
}

impl Apply for RedriveOneRequest {
    type Response = RedriveResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RedriveResponse> {
        let mut transition = Transition::start(context)?;
        let number = self.dead_letter_id.to_be_bytes();
        let found = Found::read(&transition.view(), Record::Dead, &number)?;
        let moved = u64::from(found.is_some());
        if let Some(found) = found {
            transition.redrive(found, self.discard)?;
        }
        transition.finish_redrive(moved, self.discard)
    }
}

impl Transition<'_, '_> {
    pub(super) fn redrive(&mut self, found: Found, discard: bool) -> Outcome<()> {
        let id = found.id(self.header.contents);
        let message = self.take(found)?;
        if discard {
            return self.forget(&message);
        }
        let (order, failure) =
            (self.header.next_order(false), message.failure.filter(|_| self.has_records()));
        let message =
            Stored { id, deliveries: 0, excused: 0, deadline_ms: None, failure, blame: None, ..message };
        let mut message = message.with_order(&self.context.environment, order);
        message.touch(&self.context.environment);
        self.bind_id(&message, 0)?;
        self.add_ready(message)
    }

    fn finish_redrive(mut self, moved: u64, discard: bool) -> Outcome<RedriveResponse> {
        let event = if discard {
            EventKind::Discarded(Discarded { count: moved })
        } else {
            EventKind::Redriven(Redriven { count: moved })
        };
        self.report(moved, event);
        let left = self.header.dead;
        self.finish()?;
        Ok(RedriveResponse { moved, left })
    }
}
