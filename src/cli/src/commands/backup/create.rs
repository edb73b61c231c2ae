//! `synod backup create`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use indicatif::HumanBytes;
use serde::Serialize;
use synod_backup::{Export, format_time};
use synod_types::{Error, ErrorCode};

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

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Save the group to this file instead, which must end in .synod. This works without spec.backup.
    #[arg(long, value_name = "FILE", value_parser = portable_file)]
    file: Option<PathBuf>,

    /// With --file: directory whose file `key` encrypts the backup, or one such file [default: no encryption].
    #[arg(long, value_name = "PATH", env = "SYNOD_BACKUP_KEYS")]
    keys: Option<PathBuf>,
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
        let mut leaders = Leaders::of(target).await?;
        let (time_ms, bytes) = match &self.file {
            Some(file) => Stop::new()?.or(save(&mut leaders, file, self.keys)).await?,
            None => upload(&leaders).await?,
        };
        let file = self.file.map(|file| file.display().to_string());
        let created = Created { group: leaders.name, time: format_time(time_ms), bytes, file };
        let text = format!("backed up {} as of {} ({})", created.group, created.time, HumanBytes(bytes));
        printing.printer().result(&created, &text)
    }
}

/// Returns the time of the earliest base, and the size of all.
async fn upload(leaders: &Leaders<'_>) -> Result<(u64, u64), Failure> {
    let bar = progress::parts(leaders.partitions().into());
    bar.tick();
    let bases = leaders
        .call(async |admin, replica| admin.create_backup(replica).await.inspect(|_| bar.inc(1)))
        .await
        .map_err(|failure| match failure.exit {
            // A destination that cannot be written has the same code as a partition without a leader.
            Exit::UNAVAILABLE => failure.hint(
                "check that each node can write to the backup's destination; `synod status` shows problems of the group",
            ),
            _ => failure,
        })?;
    Ok((bases.iter().map(|base| base.time_ms).min().unwrap_or(0), bases.iter().map(|base| base.bytes).sum()))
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
