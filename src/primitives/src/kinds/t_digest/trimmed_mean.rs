//! `t-digest trimmed-mean`: returns the mean of the values between two quantiles.

use synod_proto::t_digest::v1::{TrimmedMeanRequest, TrimmedMeanResponse};
use synod_types::ErrorCode;

use super::{estimate, record};
use crate::engine::context::{Failure, Outcome, View};
use crate::engine::query::Execute;

impl Execute for TrimmedMeanRequest {
    type Response = TrimmedMeanResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<TrimmedMeanResponse> {
        let (from, to) = (self.from_quantile, self.to_quantile);
        estimate::check(from)?;
        estimate::check(to)?;
        if from >= to {
            let message = format!("the quantiles are {from} and {to}: the second one must be greater");
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        Ok(TrimmedMeanResponse { mean: estimate::trimmed_mean(&record::read(view)?, from, to) })
    }
}
