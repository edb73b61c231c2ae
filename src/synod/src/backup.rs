//! The options of `synod node` for backups and restores.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use synod_backup::{Credentials, Location, Settings};

/// The longest interval in a spec.
const UPLOAD_INTERVAL_SECONDS_MAX: u64 = 300;

#[derive(clap::Args)]
#[group(id = "backup")]
pub(crate) struct Arguments {
    /// Destination of the continuous backup [default: none]
    ///
    /// s3://BUCKET/PREFIX?region=NAME, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX?account=NAME, or a directory that all nodes share.
    /// The parameter "endpoint" selects a compatible server.
    #[arg(
        long,
        value_name = "URL",
        env = "SYNOD_BACKUP_URL",
        hide_env_values = true,
        requires = "backup_id"
    )]
    backup_url: Option<String>,

    /// Name of the backup in the destination. Must be the same on all nodes of the group, and different for each group.
    #[arg(long, value_name = "ID", env = "SYNOD_BACKUP_ID", requires = "backup_url")]
    backup_id: Option<String>,

    /// Directory with the credentials for the destination, or "workload-identity". Required for a cloud.
    #[arg(long, value_name = "DIR", env = "SYNOD_BACKUP_CREDENTIALS", requires = "backup_url")]
    backup_credentials: Option<Credentials>,

    /// File with the encryption key, or directory with the file "key" and earlier keys [default: no encryption].
    #[arg(long, value_name = "PATH", env = "SYNOD_BACKUP_KEYS", requires = "backup_url")]
    backup_keys: Option<PathBuf>,

    /// Maximum time between two uploads of the whole state.
    #[arg(long, value_name = "SECONDS", env = "SYNOD_BACKUP_BASE_INTERVAL_SECONDS", default_value_t = 86_400, value_parser = clap::value_parser!(u64).range(1..))]
    backup_base_interval_seconds: u64,

    /// How far back a restore can go. Older objects are deleted.
    #[arg(long, value_name = "SECONDS", env = "SYNOD_BACKUP_RETENTION_SECONDS", default_value_t = 604_800, value_parser = clap::value_parser!(u64).range(1..))]
    backup_retention_seconds: u64,

    /// Time between two uploads of new writes. A restore can lack the writes of this time.
    #[arg(long, value_name = "SECONDS", env = "SYNOD_BACKUP_UPLOAD_INTERVAL_SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=UPLOAD_INTERVAL_SECONDS_MAX))]
    backup_upload_interval_seconds: u64,

    /// Time between two verifications, which the leader of partition 0 runs in a process of its own [default: none, because a controller runs them].
    #[arg(long, value_name = "SECONDS", env = "SYNOD_BACKUP_VERIFY_INTERVAL_SECONDS", requires = "backup_url", value_parser = clap::value_parser!(u64).range(1..))]
    backup_verify_interval_seconds: Option<u64>,

    /// As --restore-require-encryption, for a restore from --backup-url.
    #[arg(long, env = "SYNOD_BACKUP_REQUIRE_ENCRYPTION", value_name = "BOOL")]
    backup_require_encryption: Option<bool>,

    /// Backups from which a new group can be restored: as --backup-url, or a file that ends in .synod [default: --backup-url].
    #[arg(long, value_name = "URL", env = "SYNOD_RESTORE_URL", hide_env_values = true)]
    restore_url: Option<String>,

    /// As --backup-credentials, for --restore-url.
    #[arg(long, value_name = "DIR", env = "SYNOD_RESTORE_CREDENTIALS", requires = "restore_url")]
    restore_credentials: Option<Credentials>,

    /// As --backup-keys, for --restore-url.
    #[arg(long, value_name = "PATH", env = "SYNOD_RESTORE_KEYS", requires = "restore_url")]
    restore_keys: Option<PathBuf>,

    /// Whether a restore rejects objects that are not encrypted [default: true if it has keys].
    #[arg(long, env = "SYNOD_RESTORE_REQUIRE_ENCRYPTION", value_name = "BOOL")]
    restore_require_encryption: Option<bool>,
}

fn location(url: &str, credentials: Option<&Credentials>, keys: Option<&PathBuf>) -> Location {
    let mut location = Location::new(url);
    (location.credentials, location.keys) = (credentials.cloned().unwrap_or_default(), keys.cloned());
    location
}

impl Arguments {
    pub(crate) fn settings(&self) -> anyhow::Result<Option<Settings>> {
        let (Some(url), Some(id)) = (&self.backup_url, &self.backup_id) else { return Ok(None) };
        let mut settings =
            Settings::new(location(url, self.backup_credentials.as_ref(), self.backup_keys.as_ref()), id);
        settings.base_interval = Duration::from_secs(self.backup_base_interval_seconds);
        settings.retention = Duration::from_secs(self.backup_retention_seconds);
        settings.upload_interval = Duration::from_secs(self.backup_upload_interval_seconds);
        settings.location.requires_encryption =
            self.backup_require_encryption.unwrap_or(self.backup_keys.is_some());
        settings.check().context("cannot use --backup-url")?;
        Ok(Some(settings))
    }

    pub(crate) fn verify_interval(&self) -> Option<Duration> {
        self.backup_verify_interval_seconds.map(Duration::from_secs)
    }

    pub(crate) fn source(&self) -> anyhow::Result<Option<Location>> {
        let Some(url) = &self.restore_url else { return Ok(None) };
        let mut source = location(url, self.restore_credentials.as_ref(), self.restore_keys.as_ref());
        source.requires_encryption = self.restore_require_encryption.unwrap_or(self.restore_keys.is_some());
        source.check().context("cannot use --restore-url")?;
        Ok(Some(source))
    }
}
