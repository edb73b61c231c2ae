//! How the deliveries of a queue or a consumer have ended, for output.

use serde::Serialize;
use synod_client::DeliveryCounts;

#[derive(Serialize)]
pub(super) struct Outcomes {
    succeeded: u64,
    failed: u64,
    timed_out: u64,
    pub(super) expired: u64,
    dead: u64,
}

impl From<DeliveryCounts> for Outcomes {
    fn from(DeliveryCounts { succeeded, failed, timed_out, expired, dead, .. }: DeliveryCounts) -> Self {
        Self { succeeded, failed, timed_out, expired, dead }
    }
}

impl Outcomes {
    pub(super) const fn has_failures(&self) -> bool {
        self.failed > 0 || self.timed_out > 0 || self.expired > 0 || self.dead > 0
    }

    pub(super) fn text(&self) -> String {
        let Self { succeeded, failed, timed_out, expired, dead } = self;
        format!(
            "so far {succeeded} succeeded, {failed} failed, {timed_out} timed out, {expired} expired and {dead} died"
        )
    }
}
