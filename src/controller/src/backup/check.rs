//! Finds the settings of backups with which a node would not start.

use synod_api::Problem;
use synod_api::v1alpha1::{PartitionGroupSpec, StoreSpec};
use synod_backup::{Credentials, Location, Settings};

/// The first problem of `spec.backup` and `spec.bootstrap` that the rules of the custom resource do not find. Accesses no
/// store.
pub fn check(spec: &PartitionGroupSpec) -> Option<Problem> {
    let of_backup = spec.backup.as_ref().and_then(|backup| {
        let error = Settings::new(location(&backup.destination), "id").check().err()?;
        Some(Problem::new("spec.backup.destination", error.message()))
    });
    of_backup.or_else(|| {
        let from = spec.backup_to_restore()?;
        match location(&from.source).check() {
            Ok(()) => Some(Problem::new("spec.bootstrap.fromBackup.time", from.time_ms().err()?)),
            Err(error) => Some(Problem::new("spec.bootstrap.fromBackup.source", error.message())),
        }
    })
}

fn location(store: &StoreSpec) -> Location {
    let mut location = Location::new(store.directory().map_or_else(|| store.full_url(), str::to_owned));
    location.credentials = Credentials::Directory("unused".into());
    location
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn file_as_destination_invalid_endpoint_and_missing_date_are_found() {
        let path = |field: &str, value: Value| {
            check(&serde_json::from_value(json!({"partitions": 1, field: value})).unwrap()).map(|it| it.path)
        };
        let file = json!({"url": "file:///a.synod"});
        assert_eq!(path("backup", json!({"destination": file})).unwrap(), "spec.backup.destination");
        assert_eq!(path("bootstrap", json!({"fromBackup": {"source": file}})), None);
        let from = json!({"fromBackup": {"source": {"url": "s3://a", "endpoint": "http://a:port"}}});
        assert_eq!(path("bootstrap", from).unwrap(), "spec.bootstrap.fromBackup.source");
        let from = json!({"fromBackup": {"source": file, "time": "2026-02-30T00:00:00Z"}});
        assert_eq!(path("bootstrap", from).unwrap(), "spec.bootstrap.fromBackup.time");
    }
}
