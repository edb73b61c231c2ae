//! The environment variables that pass `spec.backup` and `spec.bootstrap` to `synod node` and `synod backup verify`.
//! They name the directories of Secrets, and never have their content.

use synod_api::v1alpha1::{BackupSpec, EncryptionSpec, PartitionGroupSpec, StoreSpec};

/// The start of the names of the variables for `spec.backup`.
pub const BACKUP: &str = "SYNOD_BACKUP_";

/// The start of the names of the variables for `spec.bootstrap.fromBackup`.
pub const RESTORE: &str = "SYNOD_RESTORE_";

/// Where a process finds the Secrets and directories that a spec names.
pub trait Paths {
    /// The directory that has a file for each entry of a Secret.
    fn secret(&self, name: &str) -> String;

    /// The path of a store that is a directory, from the path in its URL and its volume claim.
    fn directory(&self, path: &str, claim: Option<&str>) -> String;
}

/// The variables of a node. `id` is the name under which the group stores its backup.
pub fn of_node(spec: &PartitionGroupSpec, id: &str, paths: &impl Paths) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    if let Some(backup) = &spec.backup {
        variables.extend(of_verification(backup, id, paths));
        let schedule = [
            ("BASE_INTERVAL_SECONDS", backup.base_interval()),
            ("RETENTION_SECONDS", backup.retention()),
            ("UPLOAD_INTERVAL_SECONDS", backup.upload_interval()),
        ];
        variables.extend(named(
            BACKUP,
            schedule.map(|(name, time)| (name, time.map(|it| it.as_secs().to_string()))),
        ));
    }
    if let Some(restore) = spec.backup_to_restore() {
        variables.extend(of_store(RESTORE, &restore.source, restore.encryption.as_ref(), paths));
    }
    variables
}

/// The variables with which `synod backup verify` reads the backup of a group.
pub fn of_verification(backup: &BackupSpec, id: &str, paths: &impl Paths) -> Vec<(String, String)> {
    let store = of_store(BACKUP, &backup.destination, backup.encryption.as_ref(), paths);
    store.into_iter().chain(named(BACKUP, [("ID", Some(id.to_owned()))])).collect()
}

fn of_store(
    prefix: &str,
    store: &StoreSpec,
    encryption: Option<&EncryptionSpec>,
    paths: &impl Paths,
) -> Vec<(String, String)> {
    let directory = store.directory().map(|path| paths.directory(path, store.volume_claim_name.as_deref()));
    let identity = store.uses_workload_identity().then(|| "workload-identity".to_owned());
    let values = [
        ("URL", Some(directory.unwrap_or_else(|| store.full_url()))),
        ("CREDENTIALS", store.secret_name().map(|name| paths.secret(name)).or(identity)),
        ("KEYS", encryption.map(|encryption| paths.secret(&encryption.secret_name))),
        (
            "REQUIRE_ENCRYPTION",
            encryption.and_then(|encryption| encryption.required).map(|required| required.to_string()),
        ),
    ];
    named(prefix, values)
}

fn named<const N: usize>(prefix: &str, values: [(&str, Option<String>); N]) -> Vec<(String, String)> {
    values.into_iter().filter_map(|(name, value)| Some((format!("{prefix}{name}"), value?))).collect()
}
