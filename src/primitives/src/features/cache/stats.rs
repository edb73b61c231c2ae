//! `stats`: the statistics of a cache that are part of the state. The replica adds those of its reads.

use synod_proto::primitive::v1::StatsResponse;

use super::Cache;
use crate::engine::context::{Outcome, View};

pub(crate) fn stats(view: &View<'_>) -> Outcome<StatsResponse> {
    let Some(cache) = Cache::read(view.store, view.primitive)? else { return Ok(StatsResponse::default()) };
    let Cache { entries, bytes, evictions, expirations, .. } = cache;
    Ok(StatsResponse { entries, bytes, evictions, expirations, hits: 0, misses: 0 })
}
