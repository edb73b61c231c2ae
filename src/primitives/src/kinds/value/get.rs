//! `value get`: returns the value and its version.

use synod_proto::value::v1::{GetRequest, GetResponse};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for GetRequest {
    type Response = GetResponse;

    /// Rejects with `NotFound` if the value is not set.
    fn execute(&self, view: &View<'_>) -> Outcome<GetResponse> {
        let item = super::read(view)?.ok_or_else(super::not_set)?;
        Ok(GetResponse { version: item.version.get(), value: item.value })
    }
}
