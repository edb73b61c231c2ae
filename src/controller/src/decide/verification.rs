//! When to verify a backup.

use std::time::Duration;

use synod_api::v1alpha1::PartitionGroupSpec;
use synod_proto::admin::v1::BackupStatus;

use crate::backup::status::{self, Leaders};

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

/// As [`is_due`], for a host that knows only the report of a leader, and when it has started its last verification. One that has
/// left no result in the store has failed.
pub fn is_due_by_report(interval: Duration, leader: &BackupStatus, started_ms: u64, now_ms: u64) -> bool {
    let age = Duration::from_millis(now_ms.saturating_sub(leader.verified_ms.max(started_ms)));
    is_due(interval, age, !leader.verification_problem.is_empty() || leader.verified_ms < started_ms)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use synod_proto::admin::v1::BackupWindow;

    use super::*;

    #[test]
    fn verification_is_daily_by_default_and_hourly_after_a_failure() {
        const HOUR_MS: u64 = 3_600_000;
        let interval = |value: Option<&str>| {
            let backup = json!({"destination": {"url": "file:///a"}, "verifyInterval": value});
            serde_json::from_value::<synod_api::v1alpha1::BackupSpec>(backup).unwrap().verify_interval()
        };
        assert_eq!(interval(Some("Never")), None);
        let first_due_hour = |verified_hour: u64, problem: &str, started_hour: u64| {
            let verified_ms = verified_hour * HOUR_MS;
            let leader =
                BackupStatus { verified_ms, verification_problem: problem.to_owned(), ..Default::default() };
            (100..200).find(|hour| {
                is_due_by_report(interval(None).unwrap(), &leader, started_hour * HOUR_MS, hour * HOUR_MS)
            })
        };
        assert_eq!(first_due_hour(0, "", 0), Some(100));
        assert_eq!(first_due_hour(100, "", 99), Some(124));
        assert_eq!(first_due_hour(100, "damaged", 99), Some(101));
        assert_eq!(first_due_hour(90, "", 100), Some(101), "it was killed");
    }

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
