//! `spec.etcd` for nodes without TLS. `tls_dir` is the value of `--etcd-tls-dir`.

use std::ffi::OsString;
use std::path::Path;

use synod_api::v1alpha1::{EtcdAccess, EtcdSpec};

/// The options of a node, without the address of the port.
pub(crate) fn arguments(etcd: &EtcdSpec, tls_dir: Option<&Path>) -> Vec<OsString> {
    let access = etcd.access.filter(|access| *access == EtcdAccess::Open || tls_dir.is_some());
    let values = [
        ("--etcd-keyspace", Some(etcd.keyspace.clone())),
        ("--etcd-history-hours", Some(etcd.history_hours.to_string())),
        ("--etcd-progress-interval-ms", etcd.progress_interval_ms.map(|ms| ms.to_string())),
        // A browser runs on this host, so the default is stricter than that of a node.
        ("--etcd-allowed-origins", Some(etcd.allowed_origins.as_deref().unwrap_or_default().join(","))),
        ("--etcd-access", access.map(|access| access.as_str().to_owned())),
        ("--etcd-advertise-urls", Some(etcd.advertise_urls.join(",")).filter(|all| !all.is_empty())),
    ];
    let flags = [
        ("--etcd-public-member-list", etcd.public_member_list),
        ("--etcd-await-import", etcd.await_import),
        ("--etcd-revisions-by-clock", etcd.revisions_by_clock),
    ];
    let values = values.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?]));
    let mut arguments: Vec<_> = values.flatten().map(OsString::from).collect();
    arguments.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| OsString::from(name)));
    if let Some(dir) = tls_dir.filter(|_| !etcd.plain_text) {
        arguments.extend([OsString::from("--etcd-tls-dir"), dir.into()]);
    }
    arguments
}

/// What follows the addresses of the port in the summary, if it lacks the protection that the manifest asks for.
pub(crate) fn caveat(etcd: &EtcdSpec, tls_dir: Option<&Path>) -> Option<&'static str> {
    let needs_tls = etcd.tls_secret_name.is_some() || etcd.access == Some(EtcdAccess::Certificate);
    (needs_tls && tls_dir.is_none())
        .then_some("without TLS and client certificates, although spec.etcd has them: set --etcd-tls-dir")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_apply_only_with_a_directory_and_without_plain_text() {
        let has =
            |etcd: &EtcdSpec, dir: Option<&Path>, word: &str| arguments(etcd, dir).contains(&word.into());
        let (mut etcd, dir) = (EtcdSpec::default(), Some(Path::new("tls")));
        assert_eq!(caveat(&etcd, None), None);
        etcd.access = Some(EtcdAccess::Certificate);
        assert!(has(&etcd, dir, "restricted") && has(&etcd, dir, "tls") && caveat(&etcd, dir).is_none());
        assert!(!has(&etcd, None, "restricted") && caveat(&etcd, None).is_some());
        (etcd.access, etcd.plain_text) = (Some(EtcdAccess::Open), true);
        assert!(has(&etcd, dir, "open") && !has(&etcd, dir, "tls"));
    }
}
