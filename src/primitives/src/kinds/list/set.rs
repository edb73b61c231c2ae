//! `list set`: replaces the value at a position.

use synod_proto::list::v1::event::{Event as EventKind, Updated};
use synod_proto::list::v1::{SetRequest, SetResponse};

use super::Values;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::records::tree::Place;

impl Apply for SetRequest {
    type Response = SetResponse;

    /// Rejects with `Invalid` if there is no value at the position.
    fn apply(self, context: &mut Context<'_>) -> Outcome<SetResponse> {
        let Self { position, value, expected_version, .. } = self;
        bounds::value(context.limits(), &value)?;
        let mut list = Values::expect(&context.view(), expected_version)?;
        list.check_position(position)?;
        let previous = list.values.put(context, Place::Position(position), super::element(value.clone()))?;
        let previous = previous.unwrap_or_default().value;
        let version = list.write(context)?;
        super::emit(context, EventKind::Updated(Updated { position, value, previous: previous.clone() }));
        Ok(SetResponse { previous, version })
    }
}
