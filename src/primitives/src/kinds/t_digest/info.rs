//! `t-digest info`: returns the number of values, the smallest and the largest one.

use synod_proto::t_digest::v1::{InfoRequest, InfoResponse};

use super::estimate;
use super::record::{self, Header};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

impl Execute for InfoRequest {
    type Response = InfoResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<InfoResponse> {
        let centroids = record::read(view)?;
        Ok(InfoResponse {
            count: estimate::count(&centroids),
            min: centroids.first().map(|first| first.mean),
            max: centroids.last().map(|last| last.mean),
            compression: Header::read(view)?.compression,
        })
    }
}
