//! `backup` and `bootstrap` in the file of a group: the options of its nodes, and the protection of earlier backups.

use std::time::Duration;

use synod_controller::backup::variables::{self, BACKUP, Paths, RESTORE};
use synod_proto::admin::v1::{PlanRestoreRequest, RestorePlan};
use synod_types::{Error, ErrorCode};

use crate::file::GroupFile;
use crate::invalid;
use crate::survey::Machines;

/// Time limit for a plan, for which a node lists the store and reads the headers of many objects.
const PLAN_TIMEOUT: Duration = Duration::from_secs(120);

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
    pub fn backup_options(&self) -> Vec<String> {
        let id = self.backup_id.as_deref().unwrap_or_default();
        let mut all = variables::of_node(&self.spec, id, self);
        if let (Some(backup), None) = (&self.spec.backup, &self.spec.bootstrap) {
            // With the destination as its source, a node can report whether the ID is in use.
            let store = variables::of_verification(backup, id, self).into_iter();
            let store = store.filter(|(name, _)| name.strip_prefix(BACKUP) != Some("ID"));
            all.extend(store.map(|(name, value)| (name.replace(BACKUP, RESTORE), value)));
        }
        let option = |name: &str| name.trim_start_matches("SYNOD_").to_lowercase().replace('_', "-");
        all.iter().map(|(name, value)| format!("--{}={value}", option(name))).collect()
    }
}

impl Machines {
    /// Lets the first node select what to restore. Changes nothing.
    pub(crate) async fn plan_restore(
        &mut self,
        id: &str,
        time_ms: Option<u64>,
    ) -> Result<RestorePlan, Error> {
        let first = self.listed.first_key_value().map(|(node, address)| (node.clone(), address.clone()));
        let (node, address) = first.ok_or_else(|| invalid("the group has no node"))?;
        let request = PlanRestoreRequest { group: self.group.clone(), backup_id: id.to_owned(), time_ms };
        let planned = self.channel(&address)?.plan_restore(request, PLAN_TIMEOUT).await;
        planned.map_err(|error| Error::new(error.code(), format!("node {node}: {}", error.message())))
    }

    /// Under the ID of an earlier group, an empty group would become the latest state of its backup, and then delete the rest.
    pub(crate) async fn check_backup_id_is_unused(&mut self, file: &GroupFile) -> Result<(), Error> {
        let Some(id) = &file.backup_id else { return Ok(()) };
        match self.plan_restore(id, None).await {
            Err(error) if error.code() == ErrorCode::NotFound => Ok(()),
            Err(error) => Err(error.context("backup: cannot check that the ID is unused")),
            Ok(plan) => Err(Error::new(
                ErrorCode::AlreadyExists,
                format!(
                    "backup.id: \"{id}\" has the backup of an earlier group \"{}\": use a new ID, and set \
                     bootstrap.fromBackup if the new group must start with this data",
                    plan.group
                ),
            )),
        }
    }
}
