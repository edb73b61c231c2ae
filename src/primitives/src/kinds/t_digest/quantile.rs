//! `t-digest quantile`: returns the values at quantiles.

use synod_proto::t_digest::v1::{QuantileRequest, QuantileResponse};

use super::{estimate, record};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch;

impl Execute for QuantileRequest {
    type Response = QuantileResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<QuantileResponse> {
        sketch::check_count("quantiles", self.quantiles.len())?;
        self.quantiles.iter().try_for_each(|quantile| estimate::check(*quantile))?;
        let centroids = record::read(view)?;
        let values = self.quantiles.iter().filter_map(|quantile| estimate::quantile(&centroids, *quantile));
        Ok(QuantileResponse { values: values.collect() })
    }
}
