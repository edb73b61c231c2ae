//! `t-digest add`: adds values, each once or several times.

use synod_proto::t_digest::v1::{AddRequest, AddResponse};

use super::centroids;
use super::record::Header;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::features::sketch;

impl Apply for AddRequest {
    type Response = AddResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AddResponse> {
        sketch::check_count("values", self.values.len())?;
        self.values.iter().try_for_each(|value| centroids::check(*value))?;
        sketch::check_counts(self.values.len(), self.counts.len())?;
        centroids::check_counts(&self.counts)?;
        let digest = Header::read(&context.view())?;
        if self.counts.is_empty() {
            if self.values.is_empty() {
                return Ok(AddResponse {});
            }
            digest.add(context, &self.values)?;
        } else {
            let counted = self.values.iter().zip(&self.counts);
            let repeated: Vec<_> =
                counted.flat_map(|(value, count)| centroids::repeated(*value, *count)).collect();
            if repeated.is_empty() {
                return Ok(AddResponse {});
            }
            digest.merge(context, repeated)?;
        }
        super::emit(context, false)?;
        Ok(AddResponse {})
    }
}
