//! Counts how the deliveries of a queue or a consumer end.

use synod_proto::primitive::v1::DeliveryCounts;
use synod_types::PastFeature;

use crate::engine::context::Environment;

/// How a delivery or a message has ended.
#[derive(Clone, Copy)]
pub(crate) enum End {
    Succeeded,
    Failed,
    TimedOut,
    Expired,
    Dead,
}

/// Adds to one of the counts.
#[inline]
pub(crate) fn count(
    environment: &Environment<'_>,
    counts: &mut Option<DeliveryCounts>,
    end: End,
    added: u64,
) {
    if added == 0 || environment.replays_before(PastFeature::DeliveryCounts) {
        return;
    }
    let counts = counts.get_or_insert_default();
    let count = match end {
        End::Succeeded => &mut counts.succeeded,
        End::Failed => &mut counts.failed,
        End::TimedOut => &mut counts.timed_out,
        End::Expired => &mut counts.expired,
        End::Dead => &mut counts.dead,
    };
    *count = count.saturating_add(added);
}
