//! `bloom info`: returns the options and the size.

use synod_proto::bloom::v1::{InfoRequest, InfoResponse};

use super::size::Filter;
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch::Blocks;

impl Execute for InfoRequest {
    type Response = InfoResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<InfoResponse> {
        let filter = Filter::read(view)?;
        Ok(InfoResponse {
            items: filter.items(),
            capacity: filter.parts.iter().map(|part| part.capacity).sum(),
            errors_per_million: filter.errors_per_million,
            bytes: filter.blocks() * Blocks::BYTES as u64,
        })
    }
}
