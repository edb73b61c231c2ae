//! `t-digest values`: returns the values at ranks.

use synod_proto::t_digest::v1::{ValuesRequest, ValuesResponse};

use super::{estimate, record};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch;

impl Execute for ValuesRequest {
    type Response = ValuesResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ValuesResponse> {
        sketch::check_count("ranks", self.ranks.len())?;
        let centroids = record::read(view)?;
        let count = estimate::count(&centroids);
        let existing = self.ranks.iter().filter(|rank| **rank < count);
        // A value has the middle of its place: with few values, each is exact.
        let values = existing.filter_map(|rank| estimate::value_at(&centroids, *rank as f64 + 0.5));
        Ok(ValuesResponse { values: values.collect() })
    }
}
