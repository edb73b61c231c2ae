//! `t-digest rank`: returns how many of the values are at most as large as given ones.

use synod_proto::t_digest::v1::{Rank, RankRequest, RankResponse};

use super::{centroids, estimate, record};
use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::features::sketch;

impl Execute for RankRequest {
    type Response = RankResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<RankResponse> {
        sketch::check_count("values", self.values.len())?;
        self.values.iter().try_for_each(|value| centroids::check(*value))?;
        let centroids = record::read(view)?;
        let count = estimate::count(&centroids) as f64;
        let all_are = |value| centroids.iter().all(|centroid| centroid.mean == value);
        let ranks = self.values.iter().filter_map(|value| {
            let rank = estimate::rank(&centroids, *value)?;
            let share = if all_are(*value) { 0.5 } else { rank / count };
            Some(Rank { rank: rank.round() as u64, share })
        });
        Ok(RankResponse { ranks: ranks.collect() })
    }
}
