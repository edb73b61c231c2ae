//! How the partitions of a new group start: empty, or from a backup.
//!
//! The decision what to restore is part of each bootstrap configuration. Once it is stored, the restore continues whatever
//! the spec says. Before that, a spec without the field is invalid. So no partition starts empty.

use synod_api::Problem;
use synod_api::v1alpha1::{FromBackupSpec, PartitionGroupSpec};
use synod_types::{Error, ErrorCode, Limits};

use super::predecessor;
use crate::backup::{ABANDONED, Restore};
use crate::membership::{BootstrapConfiguration, NewMember};

/// The backup for which the host must get a decision before it bootstraps any partition.
pub fn undecided<'a>(spec: &'a PartitionGroupSpec, decided: Option<&Restore>) -> Option<&'a FromBackupSpec> {
    spec.backup_to_restore().filter(|_| decided.is_none())
}

/// Whether the host must get a decision before it bootstraps any partition. `has_begun`: it has stored the configuration of
/// a partition, and with it the decision about the [predecessor] of the group.
pub fn needs_decision(spec: &PartitionGroupSpec, decided: Option<&Restore>, has_begun: bool) -> bool {
    undecided(spec, decided).is_some() || !has_begun && predecessor::is_searched(spec)
}

/// The configuration to store for a partition. Without members, it only records that the partition exists.
pub fn configuration(
    spec: &PartitionGroupSpec,
    members: &[NewMember],
    limits: &Limits,
    decided: Option<&Restore>,
    now_ms: u64,
) -> Result<BootstrapConfiguration, Error> {
    if undecided(spec, decided).is_some() && !members.is_empty() {
        return Err(Error::new(ErrorCode::Internal, "cannot bootstrap before the backup is selected"));
    }
    let new = BootstrapConfiguration::new(members.to_vec(), spec.partitions, limits, now_ms)?;
    Ok(BootstrapConfiguration {
        accept_quorum: spec.protocol.accept_quorum,
        restore: decided.cloned(),
        ..new
    })
}

/// Why a changed spec is invalid. `was_requested`: the nodes were started for a restore.
pub fn problem(spec: &PartitionGroupSpec, decided: Option<&Restore>, was_requested: bool) -> Option<Problem> {
    match (spec.backup_to_restore(), decided) {
        (Some(from), Some(restore)) => {
            Some(Problem::new("spec.bootstrap.fromBackup", restore.conflict(from)?))
        }
        (None, None) if was_requested => Some(Problem::new("spec.bootstrap", ABANDONED)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_a_new_group_looks_for_its_predecessor() {
        let spec =
            from_value(json!({"partitions": 2, "backup": {"destination": {"url": "file:///a"}}})).unwrap();
        assert_eq!([false, true].map(|has_begun| needs_decision(&spec, None, has_begun)), [true, false]);
    }

    #[test]
    fn requested_restore_never_becomes_an_empty_start_or_another_restore() {
        let [plain, latest, other] = [None, Some("latest"), Some("2026-03-01T12:00:00Z")].map(|time| {
            let from = time.map(|time| json!({"fromBackup": {"source": {"url": "file:///a"}, "time": time}}));
            let spec = json!({"partitions": 3, "protocol": {"acceptQuorum": 2}, "bootstrap": from});
            from_value::<PartitionGroupSpec>(spec).unwrap()
        });
        let restore = Restore::new(latest.backup_to_restore().unwrap(), &Default::default());
        let member = json!({"id": 1, "node": "a", "peerAddress": "a:2", "clientAddress": "a:1"});
        let (members, limits) = ([from_value(member).unwrap()], Limits::default());
        for (spec, decided) in [(&plain, None), (&plain, Some(&restore)), (&latest, Some(&restore))] {
            let new = configuration(spec, &members, &limits, decided, 7).unwrap();
            assert_eq!((new.partitions, new.accept_quorum, new.restore.as_ref()), (3, Some(2), decided));
            assert_eq!(problem(spec, decided, decided.is_some()), None);
        }
        assert!(configuration(&latest, &members, &limits, None, 7).is_err());
        assert!(configuration(&latest, &[], &limits, None, 7).is_ok());
        assert_eq!(problem(&plain, None, true).unwrap().path, "spec.bootstrap");
        assert_eq!(problem(&other, Some(&restore), true).unwrap().path, "spec.bootstrap.fromBackup");
        assert_eq!(problem(&other, None, true), None);
    }
}
