//! `hyperloglog export`: returns the registers.

use synod_proto::hyperloglog::v1::{ExportRequest, ExportResponse};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for ExportRequest {
    type Response = ExportResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ExportResponse> {
        Ok(ExportResponse { registers: super::registers(view)?.into() })
    }
}
