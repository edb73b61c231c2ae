//! `queue retry`: makes one delayed, retrying or dead message ready.

use synod_proto::primitive::v1::MessageState;
use synod_proto::queue::v1::event::{Event as EventKind, Redriven};
use synod_proto::queue::v1::{RetryRequest, RetryResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for RetryRequest {
    type Response = RetryResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RetryResponse> {
        let mut transition = Transition::start(context)?;
        let Some(found) = transition.find(&self.id)? else { return Ok(RetryResponse::default()) };
        let previous = found.state();
        match previous {
            MessageState::Dead => {
                transition.redrive(found, false)?;
                transition.report(1, EventKind::Redriven(Redriven { count: 1 }));
            }
            MessageState::Delayed | MessageState::Retrying => {
                let message = transition.take(found)?;
                transition.end_delay(message)?;
            }
            _ => {}
        }
        transition.finish()?;
        Ok(RetryResponse { previous: previous.into() })
    }
}
