//! The options and the pause of a queue.

use std::num::NonZeroU64;
use std::time::Duration;

use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::queue::v1 as wire;

use super::Queue;
use crate::clock::millis;
use crate::error::Result;
use crate::primitives::options;

/// Options of a queue. Changes apply to later requests. A lower maximum of deliveries also applies to ready messages.
///
/// ```
/// # use std::time::Duration;
/// use synod_client::queue::Options;
///
/// let options = Options {
///     max_deliveries: 5,
///     max_rate: Some(10),
///     rate_period: Some(Duration::from_secs(60)),
///     ..Options::default()
/// };
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Maximum number of messages, with delayed and received ones and dead letters. Pushing more fails with
    /// [`ErrorCode::ResourceExhausted`](synod_types::ErrorCode::ResourceExhausted).
    pub max_len: Option<NonZeroU64>,
    /// The default of [`Push::ttl`](super::Push::ttl).
    pub default_ttl: Option<Duration>,
    /// The default of [`Receive::max_deliveries`](super::Receive::max_deliveries). 0: no limit.
    pub max_deliveries: u32,
    /// Allows this many deliveries in each period, to all workers together, evenly spaced. Up to 1,000,000. 0: no limit.
    /// `None` keeps the stored rate.
    pub max_rate: Option<u32>,
    /// The period of the maximum rate, up to 24 hours. Zero: 1 second, as at first. `None` keeps the stored period.
    pub rate_period: Option<Duration>,
    /// Removes each dead letter after this time. Zero: it stays. `None` keeps the stored age.
    pub dead_max_age: Option<Duration>,
}

impl Options {
    fn into_wire(self) -> wire::Options {
        let shared = options::Options { max_len: self.max_len, default_ttl: self.default_ttl }.into_wire();
        wire::Options {
            max_len: shared.max_len,
            default_ttl_ms: shared.default_ttl_ms,
            max_deliveries: self.max_deliveries,
            max_rate: self.max_rate,
            rate_period_ms: self.rate_period.map(millis),
            dead_max_age_ms: self.dead_max_age.map(millis),
        }
    }
}

impl Queue {
    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Queue(options.into_wire())).await
    }

    /// Stops all deliveries until [`Queue::resume`], also after new options. The queue still accepts pushes, and running jobs
    /// continue. Returns whether it was paused before.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn pause(&self) -> Result<bool> {
        self.set_paused(true).await
    }

    /// Ends a pause. Returns whether there was one.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn resume(&self) -> Result<bool> {
        self.set_paused(false).await
    }

    async fn set_paused(&self, paused: bool) -> Result<bool> {
        let request = Write::QueueSetPaused(wire::SetPausedRequest { primitive: None, paused });
        let response: wire::SetPausedResponse =
            self.handle.write(self.handle.name_partition(), request).await?;
        Ok(response.was_paused)
    }
}
