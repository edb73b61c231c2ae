//! `synod backup create`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use indicatif::HumanBytes;
use serde::Serialize;
use synod_backup::{Export, format_time};

use super::leaders::Leaders;
use super::{blocking, failure, progress_display, scratch_in};
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::progress;
use crate::stop::Stop;
use crate::target::Target;

/// Maximum time in which no leader sends anything. A leader first takes a snapshot.
const SILENCE_MAX: Duration = Duration::from_secs(600);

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
        let leaders = Leaders::of(target).await?;
        let (time_ms, bytes) = match &self.file {
            Some(file) => Stop::new()?.or(save(&leaders, file, self.keys)).await?,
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
        .await?;
    Ok((bases.iter().map(|base| base.time_ms).min().unwrap_or(0), bases.iter().map(|base| base.bytes).sum()))
}

/// Returns the time of the backup, and the size of the file.
async fn save(leaders: &Leaders<'_>, file: &Path, keys: Option<PathBuf>) -> Result<(u64, u64), Failure> {
    let scratch =
        scratch_in(file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new(".")))?;
    let mut export = Export::new(scratch.path(), leaders.partitions()).map_err(failure)?;
    let grant = leaders.grant().await?;
    let streams =
        leaders.call(async |admin, replica| admin.export_backup(replica, grant.as_ref()).await).await?;
    // A stream that ends would leave the others waiting for it.
    let mut parts =
        stream::select_all(streams.into_iter().map(|it| it.map(Some).chain(stream::iter([None]))));
    let bar = progress::bytes(None);
    while !export.is_complete() {
        let interrupted = |cause: &str| {
            let message =
                format!("the backup was interrupted, and \"{}\" is unchanged: {cause}", file.display());
            Failure::new(Exit::UNAVAILABLE, message).hint("run the command again")
        };
        let part = match tokio::time::timeout(SILENCE_MAX, parts.next()).await {
            Ok(Some(Some(part))) => part.map_err(|error| interrupted(error.message()))?,
            Ok(_) => return Err(interrupted("a leader has changed")),
            Err(_) => return Err(interrupted("the leaders send nothing")),
        };
        export.add(&part).map_err(failure)?;
        bar.inc(part.data.len() as u64);
    }
    drop((parts, bar));
    let file = file.to_owned();
    let (plan, bytes) =
        blocking(move || export.write_file(&file, keys.as_deref(), &mut progress_display())).await?;
    Ok((plan.time_ms, bytes))
}
