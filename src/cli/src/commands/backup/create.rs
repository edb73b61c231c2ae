//! `synod backup create`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use indicatif::HumanBytes;
use serde::Serialize;
use synod_backup::{Export, common_windows, format_time};
use synod_types::{Error, ErrorCode};
use tokio::time::Instant;

use super::leaders::Leaders;
use super::{blocking, failure, progress_display, scratch_in};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::progress;
use crate::stop::Stop;
use crate::target::Target;

/// Maximum time in which no leader sends anything. A leader first takes a snapshot.
const SILENCE_MAX: Duration = Duration::from_secs(600);

/// How often an export begins. Each change of a leader ends it, and a rolling update changes them a few times.
const ATTEMPTS_MAX: u32 = 10;

/// The pause before the second attempt. It doubles.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Maximum time until the window reaches new bases: twice the longest interval between two uploads.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(600);
/// The same while a leader reports a problem, which can be one from before its base.
const PROBLEM_TIMEOUT: Duration = Duration::from_secs(10);
const WINDOW_POLL_INTERVAL: Duration = Duration::from_millis(200);

const KEYS_VARIABLE: &str = "SYNOD_BACKUP_KEYS";

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Save the group to this file instead, which must end in .synod. This works without spec.backup.
    #[arg(long, value_name = "FILE", value_parser = portable_file)]
    file: Option<PathBuf>,

    /// With --file: directory whose file `key` encrypts the backup, or one such file. Required if the group encrypts its backup.
    #[arg(long, value_name = "PATH", env = KEYS_VARIABLE)]
    keys: Option<PathBuf>,

    /// With --file: write the file without encryption, although the group encrypts its backup.
    #[arg(long, requires = "file", conflicts_with = "keys")]
    unencrypted: bool,

    /// Begin a new backup if the backup's directory is missing. Use this only if its files are permanently lost.
    #[arg(long, conflicts_with = "file")]
    start_over: bool,
}

fn portable_file(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    let is_valid = path.extension().is_some_and(|extension| extension == "synod") && !text.contains("://");
    if is_valid { Ok(path) } else { Err("use a local path that ends in .synod") }
}

#[derive(Serialize)]
struct Created {
    group: String,
    /// All writes before this time are in the backup.
    time: String,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
}

impl Arguments {
    pub(super) async fn run(self, target: &Target, printing: Printing) -> Result<(), Failure> {
        self.check_keys_are_used()?;
        let mut leaders = Leaders::of(target).await?;
        self.check_encryption(&leaders).await?;
        let (time_ms, bytes) = match &self.file {
            Some(file) => Stop::new()?.or(save(&mut leaders, file, self.keys)).await?,
            None => upload(&leaders, self.start_over).await?,
        };
        let file = self.file.map(|file| file.display().to_string());
        let created = Created { group: leaders.name, time: format_time(time_ms), bytes, file };
        let text = format!("backed up {} as of {} ({})", created.group, created.time, HumanBytes(bytes));
        printing.printer().result(&created, &text)
    }

    /// Fails if `--keys` would have no effect. The variable is also for other commands, so it can be set.
    fn check_keys_are_used(&self) -> Result<(), Failure> {
        let variable = std::env::var_os(KEYS_VARIABLE).map(PathBuf::from);
        if self.file.is_none() && self.keys.is_some() && self.keys != variable {
            return Err(Failure::usage("--keys applies only to a file").hint(
                "pass --file, or remove --keys: the continuous backup uses the key in spec.backup.encryption",
            ));
        }
        Ok(())
    }

    /// Fails if the file would be plain text although the group has a key. Nodes of 0.1.3 do not report theirs.
    async fn check_encryption(&self, leaders: &Leaders<'_>) -> Result<(), Failure> {
        let is_plain_file = self.file.is_some() && self.keys.is_none() && !self.unencrypted;
        if is_plain_file && leaders.statuses().await?.iter().any(|it| it.encrypts_backup == Some(true)) {
            let message =
                format!("group {} encrypts its backup, but the file would have no key", leaders.name);
            return Err(Failure::usage(message).hint("pass --keys, or --unencrypted"));
        }
        Ok(())
    }
}

/// Returns the time of the earliest base, and the size of all.
async fn upload(leaders: &Leaders<'_>, starts_over: bool) -> Result<(u64, u64), Failure> {
    let bar = progress::parts(leaders.partitions().into());
    bar.tick();
    let bases = leaders
        .call(async |admin, replica| {
            let base = if starts_over { admin.start_backup_over(replica).await } else { admin.create_backup(replica).await };
            base.inspect(|_| bar.inc(1))
        })
        .await
        .map_err(|failure| match failure.exit {
            // A destination that cannot be written has the same code as a partition without a leader.
            Exit::UNAVAILABLE => failure.hint(
                "check that each node can write to the backup's destination; `synod status` shows problems of the group",
            ),
            _ => failure,
        })?;
    let time_ms = bases.iter().map(|base| base.time_ms).min().unwrap_or(0);
    if bases.len() > 1 {
        until_restorable(leaders, time_ms).await?;
    }
    Ok((time_ms, bases.iter().map(|base| base.bytes).sum()))
}

