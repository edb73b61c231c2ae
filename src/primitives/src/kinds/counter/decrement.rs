//! `counter decrement`: subtracts from the counter and returns the new value.

use synod_proto::counter::v1::{DecrementRequest, DecrementResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::number;

impl Apply for DecrementRequest {
    type Response = DecrementResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<DecrementResponse> {
        let previous = super::read(&context.view())?;
        let value = number::checked(&context.environment, previous.overflowing_sub(self.delta), self.wrap)?;
        super::write(context, previous, value)?;
        Ok(DecrementResponse { value })
    }
}
