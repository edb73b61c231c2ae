//! `spec.backup` and `spec.bootstrap`: continuous backups, and the restore of one into a new group.

use std::time::Duration;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_rules::{
    account_is_for_azure, claim_is_for_directory, cloud_has_credentials, credentials_match_type,
    duration_is_valid, endpoint_is_for_cloud, endpoint_is_url, id_is_valid, interval_is_valid_or_never,
    is_one_of, key_is_for_kms, kms_key_is_valid, name_fits_url, options_are_for_s3, proxy_is_for_cloud,
    proxy_is_url, region_is_for_s3, restore_is_not_always_skipped, secret_name_is_valid, time_is_valid,
    upload_interval_is_valid, url_is_valid,
};

/// The value of [`FromBackupSpec::time`] for the end of a backup.
pub const LATEST: &str = "latest";

/// The value of [`BackupSpec::skip_restore`] for any backup.
const ALWAYS: &str = "Always";

const DEFAULT_VERIFY_INTERVAL: &str = "24h";

/// Continuous backup of all partitions.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = restore_is_not_always_skipped())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BackupSpec {
    /// Store of the backups. Each group writes below its own ID, so groups can share a destination.
    pub destination: StoreSpec,

    /// Maximum time between two bases, the full copies from which a restore starts. A number with the unit s, m, h or d.
    /// Defaults to 24h.
    #[serde(default = "default_base_interval")]
    #[schemars(length(max = 8))]
    #[x_kube(validation = duration_is_valid())]
    pub base_interval: String,

    /// How far back a restore can go. Older backups are deleted. A number with the unit s, m, h or d. Defaults to 7d.
    #[serde(default = "default_retention")]
    #[schemars(length(max = 8))]
    #[x_kube(validation = duration_is_valid())]
    pub retention: String,

    /// Encryption of the backups. Without the key, they cannot be restored. Disabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionSpec>,

    /// Time between verifications. Each one restores the latest backup in a Job, and compares it with the hashes of the
    /// original state. A number with the unit s, m, h or d, or `Never`. Defaults to 24h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8))]
    #[x_kube(validation = interval_is_valid_or_never())]
    pub verify_interval: Option<String>,

    /// Time between two uploads of new writes. A restore can lack the writes of this time, and the number of requests to the
    /// store follows it. 1s to 5m. Defaults to 2s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8))]
    #[x_kube(validation = upload_interval_is_valid())]
    pub upload_interval: Option<String>,

    /// Whether a new group starts with the newest backup in the destination that a group with this namespace and name has
    /// written. Otherwise, a group that finds such a backup waits for this field or for `skipRestore`. Kept volumes and
    /// `spec.bootstrap` take precedence. Has no effect on a group that has started. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_if_exists: bool,

    /// ID of the backup of an earlier group with this namespace and name. A new group starts without its data. With `Always`,
    /// a new group does not look for such a backup, so it also starts while the store cannot be read. Has no effect on a group
    /// that has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    #[x_kube(validation = id_is_valid())]
    pub skip_restore: Option<String>,
}

fn default_base_interval() -> String {
    "24h".to_owned()
}

fn default_retention() -> String {
    "7d".to_owned()
}

