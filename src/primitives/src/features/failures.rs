//! When, where and why a message of a queue or stream has failed.

use synod_proto::primitive::v1::DeliveryFailure;
pub(crate) use synod_proto::primitive::v1::delivery_failure::Cause;
use synod_types::PastFeature;

use crate::engine::bounds;
use crate::engine::context::{Environment, Outcome};

/// The last error of a message whose timeout has ended.
pub(crate) const TIMED_OUT: &str = "not acknowledged in time";

const ERROR_BYTES_MAX: usize = 1_024;
const WORKER_BYTES_MAX: u64 = 128;

/// A failure at this moment.
pub(crate) fn now(environment: &Environment<'_>, cause: Cause) -> Option<DeliveryFailure> {
    if environment.replays_before(PastFeature::FailureCauses) {
        return None;
    }
    Some(DeliveryFailure { time_ms: environment.wall_ms(), cause: cause.into() })
}

/// The part of an error that is stored.
pub(crate) fn error_text(error: &str) -> String {
    (0..=ERROR_BYTES_MAX.min(error.len()))
        .rev()
        .find_map(|end| error.get(..end))
        .unwrap_or_default()
        .to_owned()
}

/// Checks the name of a receiver, which can be empty.
pub(crate) fn check_worker(worker: &str) -> Outcome<()> {
    Ok(bounds::text("worker", worker, WORKER_BYTES_MAX)?)
}

/// What a delivery stores of the ID of its request. Never 0. It is persisted, so it never changes.
pub(crate) fn request_tag(request_id: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(request_id.as_bytes()).max(1)
}
