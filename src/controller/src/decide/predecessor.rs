//! What a new group does about its predecessor: an earlier group with its name that has left a backup in the destination.
//!
//! The backup of the new group replaces that of the predecessor as the newest one. So the group starts without that data only if the
//! spec says so. The operator, `synod dev` and plain machines all decide here.

use synod_api::v1alpha1::{BackupSpec, PartitionGroupSpec};
use synod_backup::format_time;
use synod_proto::admin::v1::RestorePlan;
use synod_types::Error;

use crate::backup::Restore;

/// How a new group continues.
#[derive(Clone, Debug, PartialEq)]
pub enum Choice {
    /// It starts empty, or from the backup in `spec.bootstrap`.
    Proceed,
    /// It restores the end of the predecessor's backup.
    Restore(RestorePlan),
    /// It waits until the user has decided about this backup.
    Wait(RestorePlan),
}

/// Whether the host must look for a predecessor before it bootstraps a new group.
pub fn is_searched(spec: &PartitionGroupSpec) -> bool {
    spec.backup.as_ref().is_some_and(BackupSpec::looks_for_predecessor)
}

/// Decides with the result of that search. `requested` is what `spec.bootstrap` selects.
///
/// # Errors
/// That of the search, unless the user has selected a backup: a destination that is down or has forked must not prevent its restore.
pub fn choose(
    spec: &PartitionGroupSpec,
    requested: Option<&Restore>,
    found: Result<Option<RestorePlan>, Error>,
) -> Result<Choice, Error> {
    let found = if requested.is_some() { found.unwrap_or_default() } else { found? };
    let Some((backup, plan)) = spec.backup.as_ref().zip(found) else { return Ok(Choice::Proceed) };
    Ok(match requested {
        _ if backup.skip_restore.as_ref() == Some(&plan.backup_id) => Choice::Proceed,
        Some(restore) if restore.id == plan.backup_id || restore.time_ms >= plan.time_ms => Choice::Proceed,
        None if backup.restore_if_exists => Choice::Restore(plan),
        // Also if the manifest still has `spec.bootstrap` from the start of the predecessor.
        _ => Choice::Wait(plan),
    })
}

/// The backup of a predecessor, for users.
pub fn describe(plan: &RestorePlan) -> String {
    format!(
        "an earlier group with this name has left the backup {}, with writes until {}",
        plan.backup_id,
        format_time(plan.time_ms)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};
    use synod_types::ErrorCode;

    use super::*;

    fn spec(mut backup: Value) -> PartitionGroupSpec {
        backup["destination"] = json!({"url": "file:///a"});
        from_value(json!({"partitions": 1, "backup": backup})).unwrap()
    }

    fn plan(id: &str, time_ms: u64) -> RestorePlan {
        RestorePlan { backup_id: id.to_owned(), time_ms, ..RestorePlan::default() }
    }

    fn down() -> Error {
        Error::new(ErrorCode::Unavailable, "down")
    }

    #[test]
    fn bug_group_starts_empty_only_without_a_predecessor_or_with_its_id() {
        let found = plan("old", 7);
        for (backup, expected) in [
            (json!({}), Choice::Wait(found.clone())),
            (json!({"restoreIfExists": false}), Choice::Wait(found.clone())),
            (json!({"restoreIfExists": true}), Choice::Restore(found.clone())),
            (json!({"skipRestore": "old"}), Choice::Proceed),
            (json!({"skipRestore": "old", "restoreIfExists": true}), Choice::Proceed),
            (json!({"skipRestore": "older"}), Choice::Wait(found.clone())),
            (json!({"skipRestore": "older", "restoreIfExists": true}), Choice::Restore(found.clone())),
        ] {
            let spec = spec(backup);
            assert!(is_searched(&spec));
            assert_eq!(choose(&spec, None, Ok(Some(found.clone()))), Ok(expected), "{:?}", spec.backup);
            assert_eq!(choose(&spec, None, Ok(None)), Ok(Choice::Proceed));
            assert_eq!(choose(&spec, None, Err(down())), Err(down()));
        }
        assert!(!is_searched(&spec(json!({"skipRestore": "Always"}))));
        assert!(!is_searched(&from_value(json!({"partitions": 1})).unwrap()));
    }

    #[test]
    fn bug_requested_restore_waits_only_if_another_backup_is_newer() {
        let from = from_value(json!({"source": {"url": "file:///a"}})).unwrap();
        let requested = Restore::new(&from, &plan("first", 5));
        let choice = |backup, found| choose(&spec(backup), Some(&requested), found).unwrap();
        for found in [Ok(None), Ok(Some(plan("first", 9))), Ok(Some(plan("older", 4))), Err(down())] {
            assert_eq!(choice(json!({}), found), Choice::Proceed);
        }
        let newer = || Ok(Some(plan("second", 9)));
        assert_eq!(choice(json!({"restoreIfExists": true}), newer()), Choice::Wait(plan("second", 9)));
        assert_eq!(choice(json!({"skipRestore": "second"}), newer()), Choice::Proceed);
    }
}
