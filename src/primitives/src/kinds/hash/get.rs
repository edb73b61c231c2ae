//! `hash get`: returns fields of a key.

use synod_proto::hash::v1::{GetRequest, GetResponse};
use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome, View};
use crate::engine::query::Execute;
use crate::records::collection;
use crate::records::page::BYTES_MAX;
use crate::records::tree::Place;

/// Maximum total size of the values, unless only one field is requested.
const RETURNED_BYTES_MAX: usize = 8 * BYTES_MAX;

impl Execute for GetRequest {
    type Response = GetResponse;

    /// Rejects with `Invalid` if the values are too large together.
    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        super::check(view, &self.key, self.names.iter())?;
        collection::read(view, &self.key, |contents, collection| {
            let (mut fields, mut bytes) = (Vec::new(), 0);
            for name in &self.names {
                let Some(found) = collection.elements.get(contents, Place::Key(name.as_bytes()))? else {
                    continue;
                };
                bytes += found.value.len();
                if bytes > RETURNED_BYTES_MAX && self.names.len() > 1 {
                    let message =
                        format!("the values have more than {RETURNED_BYTES_MAX} bytes: request fewer fields");
                    return Err(Failure::rejected(ErrorCode::Invalid, message));
                }
                fields.push(super::field(found)?);
            }
            Ok(GetResponse { fields })
        })
    }
}
