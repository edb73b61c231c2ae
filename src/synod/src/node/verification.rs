//! Scheduled verifications of the backup, where no controller runs them. The leader of partition 0 starts `synod backup verify`.
//!
//! The replicas on this host come first: the process starts only if there is room for it, and is the first to lose CPU and memory.

use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, setpriority_process};
use synod_backup::{Credentials, Needs, Settings, needs, record_failure};
use synod_machines::is_due_by_report;
use synod_node::{Config, Node, SystemClock};
use synod_types::Clock as _;
use tokio::process::Command;

/// The time between two checks doubles, so a new group is verified soon.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The file in the data directory with the start of the last attempt. So one that has ended the node is not repeated at once.
const STARTED_FILE: &str = "backup-verification";

/// The directory for its temporary files. They are not encrypted, and a temporary file system would take memory.
const SCRATCH_DIR: &str = "backup-verification.tmp";

const NICENESS: i32 = 10;

pub(super) struct Verifier {
    settings: Settings,
    interval: Duration,
    started_file: PathBuf,
    scratch: PathBuf,
}

impl Verifier {
    /// `None` if the node has no backup to verify.
    pub(super) fn of(config: &Config, interval: Option<Duration>) -> Option<Self> {
        Some(Self {
            settings: config.backup.clone()?,
            interval: interval?,
            started_file: config.data_dir.join(STARTED_FILE),
            scratch: config.data_dir.join(SCRATCH_DIR),
        })
    }

    /// Dropping the future ends a verification.
    pub(super) async fn run(self, node: &Node) -> Infallible {
        self.remove_scratch();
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
            match self.in_store(needs).await {
                Ok(Some(needs)) => {
                    started_ms = now_ms;
                    self.verify(needs, now_ms).await;
                }
                // The leaders report that a partition has no base.
                Ok(None) => {}
                Err(error) => self.warn(&format!("{error:#}")),
            }
        }
    }

    async fn verify(&self, needs: Needs, now_ms: u64) {
        let ended = self.run_process(needs, now_ms).await;
        self.remove_scratch();
        match ended {
            Ok(output) if output.status.success() => {
                tracing::info!(backup = self.settings.id, "backup verified")
            }
            // The process has recorded the failure, if that says anything about the backup.
            Ok(output) => self.warn(String::from_utf8_lossy(&output.stderr).trim()),
            Err(error) => {
                let problem = format!("the verification cannot run: {error:#}");
                self.warn(&problem);
                if let Err(error) = self.in_store(move |settings| record_failure(settings, problem)).await {
                    self.warn(&format!("{error:#}"));
                }
            }
        }
    }

    /// Fails unless the process exits by itself.
    async fn run_process(&self, needs: Needs, now_ms: u64) -> anyhow::Result<Output> {
        fs::write(&self.started_file, now_ms.to_string())
            .and_then(|()| fs::create_dir_all(&self.scratch))
            .context("cannot write in the data directory")?;
        check_room("memory", needs.state_bytes, available_memory())?;
        check_room("disk space", needs.disk_bytes, available_space(&self.scratch))?;
        let child = self.command()?.spawn().context("cannot start the process")?;
        if let Some(id) = child.id() {
            // The verification is right without these, which not every system has.
            let _ = fs::write(format!("/proc/{id}/oom_score_adj"), "1000");
            let _ = Pid::from_raw(id.cast_signed()).map(|pid| setpriority_process(Some(pid), NICENESS));
        }
        let output = child.wait_with_output().await?;
        ensure!(
            output.status.code().is_some(),
            "the process was killed ({}): check the memory of the host",
            output.status
        );
        Ok(output)
    }

    /// Runs a call on a thread of its own. A blocking task of the runtime would keep the node from stopping while the store hangs.
    async fn in_store<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Settings) -> synod_types::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let settings = self.settings.clone();
        let (sender, receiver) = tokio::sync::oneshot::channel();
        std::thread::Builder::new().spawn(move || drop(sender.send(call(&settings))))?;
        Ok(receiver.await??)
    }

    /// A killed process leaves its files. Usually, there are none.
    fn remove_scratch(&self) {
        let _ = fs::remove_dir_all(&self.scratch);
    }

    fn warn(&self, error: &str) {
        tracing::warn!(backup = self.settings.id, error, "cannot verify the backup");
    }

    fn command(&self) -> anyhow::Result<Command> {
        let Settings { location, id, .. } = &self.settings;
        let mut command = Command::new(std::env::current_exe().context("cannot find this program")?);
        // The variables in the shell of a user are for other commands.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("SYNOD_"))
        {
            command.env_remove(name);
        }
        command.args(["backup", "verify", "--scratch-dir"]).arg(&self.scratch);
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

/// Requires twice the size of the data: a state takes that much memory, and the replicas need the same disk.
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
    use synod_backup::{Location, Repository};

    use super::*;

    #[tokio::test]
    async fn verification_does_not_start_without_room_and_records_that_in_the_store() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::new("a", dir.path());
        let location = Location::new(dir.path().join("store").to_str().unwrap());
        fs::create_dir_all(dir.path().join("store/one/0")).unwrap();
        config.backup = Some(Settings::new(location.clone(), "one"));
        let verifier = Verifier::of(&config, Some(Duration::from_secs(1))).unwrap();
        verifier.verify(Needs { state_bytes: 0, disk_bytes: u64::MAX }, 7).await;
        let problem =
            Repository::open(&location).unwrap().list().unwrap().remove(0).verification_problem.unwrap();
        assert!(problem.contains("bytes of disk space"), "{problem}");
        assert!(!dir.path().join(SCRATCH_DIR).exists());
        assert_eq!(fs::read_to_string(dir.path().join(STARTED_FILE)).unwrap(), "7");
        assert_eq!(
            [199, 200].map(|available| check_room("memory", 100, Some(available)).is_ok()),
            [false, true]
        );
    }
}
