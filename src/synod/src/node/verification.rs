//! Scheduled verifications of the backup, where no controller runs them. The leader of partition 0 starts `synod backup verify`.
//!
//! The replicas on this host come first: the process starts only if there is room for it, and is the first to lose CPU and memory.

use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, setpriority_process};
use synod_backup::internal::{Needs, needs};
use synod_backup::{Credentials, Settings};
use synod_machines::internal::is_due_by_report;
use synod_node::{Config, Node, SystemClock};
use synod_types::Clock as _;
use tokio::process::Command;

/// The time between two checks doubles, so a new group is verified soon.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The file in the data directory with the start of the last attempt. So one that has ended the node is not repeated at once.
const STARTED_FILE: &str = "backup-verification";

const NICENESS: i32 = 10;

pub(super) struct Verifier {
    settings: Settings,
    interval: Duration,
    started_file: PathBuf,
}

impl Verifier {
    /// `None` if the node has no backup to verify.
    pub(super) fn of(config: &Config, interval: Option<Duration>) -> Option<Self> {
        Some(Self {
            settings: config.backup.clone()?,
            interval: interval?,
            started_file: config.data_dir.join(STARTED_FILE),
        })
    }

    /// Dropping the future ends a verification.
    pub(super) async fn run(self, node: &Node) -> Infallible {
        let stored = fs::read_to_string(&self.started_file).ok();
        let mut started_ms = stored.and_then(|text| text.parse().ok()).unwrap_or(0);
        let mut pause = PAUSE_MIN;
        loop {
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
            let Some(leader) = node.first_backup_status().await else { continue };
            let now_ms = SystemClock.wall_ms();
            if leader.windows.is_empty() || !is_due_by_report(self.interval, &leader, started_ms, now_ms) {
                continue;
            }
            let Some(needs) = self.needs().await else { continue };
            started_ms = now_ms;
            let backup = &self.settings.id;
            match self.verify(needs, now_ms).await {
                Ok(()) => tracing::info!(backup, "backup verified"),
                Err(error) => {
                    tracing::warn!(backup, error = format!("{error:#}"), "cannot verify the backup")
                }
            }
        }
    }

    /// `None` while there is nothing to verify, or the store fails. The leaders report both.
    async fn needs(&self) -> Option<Needs> {
        let settings = self.settings.clone();
        let (sender, receiver) = tokio::sync::oneshot::channel();
        // A blocking task of the runtime would keep the node from stopping while the store hangs.
        std::thread::Builder::new().spawn(move || drop(sender.send(needs(&settings)))).ok()?;
        receiver.await.ok()?.ok()?
    }

    async fn verify(&self, needs: Needs, now_ms: u64) -> anyhow::Result<()> {
        fs::write(&self.started_file, now_ms.to_string()).context("cannot write in the data directory")?;
        // A killed process leaves its files.
        let scratch = tempfile::tempdir().context("cannot create a temporary directory: set TMPDIR")?;
        check_room("memory", needs.state_bytes, available_memory())?;
        check_room("space in TMPDIR", needs.disk_bytes, available_space(scratch.path()))?;
        let child = self.command(scratch.path())?.spawn().context("cannot start the process")?;
        if let Some(id) = child.id() {
            // The verification is right without these, which not every system has.
            let _ = fs::write(format!("/proc/{id}/oom_score_adj"), "1000");
            let _ = Pid::from_raw(id.cast_signed()).map(|pid| setpriority_process(Some(pid), NICENESS));
        }
        let output = child.wait_with_output().await?;
        ensure!(
            output.status.success(),
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(())
    }

    fn command(&self, scratch: &Path) -> anyhow::Result<Command> {
        let Settings { location, id, .. } = &self.settings;
        let mut command = Command::new(std::env::current_exe().context("cannot find this program")?);
        // The variables in the shell of a user are for other commands.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("SYNOD_"))
        {
            command.env_remove(name);
        }
        command.args(["backup", "verify", "--scratch-dir"]).arg(scratch);
        command.env("SYNOD_BACKUP_URL", &location.url).env("SYNOD_BACKUP_ID", id);
        let credentials = match &location.credentials {
            Credentials::Directory(dir) => Some(dir.as_path()),
            Credentials::WorkloadIdentity => Some(Path::new("workload-identity")),
            _ => None,
        };
        command.envs(credentials.map(|it| ("SYNOD_BACKUP_CREDENTIALS", it)));
        if let Some(keys) = &location.keys {
            command.env("SYNOD_BACKUP_KEYS", keys);
            command.env("SYNOD_BACKUP_REQUIRE_ENCRYPTION", location.requires_encryption.to_string());
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
        Ok(command)
    }
}

/// Requires twice the size of the data: a state takes that much memory, and the replicas can share the disk.
fn check_room(what: &str, data_bytes: u64, available_bytes: Option<u64>) -> anyhow::Result<()> {
    let needed = data_bytes.saturating_mul(2);
    let available = available_bytes.unwrap_or(u64::MAX);
    ensure!(
        needed <= available,
        "it needs {needed} bytes of {what}, but {available} are available: free some, or run `synod backup verify` on another host"
    );
    Ok(())
}

fn available_memory() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let kibibytes =
        text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?.split_whitespace().next()?;
    kibibytes.parse::<u64>().ok()?.checked_mul(1_024)
}

fn available_space(dir: &Path) -> Option<u64> {
    let volume = rustix::fs::statvfs(dir).ok()?;
    volume.f_bavail.checked_mul(volume.f_frsize)
}

#[cfg(test)]
mod tests {
    use synod_backup::Location;

    use super::*;

    #[tokio::test]
    async fn verification_does_not_start_without_room_but_counts_as_an_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::new("a", dir.path());
        config.backup = Some(Settings::new(Location::new(dir.path().to_str().unwrap()), "one"));
        let verifier = Verifier::of(&config, Some(Duration::from_secs(1))).unwrap();
        let error = verifier.verify(Needs { state_bytes: 0, disk_bytes: u64::MAX }, 7).await.unwrap_err();
        assert!(error.to_string().contains("bytes of space in TMPDIR"), "{error}");
        assert_eq!(fs::read_to_string(dir.path().join(STARTED_FILE)).unwrap(), "7");
        assert_eq!(
            [199, 200].map(|available| check_room("memory", 100, Some(available)).is_ok()),
            [false, true]
        );
    }
}