/// Waits until the group can be restored with all writes before a time. After a start or a gap, that takes a further upload of each
/// partition, because its first base is earlier than those of the others.
async fn until_restorable(leaders: &Leaders<'_>, time_ms: u64) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        let statuses: Vec<_> = leaders.backups().await?.into_iter().map(Option::unwrap_or_default).collect();
        let windows: Vec<_> = statuses.iter().map(|it| it.windows.clone()).collect();
        if common_windows(&windows).iter().any(|window| window.until_ms >= time_ms) {
            return Ok(());
        }
        let problem = statuses.iter().enumerate().find(|(_, it)| !it.problem.is_empty());
        if started.elapsed() >= if problem.is_some() { PROBLEM_TIMEOUT } else { WINDOW_TIMEOUT } {
            let cause = problem.map(|(partition, it)| format!(": partition {partition}: {}", it.problem));
            let message = format!(
                "the bases are stored, but no time since then is covered by all partitions{}",
                cause.unwrap_or_default()
            );
            return Err(Failure::new(Exit::UNAVAILABLE, message).hint("see `synod status`"));
        }
        tokio::time::sleep(WINDOW_POLL_INTERVAL).await;
    }
}

/// Returns the time of the backup, and the size of the file.
async fn save(leaders: &mut Leaders<'_>, file: &Path, keys: Option<PathBuf>) -> Result<(u64, u64), Failure> {
    let scratch =
        scratch_in(file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new(".")))?;
    let mut attempts = 1;
    let export = loop {
        let mut export = Export::new(scratch.path(), leaders.partitions()).map_err(failure)?;
        match receive(leaders, &mut export).await? {
            None => break export,
            Some(cause) if attempts < ATTEMPTS_MAX && cause.is_transient => {
                progress::notice(&format!(
                    "the backup starts again ({attempts} of {ATTEMPTS_MAX} attempts used): {}",
                    cause.message
                ));
            }
            Some(Interruption { message, .. }) => {
                let message =
                    format!("the backup was interrupted, and \"{}\" is unchanged: {message}", file.display());
                return Err(Failure::new(Exit::UNAVAILABLE, message).hint("run the command again"));
            }
        }
        tokio::time::sleep(PAUSE_MIN * (1 << (attempts - 1))).await;
        attempts += 1;
        leaders.refresh().await?;
    };
    let file = file.to_owned();
    let (plan, bytes) =
        blocking(move || export.write_file(&file, keys.as_deref(), &mut progress_display())).await?;
    Ok((plan.time_ms, bytes))
}

/// Why the leaders have not completed an export.
struct Interruption {
    message: String,
    is_transient: bool,
}

/// Adds what the leaders send, until the export is complete or interrupted.
async fn receive(leaders: &Leaders<'_>, export: &mut Export) -> Result<Option<Interruption>, Failure> {
    let grant = leaders.grant().await?;
    // A leader limits its exports, and those of an earlier attempt take a moment to end.
    let wait_if_busy = |error: synod_client::Error| match error.code() {
        ErrorCode::ResourceExhausted => Error::new(ErrorCode::Unavailable, error.message()).into(),
        _ => error,
    };
    let streams = leaders
        .call(async |admin, replica| admin.export_backup(replica, grant.as_ref()).await.map_err(wait_if_busy))
        .await?;
    // A stream that ends would leave the others waiting for it.
    let mut parts =
        stream::select_all(streams.into_iter().map(|it| it.map(Some).chain(stream::iter([None]))));
    let bar = progress::bytes(None);
    let interrupted =
        |message: &str, is_transient| Ok(Some(Interruption { message: message.to_owned(), is_transient }));
    while !export.is_complete() {
        let part = match tokio::time::timeout(SILENCE_MAX, parts.next()).await {
            Ok(Some(Some(Ok(part)))) => part,
            Ok(Some(Some(Err(error)))) if error.code() != ErrorCode::NotLeader => {
                return interrupted(error.message(), error.code().is_retryable());
            }
            Ok(_) => return interrupted("a leader has changed", true),
            Err(_) => return interrupted("the leaders send nothing", false),
        };
        export.add(&part).map_err(failure)?;
        bar.inc(part.data.len() as u64);
    }
    Ok(None)
}
