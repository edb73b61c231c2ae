//! `queue redrive`: returns dead letters to the queue, or removes them.

use synod_proto::queue::v1::event::{Discarded, Event as EventKind, Redriven};
use synod_proto::queue::v1::{RedriveRequest, RedriveResponse};

use super::record::Stored;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, decode};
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
            let mut contents = transition.contents();
            let Some((number, stored)) = contents.view().scan(Record::Dead).next().transpose()? else {
                break;
            };
            contents.delete(Record::Dead, &number)?;
            transition.header.dead = transition.header.dead.saturating_sub(1);
            moved += 1;
            if !self.discard {
                let order = transition.header.next_order(false);
                let message = decode::<Stored>(stored, "message")?;
                transition.add_ready(Stored { deliveries: 0, deadline_ms: None, order, ..message })?;
            }
        }
        let event = if self.discard {
            EventKind::Discarded(Discarded { count: moved })
        } else {
            EventKind::Redriven(Redriven { count: moved })
        };
        transition.report(moved, event);
        let left = transition.header.dead;
        transition.finish()?;
        Ok(RedriveResponse { moved, left })
    }
}