/// A place for backups.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = cloud_has_credentials(),
    validation = endpoint_is_for_cloud(),
    validation = region_is_for_s3(),
    validation = account_is_for_azure(),
    validation = claim_is_for_directory(),
    validation = proxy_is_for_cloud(),
    validation = options_are_for_s3(),
    validation = key_is_for_kms()
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StoreSpec {
    /// `s3://BUCKET/PREFIX` for S3 and compatible stores, `gs://BUCKET/PREFIX` for Google Cloud Storage,
    /// `az://CONTAINER/PREFIX` for Azure Blob Storage, or `file:///PATH` for a directory. The prefix is optional.
    #[schemars(length(max = 512))]
    #[x_kube(validation = url_is_valid())]
    pub url: String,

    /// URL of the server, for example `https://minio.storage:9000`. Defaults to the server of the cloud provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[x_kube(validation = endpoint_is_url())]
    pub endpoint: Option<String>,

    /// Region of an S3 bucket. Defaults to us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = name_fits_url())]
    pub region: Option<String>,

    /// Name of the storage account. Required for Azure, not allowed for other stores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 24))]
    #[x_kube(validation = name_fits_url())]
    pub account: Option<String>,

    /// URL of an HTTP proxy that accepts CONNECT, for example `http://proxy.example:3128`. The optional key
    /// `PROXY_AUTHORIZATION` in the Secret of the credentials has the header for it, such as `Basic dXNlcjpwYXNz`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[x_kube(validation = proxy_is_url())]
    pub proxy: Option<String>,

    /// Where a request to S3 has the name of the bucket: `Path`, or `VirtualHost` for the name of the server. Defaults to Path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = is_one_of(&["Path", "VirtualHost"]))]
    pub addressing: Option<String>,

    /// Checksum of uploads to S3, which Object Lock requires: `SHA256` or `None`. By default, uploads have SHA256 unless
    /// the server rejects it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = is_one_of(&["SHA256", "None"]))]
    pub checksum: Option<String>,

    /// Encryption that uploads request from S3: `AES256`, `aws:kms` or `aws:kms:dsse`. Defaults to that of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = is_one_of(&["AES256", "aws:kms", "aws:kms:dsse"]))]
    pub server_side_encryption: Option<String>,

    /// ID or ARN of the key for `aws:kms` and `aws:kms:dsse`. Defaults to the key that AWS manages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[x_kube(validation = kms_key_is_valid())]
    pub kms_key_id: Option<String>,

    /// How the replicas authenticate to the store. Required, except for a directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<CredentialsSpec>,

    /// For a directory on Kubernetes: the PersistentVolumeClaim that contains the path of `url`. All replicas mount it, so
    /// it usually needs the access mode ReadWriteMany. `synod dev` ignores it, and uses the path on its host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub volume_claim_name: Option<String>,
}

impl StoreSpec {
    /// The absolute path, if the store is a directory.
    pub fn directory(&self) -> Option<&str> {
        self.url.strip_prefix("file://")
    }

    /// The URL for `synod node` and `synod backup`, which has the settings of the store in its query.
    pub fn full_url(&self) -> String {
        let options = [
            ("region", &self.region),
            ("account", &self.account),
            ("endpoint", &self.endpoint),
            ("proxy", &self.proxy),
            ("addressing", &self.addressing),
            ("checksum", &self.checksum),
            ("serverSideEncryption", &self.server_side_encryption),
            ("kmsKeyId", &self.kms_key_id),
        ];
        let query =
            options.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?)));
        let query = query.collect::<Vec<_>>().join("&");
        if query.is_empty() { self.url.clone() } else { format!("{}?{query}", self.url) }
    }

    /// The name of the Secret with the credentials, if there is one.
    pub fn secret_name(&self) -> Option<&str> {
        self.credentials.as_ref()?.secret_name.as_deref()
    }

    /// Whether the credentials are those of the pod.
    pub fn uses_workload_identity(&self) -> bool {
        self.credentials.as_ref().is_some_and(|it| it.credentials_type == CredentialsType::WorkloadIdentity)
    }
}

/// How the replicas authenticate to a store.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = credentials_match_type())]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CredentialsSpec {
    /// Source of the credentials. `Secret`: the Secret `secretName`. `WorkloadIdentity`: the cloud identity of the
    /// ServiceAccount in `spec.pod.serviceAccountName`. Only this type can contact the metadata service of a cloud. Defaults
    /// to Secret.
    #[serde(rename = "type", default)]
    pub credentials_type: CredentialsType,

    /// Name of a Secret in the namespace of the group. For S3, it has the keys `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`. For Google Cloud Storage, `service-account.json`. For Azure, `AZURE_STORAGE_KEY` or
    /// `AZURE_STORAGE_SAS_TOKEN`. The optional key `ca.crt` has CA certificates for the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = secret_name_is_valid())]
    pub secret_name: Option<String>,
}

/// Source of the credentials for a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum CredentialsType {
    /// A Secret.
    #[default]
    Secret,
    /// The identity that the cloud provider gives the pod.
    WorkloadIdentity,
}

