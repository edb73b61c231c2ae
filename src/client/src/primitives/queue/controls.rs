//! The pause, the maximum rate and the maximum age of dead letters.

use std::time::Duration;

use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::queue::v1 as wire;

use super::{Options, Queue};
use crate::clock::millis;
use crate::error::Result;
use crate::primitives::options;

/// All options of a queue, for [`Queue::configure_with`]. Those with a method here keep their stored values unless you set them.
///
/// ```
/// # use std::time::Duration;
/// use synod_client::queue::{Options, Settings};
///
/// let settings = Settings::from(Options { max_deliveries: 5, ..Options::default() }).max_rate(10).rate_period(Duration::from_secs(60));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub struct Settings(wire::Options);

impl From<Options> for Settings {
    fn from(Options { max_len, default_ttl, max_deliveries }: Options) -> Self {
        let shared = options::Options { max_len, default_ttl }.into_wire();
        let (max_len, default_ttl_ms) = (shared.max_len, shared.default_ttl_ms);
        Self(wire::Options { max_len, default_ttl_ms, max_deliveries, ..Default::default() })
    }
}

impl Settings {
    /// Allows this many deliveries in each period, to all workers together, evenly spaced. Up to 1,000,000. 0: no limit.
    pub fn max_rate(self, deliveries: u32) -> Self {
        Self(wire::Options { max_rate: Some(deliveries), ..self.0 })
    }

    /// Sets the period of the maximum rate, up to 24 hours. Zero: 1 second, as at first.
    pub fn rate_period(self, period: Duration) -> Self {
        Self(wire::Options {
            rate_period_ms: Some(millis(period).max(u64::from(!period.is_zero()))),
            ..self.0
        })
    }

    /// Removes each dead letter after this time. Zero: it stays.
    pub fn dead_max_age(self, age: Duration) -> Self {
        Self(wire::Options { dead_max_age_ms: Some(millis(age).max(u64::from(!age.is_zero()))), ..self.0 })
    }
}

impl Queue {
    /// As [`Queue::configure`], with a maximum rate or a maximum age of dead letters.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`](synod_types::ErrorCode::NotSupported) for these before feature level 5. See also [`Error`](crate::Error).
    pub async fn configure_with(&self, settings: Settings) -> Result<()> {
        self.handle.configure(OfType::Queue(settings.0)).await
    }

    /// Stops all deliveries until [`Queue::resume`], also after new options. The queue still accepts pushes, and running jobs
    /// continue. Returns whether it was paused before.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`](synod_types::ErrorCode::NotSupported) before feature level 5. See also [`Error`](crate::Error).
    pub async fn pause(&self) -> Result<bool> {
        self.set_paused(true).await
    }

    /// Ends a pause. Returns whether there was one.
    ///
    /// # Errors
    /// As [`Queue::pause`].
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
