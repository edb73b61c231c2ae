//! When and why a message of a queue or stream has failed.

use std::time::{Duration, SystemTime};

use synod_proto::primitive::v1 as wire;
use synod_proto::primitive::v1::delivery_failure::Cause;

/// When and why a delivery has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeliveryFailure {
    /// The time of the partition.
    pub time: SystemTime,
    /// What happened to the last delivery.
    pub cause: FailureCause,
}

/// Why a delivery has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureCause {
    /// A client rejected the last delivery.
    Rejected,
    /// No client acknowledged the last delivery in time.
    TimedOut,
    /// A client [terminated](crate::stream::Delivery::terminate) the message.
    Terminated,
    /// The maximum of deliveries was lowered after the last delivery.
    LimitLowered,
    /// A cause of a later version.
    Unknown,
}

/// How the deliveries of a queue or a consumer have ended. The numbers only rise while it exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeliveryCounts {
    /// Acknowledged deliveries.
    pub succeeded: u64,
    /// Deliveries that a client has reported as failed.
    pub failed: u64,
    /// Deliveries that no client has ended in time.
    pub timed_out: u64,
    /// Messages whose TTL has ended. For a consumer: messages that the stream has removed while they were pending, or because
    /// of a limit before their delivery.
    pub expired: u64,
    /// Messages that have become dead letters.
    pub dead: u64,
}

impl DeliveryCounts {
    pub(super) fn from_wire(counts: Option<wire::DeliveryCounts>) -> Self {
        let wire::DeliveryCounts { succeeded, failed, timed_out, expired, dead } = counts.unwrap_or_default();
        Self { succeeded, failed, timed_out, expired, dead }
    }
}

impl DeliveryFailure {
    /// A failure for an [imported record](crate::queue::Push::records).
    pub const fn new(time: SystemTime, cause: FailureCause) -> Self {
        Self { time, cause }
    }

    pub(super) fn into_wire(self) -> wire::DeliveryFailure {
        let cause = match self.cause {
            FailureCause::Rejected => Cause::Rejected,
            FailureCause::TimedOut => Cause::TimedOut,
            FailureCause::Terminated => Cause::Terminated,
            FailureCause::LimitLowered => Cause::LimitLowered,
            FailureCause::Unknown => Cause::Unspecified,
        };
        wire::DeliveryFailure { time_ms: crate::clock::unix_millis(self.time), cause: cause.into() }
    }

    pub(super) fn from_wire(failure: wire::DeliveryFailure) -> Self {
        let cause = match failure.cause() {
            Cause::Rejected => FailureCause::Rejected,
            Cause::TimedOut => FailureCause::TimedOut,
            Cause::Terminated => FailureCause::Terminated,
            Cause::LimitLowered => FailureCause::LimitLowered,
            Cause::Unspecified => FailureCause::Unknown,
        };
        Self { time: SystemTime::UNIX_EPOCH + Duration::from_millis(failure.time_ms), cause }
    }
}