/// Encryption of backups.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct EncryptionSpec {
    /// Name of a Secret in the namespace of the group. Its entry `key` has at least 32 random bytes, and encrypts new
    /// backups. Its other entries are earlier keys, which only decrypt.
    #[schemars(length(max = 253))]
    #[x_kube(validation = secret_name_is_valid())]
    pub secret_name: String,

    /// Whether restores and verifications reject objects that are not encrypted. Set it to false only to restore a time before the
    /// backup had a key: anyone who can write to the store can forge such objects. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required: Option<bool>,
}

/// The first data of a new group.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BootstrapSpec {
    /// The backup to restore. `spec.partitions` must be as in the backup, or a multiple.
    pub from_backup: FromBackupSpec,
}

/// A backup, and the time to which it is restored.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FromBackupSpec {
    /// Store of the backup: the `destination` of the original group. A URL that ends in `.synod` is a file from
    /// `synod backup create --file`. The restore only reads the store.
    pub source: StoreSpec,

    /// Time to restore to, with its offset, for example `2026-03-01T12:00:00Z`, or `latest`. Cannot change after the restore
    /// has started. Defaults to latest.
    #[serde(default = "default_time")]
    #[schemars(length(max = 40))]
    #[x_kube(validation = time_is_valid())]
    pub time: String,

    /// ID of the backup, as in `synod backup list` and in `status.backup.id` of the original group. Cannot change after the
    /// restore has started. `ID@BRANCH` selects a branch of a backup that has forked. Defaults to the only backup in the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = id_is_valid())]
    pub id: Option<String>,

    /// Whether TTLs, delays and maximum ages continue from the restored time, so that data stays which would have expired
    /// since. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_time: bool,

    /// The keys, if the backup is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionSpec>,
}

fn default_time() -> String {
    LATEST.to_owned()
}

impl FromBackupSpec {
    /// The time to restore to, in milliseconds since 1970. `None` for the end of the backup.
    ///
    /// # Errors
    /// A message for users if the date does not exist.
    pub fn time_ms(&self) -> Result<Option<u64>, String> {
        if self.time == LATEST {
            return Ok(None);
        }
        let time = self.time.parse::<k8s_openapi::jiff::Timestamp>().ok();
        let time_ms = time.and_then(|time| u64::try_from(time.as_millisecond()).ok()).filter(|ms| *ms > 0);
        time_ms.map(Some).ok_or_else(|| format!("the date in \"{}\" does not exist: correct it", self.time))
    }
}

impl BackupSpec {
    /// The maximum time between two bases, unless the field is invalid.
    pub fn base_interval(&self) -> Option<Duration> {
        duration(&self.base_interval)
    }

    /// How far back a restore can go, unless the field is invalid.
    pub fn retention(&self) -> Option<Duration> {
        duration(&self.retention)
    }

    /// The time between uploads, if the spec sets it.
    pub fn upload_interval(&self) -> Option<Duration> {
        duration(self.upload_interval.as_deref()?)
    }

    /// The time between verifications. `None` for `Never`.
    pub fn verify_interval(&self) -> Option<Duration> {
        duration(self.verify_interval.as_deref().unwrap_or(DEFAULT_VERIFY_INTERVAL))
    }

    /// Whether a new group looks for the backup of an earlier group with its name.
    pub fn looks_for_predecessor(&self) -> bool {
        self.skip_restore.as_deref() != Some(ALWAYS)
    }
}

fn duration(text: &str) -> Option<Duration> {
    let units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
    let (number, unit) =
        units.into_iter().find_map(|(suffix, unit)| Some((text.strip_suffix(suffix)?, unit)))?;
    Some(Duration::from_secs(number.parse::<u64>().ok()?.checked_mul(unit)?))
}

impl super::PartitionGroupSpec {
    /// The backup from which the group starts, if there is one.
    pub fn backup_to_restore(&self) -> Option<&FromBackupSpec> {
        self.bootstrap.as_ref().map(|bootstrap| &bootstrap.from_backup)
    }
}
