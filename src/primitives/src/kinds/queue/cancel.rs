//! `queue cancel`: removes one message, in any state.

use synod_proto::primitive::v1::MessageState;
use synod_proto::queue::v1::event::{Discarded, Event as EventKind, Popped, Returned};
use synod_proto::queue::v1::{CancelRequest, CancelResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for CancelRequest {
    type Response = CancelResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<CancelResponse> {
        let mut transition = Transition::start(context)?;
        let Some(found) = transition.find(&self.id)? else { return Ok(CancelResponse::default()) };
        let previous = found.state();
        let message = transition.take(found)?;
        transition.forget(&message)?;
        transition.end_window(self.id.as_bytes())?;
        // Watchers that count messages subtract `Popped` from those that are not received.
        if previous == MessageState::Running {
            transition.report(1, EventKind::Returned(Returned { count: 1 }));
        }
        let event = match previous {
            MessageState::Dead => EventKind::Discarded(Discarded { count: 1 }),
            _ => EventKind::Popped(Popped { count: 1 }),
        };
        transition.report(1, event);
        transition.finish()?;
        Ok(CancelResponse { previous: previous.into() })
    }
}
