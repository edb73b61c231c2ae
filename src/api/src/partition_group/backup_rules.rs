//! The CEL rules of `spec.backup` and `spec.bootstrap`. Messages never repeat a URL, because it might contain a password.

use kube::core::Rule;

use crate::rule::{rule, rule_with};

const IS_DIRECTORY: &str = "self.url.startsWith('file:')";

/// A part of a path that is not `.` or `..`, and needs no escaping in a URL.
const SEGMENT: &str = "[.]*[^./?#%@:[:cntrl:]][^/?#%[:cntrl:]]*";

pub(super) fn url_is_valid() -> Rule {
    rule(
        format!(
            "self.matches('^((s3|gs|az)://[a-z0-9][a-z0-9._-]*|file://)(/{SEGMENT})*/?$') && self != 'file://'"
        ),
        "invalid URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, without \
         credentials, a query or \"..\"",
    )
}

pub(super) fn endpoint_is_url() -> Rule {
    rule(
        "self.matches('^https?://[^/?#@&%+ ][^?#@&%+ ]*$')",
        "invalid endpoint: use https://HOST:PORT or http://HOST:PORT, without credentials or a query",
    )
}

pub(super) fn cloud_has_credentials() -> Rule {
    rule(
        format!("has(self.credentials) != {IS_DIRECTORY}"),
        "credentials are required for a bucket, and not allowed for a directory: for a bucket, set secretName, or type \
         WorkloadIdentity",
    )
    .field_path(".credentials")
}

pub(super) fn endpoint_is_for_cloud() -> Rule {
    rule(format!("!has(self.endpoint) || !{IS_DIRECTORY}"), "a directory has no endpoint: remove it")
        .field_path(".endpoint")
}

pub(super) fn region_is_for_s3() -> Rule {
    rule("!has(self.region) || self.url.startsWith('s3:')", "only s3:// has a region: remove it")
        .field_path(".region")
}

pub(super) fn proxy_is_url() -> Rule {
    rule(
        "self.matches('^http://[^/?#@&%+ ]+/?$')",
        "invalid proxy: use http://HOST:PORT, and put its credentials into the Secret",
    )
}

pub(super) fn proxy_is_for_cloud() -> Rule {
    rule(format!("!has(self.proxy) || !{IS_DIRECTORY}"), "a directory has no proxy: remove it")
        .field_path(".proxy")
}

pub(super) fn options_are_for_s3() -> Rule {
    rule(
        "!(has(self.addressing) || has(self.checksum) || has(self.serverSideEncryption)) || self.url.startsWith('s3:')",
        "only s3:// has addressing, checksum and serverSideEncryption: remove them",
    )
}

pub(super) fn key_is_for_kms() -> Rule {
    rule(
        "!has(self.kmsKeyId) || (has(self.serverSideEncryption) && self.serverSideEncryption.startsWith('aws:kms'))",
        "a key needs serverSideEncryption: aws:kms",
    )
    .field_path(".kmsKeyId")
}

pub(super) fn kms_key_is_valid() -> Rule {
    rule("self.matches('^[0-9a-zA-Z_:/-]+$')", "invalid key: use its ID, alias or ARN")
}

pub(super) fn is_one_of(values: &[&str]) -> Rule {
    rule(
        format!("self in ['{}']", values.join("', '")),
        &format!("invalid value: use {}", values.join(" or ")),
    )
}

pub(super) fn upload_interval_is_valid() -> Rule {
    rule_with(
        "self.matches('^(([1-9][0-9]?|[12][0-9]{2}|300)s|[1-5]m)$')",
        "\"%s\" is not an interval for uploads: use 1s to 300s, or 1m to 5m",
        &["self"],
    )
}

pub(super) fn restore_has_one_source() -> Rule {
    rule(
        "!has(self.bootstrap) || !has(self.storage) || !has(self.storage.restoreFrom)",
        "a group starts from a backup or from kept volumes: remove this field or spec.bootstrap",
    )
    .field_path(".storage.restoreFrom")
}

