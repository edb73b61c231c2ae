//! `list insert`: inserts values before a position, or appends them.

use synod_proto::list::v1::event::{Event as EventKind, Inserted};
use synod_proto::list::v1::{InsertRequest, InsertResponse};
use synod_types::ErrorCode;

use super::Values;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::expiry;
use crate::features::options::SharedOptions;
use crate::records::tree::Place;

impl Apply for InsertRequest {
    type Response = InsertResponse;

    /// Rejects with `Invalid` if the position is greater than the length.
    fn apply(self, context: &mut Context<'_>) -> Outcome<InsertResponse> {
        bounds::count("values", self.values.len(), context.limits().transaction_operations)?;
        for value in &self.values {
            bounds::value(context.limits(), value)?;
        }
        let mut list = Values::expect(&context.view(), self.expected_version)?;
        let len = list.values.len();
        let position = self.position.unwrap_or(len);
        if position > len {
            let message = format!("the position is {position}: use at most {len}, the length of the list");
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        if self.values.is_empty() {
            return Ok(InsertResponse { position, len, version: list.version });
        }
        let options = SharedOptions::read(context)?;
        let (taken, count) = (list.gaps.len() as u64, self.values.len() as u64);
        options.check_len(len + taken, count)?;
        if let Some(ttl_ms) = options.default_ttl_ms
            && len + taken == 0
            && !expiry::expires(&context.view())?
        {
            expiry::arm(context, ttl_ms)?;
        }
        for (place, value) in (position..).zip(&self.values) {
            list.values.insert(context, Place::Position(place), super::element(value.clone()))?;
        }
        list.note_inserted(position, count, self.position == Some(0));
        let len = list.values.len();
        let version = list.write(context)?;
        super::emit(context, EventKind::Inserted(Inserted { position, values: self.values }));
        Ok(InsertResponse { position, len, version })
    }
}
