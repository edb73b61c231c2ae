//! `counter increment`: adds to the counter and returns the new value.

use synod_proto::counter::v1::{IncrementRequest, IncrementResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::number;

impl Apply for IncrementRequest {
    type Response = IncrementResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<IncrementResponse> {
        let previous = super::read(&context.view())?;
        let value = number::checked(&context.environment, previous.overflowing_add(self.delta), self.wrap)?;
        super::write(context, previous, value)?;
        Ok(IncrementResponse { value })
    }
}