pub(super) fn account_is_for_azure() -> Rule {
    rule(
        "has(self.account) == self.url.startsWith('az:')",
        "the storage account is required with az://, and not allowed with other stores",
    )
    .field_path(".account")
}

pub(super) fn claim_is_for_directory() -> Rule {
    rule(
        format!("!has(self.volumeClaimName) || {IS_DIRECTORY}"),
        "only a directory can be on a volume: remove the claim, or use a URL that starts with file:///",
    )
    .field_path(".volumeClaimName")
}

pub(super) fn credentials_match_type() -> Rule {
    rule_with(
        "has(self.secretName) == (self.type == 'Secret')",
        "secretName is required with type Secret and not allowed with other types: the type is %s",
        &["self.type"],
    )
    .field_path(".secretName")
}

pub(super) fn secret_name_is_valid() -> Rule {
    rule(
        "self.matches('^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$')",
        "invalid name of a Secret: use lowercase letters, digits, dashes and dots",
    )
}

pub(super) fn duration_is_valid() -> Rule {
    rule_with(
        "self.matches('^[1-9][0-9]{0,4}[smhd]$')",
        "\"%s\" is not a duration: use 1 to 99999 with the unit s, m, h or d, for example 24h",
        &["self"],
    )
}

pub(super) fn interval_is_valid_or_never() -> Rule {
    rule_with(
        "self.matches('^([1-9][0-9]{0,4}[smhd]|Never)$')",
        "\"%s\" is not a duration: use 1 to 99999 with the unit s, m, h or d, for example 24h, or Never",
        &["self"],
    )
}

pub(super) fn restore_is_not_always_skipped() -> Rule {
    rule(
        "!has(self.skipRestore) || self.skipRestore != 'Always' || !has(self.restoreIfExists) || !self.restoreIfExists",
        "Always contradicts restoreIfExists: remove one of them, or name the ID of one backup",
    )
    .field_path(".skipRestore")
}

pub(super) fn time_is_valid() -> Rule {
    const DATE: &str = "2[0-9]{3}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])";
    const TIME: &str = "([01][0-9]|2[0-3])(:[0-5][0-9]){2}([.][0-9]{1,9})?";
    rule_with(
        format!("self.matches('^(latest|{DATE}T{TIME}(Z|[+-][0-9]{{2}}:[0-9]{{2}}))$')"),
        "\"%s\" is not a time: use latest, or a time with its offset, for example 2026-03-01T12:00:00Z",
        &["self"],
    )
}

pub(super) fn id_is_valid() -> Rule {
    rule_with(
        "self.matches('^[0-9a-zA-Z][0-9a-zA-Z._-]{0,62}(@[0-9]+(,[0-9]+)*)?$')",
        "\"%s\" is not the ID of a backup: use one from synod backup list",
        &["self"],
    )
}

pub(super) fn name_fits_url() -> Rule {
    rule("self.matches('^[0-9a-zA-Z_-]+$')", "invalid name: use letters, digits, dashes and underscores")
}

/// `store` is the path of a store in the spec, and `is_present` checks whether the spec has it.
pub(super) fn identity_is_named(is_present: &str, store: &str) -> Rule {
    rule(
        format!(
            "!{is_present} || !has(self.{store}.credentials) || self.{store}.credentials.type != 'WorkloadIdentity' || \
             (has(self.pod) && has(self.pod.serviceAccountName))"
        ),
        "WorkloadIdentity needs the ServiceAccount that has the identity: set spec.pod.serviceAccountName",
    )
    .field_path(format!(".{store}.credentials"))
}

pub(super) fn restore_needs_new_group() -> Rule {
    rule(
        "!has(self.bootstrap) || has(oldSelf.bootstrap)",
        "a restore never overwrites a group: create a group with another name, or delete this one first",
    )
    .field_path(".bootstrap")
}
