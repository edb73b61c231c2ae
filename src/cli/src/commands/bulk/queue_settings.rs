//! The pause and the options of a queue in an export.

use std::num::NonZeroU64;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_client::queue::{self, Options};
use synod_client::{Queue, Result};

use crate::progress::notice;

/// The aliases are the names in stored options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Settings {
    paused: bool,
    #[serde(alias = "maxLen")]
    max_len: u64,
    #[serde(alias = "defaultTtlMs")]
    default_ttl_ms: u64,
    #[serde(alias = "maxDeliveries")]
    max_deliveries: u32,
    #[serde(alias = "maxRate")]
    max_rate: u32,
    #[serde(alias = "ratePeriodMs")]
    rate_period_ms: u64,
    #[serde(alias = "deadMaxAgeMs")]
    dead_max_age_ms: u64,
}

impl Settings {
    /// `None` if the queue has no options and is not paused.
    pub(super) async fn read(queue: Queue) -> Result<Option<Self>> {
        let stored = serde_json::to_value(queue.stored_options().await?).unwrap_or_default();
        let options = stored.get("queue").and_then(|options| Self::deserialize(options).ok());
        let settings = Self { paused: queue.summary().await?.paused, ..options.unwrap_or_default() };
        Ok(Some(settings).filter(|it| *it != Self::default()))
    }

    /// Like an undo, this keeps the options that a queue has, and ends no pause.
    pub(super) async fn write(self, queue: &Queue) -> Result<()> {
        if self.paused {
            queue.pause().await?;
            notice(&format!("note: queue {:?} is now paused, as in the file", queue.name()));
        }
        if (Self { paused: false, ..self }) == Self::default() {
            return Ok(());
        }
        if queue.stored_options().await?.is_some() {
            notice(&format!("note: queue {:?} keeps its options, and gets none of the file", queue.name()));
            return Ok(());
        }
        let max_len = NonZeroU64::new(self.max_len);
        let default_ttl = (self.default_ttl_ms > 0).then(|| Duration::from_millis(self.default_ttl_ms));
        let mut settings =
            queue::Settings::from(Options { max_len, default_ttl, max_deliveries: self.max_deliveries });
        // These need feature level 5, also if they are 0.
        if self.max_rate > 0 || self.dead_max_age_ms > 0 {
            settings = settings
                .max_rate(self.max_rate)
                .rate_period(Duration::from_millis(self.rate_period_ms))
                .dead_max_age(Duration::from_millis(self.dead_max_age_ms));
        }
        queue.configure_with(settings).await
    }
}
