//! `status.backup` and the condition `BackedUp`, from the reports of the leaders.

use jiff::Timestamp;
use synod_api::conditions::reasons;
use synod_api::v1alpha1::{BackupGap, BackupStatus, Verification};
use synod_backup::format_time;
use synod_proto::admin::v1 as wire;

use crate::message::{self, Problem, join_names, summarize};

/// The end of the window moves constantly. Alone, it changes the status only after this time.
const UNTIL_STEP_SECONDS: i64 = 60;

/// What the leader of each partition reports, in the order of the partitions.
pub type Leaders<'a> = [Option<&'a wire::BackupStatus>];

/// The partitions that report no window.
pub fn starting(leaders: &Leaders<'_>) -> Vec<String> {
    let partitions = leaders.iter().enumerate().filter(|(_, it)| it.is_none_or(|it| it.windows.is_empty()));
    partitions.map(|(partition, _)| partition.to_string()).collect()
}

fn truncated(text: &str) -> String {
    message::truncated(text, message::BYTES_MAX)
}

/// How far the backup of a leader is behind, if it is. It is rounded down, so that a status does not change with each look.
pub fn age(leader: &wire::BackupStatus) -> Option<String> {
    let seconds = leader.behind_ms / 1_000;
    let step = [3_600, 600, 60, 10].into_iter().find(|step| seconds >= 2 * step).unwrap_or(1);
    let age = jiff::SignedDuration::from_secs((seconds / step * step).cast_signed());
    (leader.behind_ms > 0).then(|| format!("{age:#}"))
}

/// That age, with its cause if the uploads do not fail.
pub fn behind(leader: &wire::BackupStatus) -> Option<String> {
    age(leader).map(|age| {
        format!("the backup is {age} behind, because the store takes the writes too slowly: check the store and the network")
    })
}

fn second_of(time: &str) -> i64 {
    time.parse().map_or(0, Timestamp::as_second)
}

/// The status of a backup. `scheduled` is the outcome of the last scheduled verification, which might not be in the store.
pub fn of(
    id: &str,
    leaders: &Leaders<'_>,
    scheduled: Option<Verification>,
    earlier: Option<&BackupStatus>,
) -> BackupStatus {
    let earlier = earlier.filter(|earlier| earlier.id == id).cloned().unwrap_or_default();
    let mut status = earlier.clone();
    id.clone_into(&mut status.id);
    let recorded = leaders.iter().flatten().filter(|it| it.verified_ms > 0).max_by_key(|it| it.verified_ms);
    let recorded = recorded.map(|it| {
        let problem = Some(truncated(&it.verification_problem)).filter(|problem| !problem.is_empty());
        Verification::new(format_time(it.verified_ms), problem)
    });
    let verifications = [status.last_verification.take(), scheduled, recorded].into_iter().flatten();
    status.last_verification = verifications.max_by_key(|it| second_of(&it.time));
    // Without all leaders, the last known window is the best information.
    let Some(all) = leaders.iter().copied().collect::<Option<Vec<_>>>() else { return status };
    let windows = synod_backup::common_windows(&all.iter().map(|it| it.windows.clone()).collect::<Vec<_>>());
    status.restorable_from = windows.first().map(|window| format_time(window.from_ms));
    status.last_base = all.iter().map(|it| it.last_base_ms).min().filter(|ms| *ms > 0).map(format_time);
    let gaps = windows.iter().zip(windows.iter().skip(1));
    let gaps = gaps.skip(windows.len().saturating_sub(1 + BackupStatus::GAPS_MAX as usize));
    status.gaps = gaps
        .map(|(before, after)| BackupGap::new(format_time(before.until_ms), format_time(after.from_ms)))
        .collect();
    let until = windows.last().map(|window| format_time(window.until_ms));
    let step = until.as_deref().zip(earlier.restorable_until.as_deref());
    let is_small =
        step.is_some_and(|(new, old)| (0..UNTIL_STEP_SECONDS).contains(&(second_of(new) - second_of(old))));
    if !is_small || status != earlier {
        status.restorable_until = until;
    }
    status
}

