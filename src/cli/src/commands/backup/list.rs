//! `synod backup list`.

use indicatif::HumanBytes;
use serde::Serialize;
use synod_backup::{BackupWindow, Listed, Repository, common_windows, format_time, list};

use super::blocking;
use super::leaders::Leaders;
use super::source::{FROM, Secrets};
use crate::exit::Failure;
use crate::output::{Printing, Row};
use crate::target::Target;

#[derive(clap::Args)]
pub(super) struct Arguments {
    #[arg(
        long,
        value_name = "URL",
        env = "SYNOD_BACKUP_URL",
        hide_env_values = true,
        help = format!("{FROM} [default: the backup of the group, as its leaders report it]")
    )]
    from: Option<String>,

    #[command(flatten)]
    secrets: Secrets,
}

/// A backup, for output. Leaders do not report the fields that only a store has.
#[derive(Serialize)]
struct Backup {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    group: String,
    partitions: u32,
    /// Between two windows is a gap.
    windows: Vec<Window>,
    last_base: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encrypted: Option<bool>,
    verified: Option<String>,
    verification_problem: Option<String>,
    problem: Option<String>,
    /// The branches, if two groups have written this history at the same time.
    #[serde(skip_serializing_if = "Option::is_none")]
    fork: Option<String>,
    /// The time that has the writes which the group has lost with its volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    later_writes: Option<String>,
}

#[derive(Serialize)]
struct Window {
    from: String,
    until: String,
}

fn windows(windows: &[BackupWindow]) -> Vec<Window> {
    windows
        .iter()
        .map(|it| Window { from: format_time(it.from_ms), until: format_time(it.until_ms) })
        .collect()
}

fn time(ms: u64) -> Option<String> {
    (ms > 0).then(|| format_time(ms))
}

impl From<Listed> for Backup {
    fn from(Listed { summary, fork, later_writes }: Listed) -> Self {
        Self {
            id: Some(summary.id),
            group: summary.group,
            partitions: summary.partitions,
            windows: windows(&summary.windows),
            last_base: time(summary.last_base_ms),
            bytes: Some(summary.bytes),
            encrypted: Some(summary.is_encrypted),
            verified: time(summary.verified_ms),
            verification_problem: summary.verification_problem,
            problem: summary.problem,
            fork,
            later_writes,
        }
    }
}

/// A window of a backup, or a backup that has none.
#[derive(Serialize)]
struct WindowRow<'a>(&'a Backup, Option<&'a Window>);

impl Row for WindowRow<'_> {
    const HEADERS: &'static [&'static str] = &["GROUP", "ID", "FROM", "UNTIL", "SIZE", "VERIFIED", "PROBLEM"];

    fn cells(&self) -> Vec<String> {
        let Self(backup, window) = self;
        let verified =
            backup.verification_problem.as_ref().map(|_| "failed".to_owned()).or(backup.verified.clone());
        let cells = [
            Some(backup.group.clone()),
            backup.id.clone(),
            window.map(|window| window.from.clone()),
            window.map(|window| window.until.clone()),
            backup.bytes.map(|bytes| HumanBytes(bytes).to_string()),
            verified,
        ];
        let problem = backup.problem.as_ref().or(backup.verification_problem.as_ref());
        let problems = [backup.fork.as_ref(), problem, backup.later_writes.as_ref()];
        let problem = Vec::from_iter(problems.into_iter().flatten().cloned()).join("; ");
        cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).chain([problem]).collect()
    }
}

impl Arguments {
    pub(super) async fn run(self, target: &Target, printing: Printing) -> Result<(), Failure> {
        let backups = match self.from.map(|url| self.secrets.location(&url)) {
            Some(location) => {
                let summaries = blocking(move || list(&Repository::open(&location)?)).await?;
                summaries.into_iter().map(Backup::from).collect()
            }
            None => vec![of_group(target).await?],
        };
        let mut rows = Vec::new();
        for backup in &backups {
            rows.extend(backup.windows.iter().map(|window| WindowRow(backup, Some(window))));
            rows.extend(backup.windows.is_empty().then_some(WindowRow(backup, None)));
        }
        printing.printer().table(&backups, &rows)
    }
}

async fn of_group(target: &Target) -> Result<Backup, Failure> {
    let leaders = Leaders::of(target).await?;
    let statuses = leaders.required_backups().await?;
    let verified = statuses.iter().max_by_key(|it| it.verified_ms).cloned().unwrap_or_default();
    let mut problems = statuses.iter().enumerate().filter(|(_, it)| !it.problem.is_empty());
    Ok(Backup {
        id: None,
        partitions: leaders.partitions(),
        group: leaders.name,
        windows: windows(&common_windows(&statuses.iter().map(|it| it.windows.clone()).collect::<Vec<_>>())),
        last_base: statuses.iter().map(|it| it.last_base_ms).min().and_then(time),
        bytes: None,
        encrypted: None,
        verified: time(verified.verified_ms),
        verification_problem: Some(verified.verification_problem).filter(|problem| !problem.is_empty()),
        problem: problems.next().map(|(partition, it)| format!("partition {partition}: {}", it.problem)),
        fork: statuses.iter().map(|it| it.fork.clone()).find(|fork| !fork.is_empty()),
        later_writes: statuses.iter().map(|it| it.later_writes.clone()).find(|it| !it.is_empty()),
    })
}
