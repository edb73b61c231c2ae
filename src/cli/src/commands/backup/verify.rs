//! `synod backup verify`.

use std::path::PathBuf;

use indicatif::HumanBytes;
use serde::Serialize;
use synod_backup::{Repository, format_time};

use super::source::Source;
use super::{blocking, progress_display, scratch_in};
use crate::exit::Failure;
use crate::output::Printing;
use crate::progress;
use crate::stop::Stop;

#[derive(clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    source: Source,

    /// Directory for large values while they are restored [default: the directory for temporary files].
    #[arg(long, value_name = "DIR")]
    scratch_dir: Option<PathBuf>,
}

#[derive(Serialize)]
struct Verified {
    id: String,
    group: String,
    time: String,
    bytes: u64,
    partitions: Vec<Partition>,
    /// Whether the result is in the store, from which the group reports it.
    recorded: bool,
    /// The damage that has not prevented the restore.
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Partition {
    log_index: u64,
    keys: u64,
    state_hash: String,
}

impl Arguments {
    pub(super) async fn run(self, printing: Printing) -> Result<(), Failure> {
        let Self { source, scratch_dir } = self;
        let scratch = scratch_in(&scratch_dir.unwrap_or_else(std::env::temp_dir))?;
        let path = scratch.path().to_owned();
        let verify = blocking(move || {
            let repository = Repository::open(&source.location())?;
            let (id, time_ms) = (source.id.as_deref(), source.time.0);
            synod_backup::verify(&repository, id, time_ms, &path, &mut progress_display())
        });
        let (synod_backup::Verified { plan, partitions, is_recorded, .. }, warnings) =
            Stop::new()?.or(verify).await?;
        warnings.iter().for_each(|warning| progress::notice(&format!("warning: {warning}")));
        let partitions = partitions.into_iter();
        let verified = Verified {
            id: plan.backup_id,
            group: plan.group,
            time: format_time(plan.time_ms),
            bytes: plan.bytes,
            partitions: partitions
                .map(|it| Partition { log_index: it.log_index, keys: it.keys, state_hash: it.state_hash })
                .collect(),
            recorded: is_recorded,
            warnings,
        };
        let Verified { group, time, bytes, .. } = &verified;
        printing
            .printer()
            .result(&verified, &format!("verified {group} as of {time} ({})", HumanBytes(*bytes)))
    }
}
