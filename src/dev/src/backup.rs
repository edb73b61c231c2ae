//! `spec.backup` on this host: the settings of nodes, messages about problems, and scheduled verifications.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;

use synod_controller::backup::variables::{self, BACKUP, Paths, RESTORE};
use synod_controller::decide::verification::{can_start, is_due_by_report};
use synod_node::SystemClock;
use synod_proto::admin::v1::StatusResponse;
use synod_types::{Clock as _, fnv1a32};
use tokio::process::Command;
use tokio::task::JoinSet;

use super::console;
use super::settings::Settings;
use super::state::GroupState;

impl Paths for Settings {
    fn secret(&self, name: &str) -> String {
        self.secrets_dir.join(name).display().to_string()
    }

    fn directory(&self, path: &str, _claim: Option<&str>) -> String {
        path.to_owned()
    }
}

/// The ID of the backup of a group. A later group with the same name has another one.
///
/// PERSISTED: a group with another ID would start another backup.
pub(crate) fn id(group: &GroupState) -> String {
    let (namespace, name) = group.key();
    format!("{name}-{:08x}{:x}", fnv1a32(namespace.as_bytes()), group.created_ms)
}

/// The ID of the backup that a group has restored, or else skipped.
pub(crate) fn decided_id(group: &GroupState) -> Option<&str> {
    let restored = group.restore().map(|restore| restore.id.as_str());
    restored.or_else(|| group.manifest.spec.backup.as_ref()?.skip_restore.as_deref())
}

/// The variables for the backups of a node.
pub(crate) fn node_variables(settings: &Settings, group: &GroupState) -> Vec<(String, String)> {
    variables::of_node(&group.manifest.spec, &id(group), settings)
}

/// A command that has only these variables for backups. Those in the user's shell are for `synod backup`.
pub(crate) fn command(program: &Path, variables: &[(String, String)]) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if [BACKUP, RESTORE].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command.envs(variables.iter().cloned());
    command
}

/// The backup of a running group.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The printed problem of each partition.
    problems: BTreeMap<u32, String>,
    /// The ID of the backup of an earlier group, once it is known.
    earlier: String,
    /// At most one. It ends when this is dropped.
    verification: JoinSet<()>,
    /// When the last verification has started, in milliseconds since 1970.
    started_ms: u64,
}

impl Backups {
    /// Prints changes of the problems that leaders report, and starts a verification if one is due.
    pub(crate) fn observe(
        &mut self,
        settings: &Settings,
        group: &GroupState,
        nodes: impl Iterator<Item = StatusResponse>,
    ) {
        let ((namespace, name), spec) = (group.key(), &group.manifest.spec);
        let label = format!("{namespace}/{name}");
        let replicas = nodes.flat_map(|node| node.replicas);
        let leaders: BTreeMap<_, _> =
            replicas.filter_map(|replica| Some((replica.partition, replica.backup?))).collect();
        for (partition, leader) in &leaders {
            let printed = self.problems.entry(*partition).or_default();
            match (printed.is_empty(), leader.problem.as_str()) {
                (false, "") => {
                    console::info(format_args!("partition {partition} of {label} is backed up again"));
                }
                (true, problem) if !problem.is_empty() => {
                    console::warn(format_args!(
                        "partition {partition} of {label} is not backed up: {problem}"
                    ));
                }
                _ => {}
            }
            printed.clone_from(&leader.problem);
        }
        if let Some(first) =
            leaders.get(&0).filter(|it| it.earlier_id != self.earlier && !it.earlier_id.is_empty())
        {
            self.earlier.clone_from(&first.earlier_id);
            if decided_id(group) != Some(self.earlier.as_str()) {
                console::warn(format_args!(
                    "{label} has not started from the backup {} of an earlier group with its name: to use that data, \
                     restore this ID with `synod backup restore`",
                    self.earlier
                ));
            }
        }
        let Some((backup, interval)) = spec.backup.as_ref().and_then(|it| Some((it, it.verify_interval()?)))
        else {
            return;
        };
        self.verification.try_join_next();
        let all: Vec<_> = (0..spec.partitions).map(|partition| leaders.get(&partition)).collect();
        let now_ms = SystemClock.wall_ms();
        let newest = leaders.values().max_by_key(|leader| leader.verified_ms);
        let is_due = newest.is_some_and(|leader| is_due_by_report(interval, leader, self.started_ms, now_ms));
        if self.verification.is_empty() && is_due && can_start(spec, &all) {
            self.started_ms = now_ms;
            let variables = variables::of_verification(backup, &id(group), settings);
            self.verification.spawn(verify(command(&settings.executable, &variables), label));
        }
    }
}

async fn verify(mut command: Command, label: String) {
    command.args(["backup", "verify"]).stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    let problem = match command.output().await {
        Ok(output) if output.status.success() => {
            return console::info(format_args!("verified the backup of {label}"));
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("error: ").to_owned(),
        Err(error) => error.to_string(),
    };
    console::warn(format_args!("cannot verify the backup of {label}: {problem}"));
}
