//! The feature level of a partition that a test has bootstrapped without a controller.

use std::time::{Duration, Instant};

use synod_client::admin::{Admin, ReplicaName};
use synod_types::FeatureLevel;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Raises a partition to the latest feature level, as soon as one of these nodes leads it.
pub async fn raise_feature_level(admins: &[Admin], replica: ReplicaName<'_>) {
    let started = Instant::now();
    for admin in admins.iter().cycle() {
        match admin.raise_feature_level(replica, FeatureLevel::LATEST).await {
            Ok(()) => return,
            Err(error) => assert!(started.elapsed() < TIMEOUT, "cannot raise the feature level: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
