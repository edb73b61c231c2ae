//! When to verify a backup.

use std::time::Duration;

use synod_api::v1alpha1::PartitionGroupSpec;

use crate::internal::backup::status::{self, Leaders};

/// Maximum time until a failed verification is repeated.
const RETRY: Duration = Duration::from_secs(3_600);

/// Whether a verification can start. It would fail until all partitions can be restored to the same time.
pub fn can_start(spec: &PartitionGroupSpec, leaders: &Leaders<'_>) -> bool {
    !spec.paused && status::of("", leaders, None, None).restorable_from.is_some()
}

/// Whether the next verification is due, `age` after the start of the last one. `is_retry`: it repeats a failed one.
pub fn is_due(interval: Duration, age: Duration, is_retry: bool) -> bool {
    age >= if is_retry { interval.min(RETRY) } else { interval }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use synod_proto::admin::v1::{BackupStatus, BackupWindow};

    use super::*;

    #[test]
    fn verification_starts_only_when_all_partitions_cover_the_same_time() {
        let spec = |paused| serde_json::from_value(json!({"partitions": 2, "paused": paused})).unwrap();
        let [early, late, long] = [(1, 2), (3, 4), (1, 4)].map(|(from_ms, until_ms)| BackupStatus {
            windows: vec![BackupWindow { from_ms, until_ms }],
            ..BackupStatus::default()
        });
        assert!(can_start(&spec(false), &[Some(&long), Some(&late)]));
        assert!(!can_start(&spec(true), &[Some(&long), Some(&late)]));
        for first in [None, Some(&BackupStatus::default()), Some(&early)] {
            assert!(!can_start(&spec(false), &[first, Some(&late)]), "{first:?}");
        }
    }
}
