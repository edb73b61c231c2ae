//! `t-digest export`: returns all centroids.

use synod_proto::t_digest::v1::{ExportRequest, ExportResponse};

use super::{centroids, record};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for ExportRequest {
    type Response = ExportResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ExportResponse> {
        Ok(ExportResponse { digest: Some(centroids::encode(&record::read(view)?)) })
    }
}
