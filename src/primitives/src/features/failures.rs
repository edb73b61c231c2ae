//! When and why a message of a queue or stream has failed.

use synod_proto::primitive::v1::DeliveryFailure;
pub(crate) use synod_proto::primitive::v1::delivery_failure::Cause;
use synod_types::internal::Feature;

use crate::engine::context::Environment;

/// A failure at this moment, if the feature level stores it.
pub(crate) fn now(environment: &Environment<'_>, cause: Cause) -> Option<DeliveryFailure> {
    let failure = DeliveryFailure { time_ms: environment.wall_ms(), cause: cause.into() };
    environment.has(Feature::FailureCauses).then_some(failure)
}