/// The reason and the message of the condition `BackedUp`, which is true with the reason `Current`. `obstacle` is why no
/// verification can run.
pub fn reason(
    leaders: &Leaders<'_>,
    status: &BackupStatus,
    obstacle: Option<String>,
) -> (&'static str, String) {
    let of_leader = |(partition, leader): (u32, &Option<&wire::BackupStatus>)| {
        let problem = leader.map(|it| it.problem.clone()).filter(|problem| !problem.is_empty())?;
        Some(Problem { partition, problem, next: None })
    };
    let problems: Vec<_> = (0..).zip(leaders).filter_map(of_leader).collect();
    let of_slow = |(partition, leader): (u32, &Option<&wire::BackupStatus>)| {
        Some(Problem { partition, problem: behind((*leader)?)?, next: None })
    };
    let slow: Vec<_> = (0..).zip(leaders).filter_map(of_slow).collect();
    let unverified = obstacle.or_else(|| status.last_verification.as_ref()?.message.clone());
    let starting = starting(leaders);
    match unverified {
        _ if !problems.is_empty() => (reasons::UPLOAD_FAILED, summarize("", &problems)),
        _ if !slow.is_empty() => (reasons::BEHIND, summarize("", &slow)),
        Some(problem) => (reasons::VERIFICATION_FAILED, truncated(&problem)),
        None if starting.is_empty() => (reasons::CURRENT, "all partitions upload their writes".to_owned()),
        None => (
            reasons::STARTING,
            format!("partitions without a leader or a first base: {}", join_names(&starting)),
        ),
    }
}

