//! `map len`: returns the number of entries on this partition.

use synod_proto::map::v1::{LenRequest, LenResponse};

use super::transaction;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::records::count;

impl Execute for LenRequest {
    type Response = LenResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<LenResponse> {
        if !self.ignore_transactions {
            transaction::expect_no_change(view, "")?;
        }
        Ok(LenResponse { entries: count::read(view)? })
    }
}
