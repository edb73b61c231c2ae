//! `backup` and `bootstrap` in the file of a group: the options of its nodes, and the protection of earlier backups.

use std::time::Duration;

use synod_controller::backup::Restore;
use synod_controller::backup::variables::{self, Paths};
use synod_controller::decide::predecessor::{self, Choice};
use synod_proto::admin::v1::{PlanRestoreRequest, RestorePlan};
use synod_types::{Error, ErrorCode};

use crate::file::GroupFile;
use crate::invalid;
use crate::survey::Machines;

/// Time limit for a look into the destination, for which a node lists the store and reads the headers of many objects.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

impl Paths for GroupFile {
    fn secret(&self, name: &str) -> String {
        self.dir.join("secrets").join(name).display().to_string()
    }

    fn directory(&self, path: &str, _claim: Option<&str>) -> String {
        path.to_owned()
    }
}

impl GroupFile {
    /// The options of `synod node` for `backup` and `bootstrap`, each as `--name=value`.
    pub(crate) fn backup_options(&self) -> Vec<String> {
        let id = self.backup_id.as_deref().unwrap_or_default();
        let all = variables::of_node(&self.spec, id, self);
        let option = |name: &str| name.trim_start_matches("SYNOD_").to_lowercase().replace('_', "-");
        // No controller starts verifications, so the nodes do.
        let interval = self.spec.backup.as_ref().and_then(synod_api::v1alpha1::BackupSpec::verify_interval);
        let verification = interval.map(|it| format!("--backup-verify-interval-seconds={}", it.as_secs()));
        all.iter().map(|(name, value)| format!("--{}={value}", option(name))).chain(verification).collect()
    }
}

impl Machines {
    /// Lets the first node select what to restore, and look in the destination with `if_exists`. Changes nothing.
    pub(crate) async fn plan_restore(
        &mut self,
        id: &str,
        time_ms: Option<u64>,
        if_exists: bool,
        time_limit: Duration,
    ) -> Result<RestorePlan, Error> {
        let first = self.listed.first_key_value().map(|(node, address)| (node.clone(), address.clone()));
        let (node, address) = first.ok_or_else(|| invalid("the group has no node"))?;
        let request =
            PlanRestoreRequest { group: self.group.clone(), backup_id: id.to_owned(), time_ms, if_exists };
        let planned = self.channel(&address)?.plan_restore(request, time_limit).await;
        planned.map_err(|error| Error::new(error.code(), format!("node {node}: {}", error.message())))
    }

    /// The end of the backup with an ID in the destination. It has no cuts if there is none.
    pub(crate) async fn end_of_backup(&mut self, id: &str) -> Result<RestorePlan, Error> {
        self.plan_restore(id, None, true, CHECK_TIMEOUT).await
    }

    /// Fails unless a new group can start next to the backups of earlier groups with its name. `requested` is what it restores.
    pub(crate) async fn check_predecessor(
        &mut self,
        file: &GroupFile,
        requested: Option<&Restore>,
    ) -> Result<(), Error> {
        if !predecessor::is_searched(&file.spec) {
            return Ok(());
        }
        let found = self.plan_restore("", None, true, CHECK_TIMEOUT).await;
        let found = found.map(|plan| Some(plan).filter(|plan| !plan.cuts.is_empty()));
        match predecessor::choose(&file.spec, requested, found) {
            Ok(Choice::Proceed) => Ok(()),
            Ok(Choice::Restore(plan) | Choice::Wait(plan)) => {
                let message = format!(
                    "backup: {}: to restore it, set bootstrap.fromBackup with this ID, and restart the nodes; to start without its \
                     data, set backup.skipRestore to this ID",
                    predecessor::describe(&plan)
                );
                Err(Error::new(ErrorCode::AlreadyExists, message))
            }
            Err(error) => {
                let message = format!(
                    "backup: cannot check for the backup of an earlier group: {}; to start empty without the check, set \
                     backup.skipRestore to Always, and remove it after the start",
                    error.message()
                );
                Err(Error::new(error.code(), message))
            }
        }
    }

    /// Under the ID of an earlier group, a new one would get no backup.
    pub(crate) async fn check_backup_id_is_unused(&mut self, file: &GroupFile) -> Result<(), Error> {
        let Some(id) = &file.backup_id else { return Ok(()) };
        let earlier = match self.end_of_backup(id).await {
            Ok(plan) if plan.cuts.is_empty() => return Ok(()),
            Ok(plan) => format!("\"{}\"", plan.group),
            // The response of release `feb2c603`.
            Err(error) if error.code() == ErrorCode::NotFound => return Ok(()),
            Err(error) if error.code() == ErrorCode::Corrupt => format!("({})", error.message()),
            Err(error) => return Err(error.context("backup: cannot check that the ID is unused")),
        };
        let message = format!(
            "backup.id: \"{id}\" has the backup of an earlier group {earlier}: use a new ID, and set bootstrap.fromBackup if \
             the new group must start with this data"
        );
        Err(Error::new(ErrorCode::AlreadyExists, message))
    }
}
