//! The options that select a backup.

use std::path::PathBuf;
use std::time::SystemTime;

use synod_api::v1alpha1::LATEST;
use synod_backup::{Credentials, Location};

use crate::input;

/// The help of `--from`.
pub(super) const FROM: &str = "Store of backups: a directory, a file that ends in .synod, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or \
                               az://CONTAINER/PREFIX?account=NAME. For S3, add ?region=NAME&endpoint=URL as needed";

/// The options for the access to a store.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(super) struct Secrets {
    /// Directory with a file for each credential, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the word
    /// workload-identity. Required for a bucket.
    #[arg(long, value_name = "DIR", env = "SYNOD_BACKUP_CREDENTIALS")]
    pub(super) credentials: Option<Credentials>,

    /// Directory with the keys of an encrypted backup, or one such file.
    #[arg(long, value_name = "PATH", env = "SYNOD_BACKUP_KEYS")]
    pub(super) keys: Option<PathBuf>,

    /// Whether to reject objects that are not encrypted [default: true with --keys].
    #[arg(long, value_name = "BOOL", env = "SYNOD_BACKUP_REQUIRE_ENCRYPTION", requires = "keys")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) require_encryption: Option<bool>,
}

impl Secrets {
    pub(super) fn location(&self, url: &str) -> Location {
        let mut location = Location::new(url);
        location.credentials = self.credentials.clone().unwrap_or_default();
        location.keys.clone_from(&self.keys);
        location.requires_encryption = self.require_encryption.unwrap_or(self.keys.is_some());
        location
    }
}

/// The options that select a backup and a time.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(super) struct Source {
    // Only an undo has a default.
    #[arg(long, required = true, value_name = "URL", env = "SYNOD_BACKUP_URL", hide_env_values = true, help = FROM)]
    pub(super) from: Option<String>,

    #[command(flatten)]
    pub(super) secrets: Secrets,

    /// ID of the backup, from `synod backup list`, or ID@NUMBER for a branch of one that has forked [default: the only backup in the store].
    #[arg(long, value_name = "ID", env = "SYNOD_BACKUP_ID")]
    pub(super) id: Option<String>,

    /// Time to restore to, as in 2026-03-01T12:00:00Z, a duration before now, or latest.
    #[arg(long, value_name = "TIME", default_value = LATEST, value_parser = time)]
    pub(super) time: Time,
}

impl Source {
    pub(super) fn location(&self) -> Location {
        self.secrets.location(self.from.as_deref().unwrap_or_default())
    }
}

/// Milliseconds since 1970, or `None` for the end of a backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Time(pub(super) Option<u64>);

fn time(text: &str) -> Result<Time, String> {
    if text.eq_ignore_ascii_case(LATEST) {
        return Ok(Time(None));
    }
    let time = input::time(text).map_err(|problem| format!("{problem}, or \"{LATEST}\""))?;
    let ms =
        time.duration_since(SystemTime::UNIX_EPOCH).ok().and_then(|it| u64::try_from(it.as_millis()).ok());
    ms.map(|ms| Time(Some(ms))).ok_or_else(|| "use a time after 1970".to_owned())
}
