//! `set len`: returns the number of elements on this partition.

use synod_proto::set::v1::{LenRequest, LenResponse};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::count;

impl Execute for LenRequest {
    type Response = LenResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<LenResponse> {
        Ok(LenResponse { elements: count::read(view)? })
    }
}