/// As [`reason`], and whether the condition is true. `decided` is the ID of the backup that the group has restored, or else skipped.
pub fn condition(
    leaders: &Leaders<'_>,
    status: &BackupStatus,
    obstacle: Option<String>,
    decided: Option<&str>,
) -> (bool, &'static str, String) {
    let (reason, message) = reason(leaders, status, obstacle);
    let first = |text: fn(&wire::BackupStatus) -> &String| {
        leaders.iter().flatten().map(|it| text(it)).find(|it| !it.is_empty()).map(|it| truncated(it))
    };
    // A fork is also the cause if a verification fails.
    if let Some(fork) =
        first(|it| &it.fork).filter(|_| [reasons::CURRENT, reasons::VERIFICATION_FAILED].contains(&reason))
    {
        return (reason == reasons::CURRENT, reasons::FORKED, fork);
    }
    if let Some(later) = first(|it| &it.later_writes).filter(|_| reason == reasons::CURRENT) {
        return (true, reasons::LATER_WRITES, later);
    }
    let is_ignored =
        |it: &&wire::BackupStatus| !it.earlier_id.is_empty() && Some(it.earlier_id.as_str()) != decided;
    match leaders.iter().copied().flatten().find(is_ignored) {
        Some(wire::BackupStatus { earlier_id, earlier_until_ms, .. }) if reason == reasons::CURRENT => {
            let message = format!(
                "the group has not started from the backup {earlier_id}, which an earlier group with this name has written until \
                 {}: to use that data, create a group with spec.bootstrap.fromBackup and this ID; spec.backup.restoreIfExists \
                 does that after each loss",
                format_time(*earlier_until_ms)
            );
            (true, reasons::EARLIER_BACKUP, message)
        }
        _ => match status.gaps.last().filter(|_| reason == reasons::CURRENT) {
            Some(gap) => (
                true,
                reason,
                format!("{message}, but the backup has a gap from {} to {}", gap.from, gap.until),
            ),
            None => (reason == reasons::CURRENT, reason, message),
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A leader with these windows, in seconds.
    fn leader(windows: &[(u64, u64)]) -> wire::BackupStatus {
        let window = |(from, until): &(u64, u64)| wire::BackupWindow {
            from_ms: from * 1_000,
            until_ms: until * 1_000,
        };
        wire::BackupStatus {
            windows: windows.iter().map(window).collect(),
            last_base_ms: 9_000,
            ..Default::default()
        }
    }

    fn reason(leaders: &Leaders<'_>, scheduled: Option<&Verification>) -> String {
        let (reason, message) = super::reason(leaders, &of("id", leaders, scheduled.cloned(), None), None);
        format!("{reason}: {message}")
    }

    #[test]
    fn window_is_common_to_all_partitions_and_its_end_moves_once_a_minute() {
        let status = |until, earlier: Option<&BackupStatus>| {
            let (a, b) = (leader(&[(1, 20), (30, until)]), leader(&[(5, 999)]));
            of("id", &[Some(&a), Some(&b)], None, earlier)
        };
        let first = status(40, None);
        let expected = json!({
            "id": "id",
            "restorableFrom": "1970-01-01T00:00:05Z",
            "restorableUntil": "1970-01-01T00:00:40Z",
            "lastBase": "1970-01-01T00:00:09Z",
            "gaps": [{"from": "1970-01-01T00:00:20Z", "until": "1970-01-01T00:00:30Z"}],
        });
        assert_eq!(json!(first), expected);
        assert_eq!(status(99, Some(&first)), first);
        assert_eq!(status(100, Some(&first)).restorable_until.unwrap(), "1970-01-01T00:01:40Z");
        assert_eq!(status(35, Some(&first)).restorable_until.unwrap(), "1970-01-01T00:00:35Z");
        assert_eq!(of("id", &[None, None], None, Some(&first)), first, "during an election");
    }

    #[test]
    fn true_condition_names_a_gap_and_an_earlier_backup_that_was_not_restored() {
        let message = |leader, restored| {
            let (is_true, reason, message) =
                condition(&[Some(leader)], &of("id", &[Some(leader)], None, None), None, restored);
            format!("{is_true} {reason}: {message}")
        };
        let new = wire::BackupStatus { earlier_id: "old".into(), ..leader(&[(1, 2), (3, 4)]) };
        for restored in [None, Some("older")] {
            assert!(
                message(&new, restored)
                    .starts_with("true EarlierBackup: the group has not started from the backup old,")
            );
        }
        let gap = "true Current: all partitions upload their writes, but the backup has a gap from 1970-01-01T00:00:02Z";
        assert!(message(&new, Some("old")).starts_with(gap));
    }

    #[test]
    fn condition_names_a_fork_later_writes_and_the_age_of_a_slow_backup() {
        let message = |leader: &wire::BackupStatus| {
            let leaders = [Some(leader)];
            let (is_true, reason, message) = condition(&leaders, &of("id", &leaders, None, None), None, None);
            format!("{is_true} {reason}: {message}")
        };
        let mut leader = wire::BackupStatus { later_writes: "later".into(), ..leader(&[(1, 2)]) };
        assert_eq!(message(&leader), "true LaterWrites: later");
        leader.fork = "forked".into();
        assert_eq!(message(&leader), "true Forked: forked");
        leader.behind_ms = 70_500;
        assert!(message(&leader).starts_with("false Behind: partition 0: the backup is 1m 10s behind"));
    }

    #[test]
    fn condition_names_the_most_severe_problem() {
        let good = leader(&[(1, 2)]);
        assert_eq!(reason(&[Some(&good)], None), "Current: all partitions upload their writes");
        let waiting = reason(&[Some(&good), None, Some(&leader(&[]))], None);
        assert_eq!(waiting, "Starting: partitions without a leader or a first base: 1, 2");
        let killed = Verification::new(format_time(5_000), Some("killed".to_owned()));
        assert_eq!(reason(&[Some(&good)], Some(&killed)), "VerificationFailed: killed");
        let damaged =
            wire::BackupStatus { verified_ms: 5_500, verification_problem: "damaged".into(), ..good.clone() };
        assert_eq!(reason(&[Some(&damaged)], Some(&killed)), "VerificationFailed: damaged");
        let verified = wire::BackupStatus { verified_ms: 9_000, ..good.clone() };
        assert!(reason(&[Some(&verified)], Some(&killed)).starts_with("Current"));
        let full = wire::BackupStatus { problem: "full".into(), ..good.clone() };
        assert_eq!(reason(&[Some(&damaged), Some(&full)], None), "UploadFailed: partition 1: full");
    }
}
