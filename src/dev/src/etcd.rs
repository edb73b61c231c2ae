//! `spec.etcd` for nodes without TLS. `tls_dir` is the value of `--etcd-tls-dir`.

use std::path::Path;

use synod_api::v1alpha1::{EtcdAccess, EtcdSpec};

/// The settings that a node gets, and the directory with the certificates of its port.
pub(crate) fn effective<'a>(etcd: &EtcdSpec, tls_dir: Option<&'a Path>) -> (EtcdSpec, Option<&'a Path>) {
    let mut effective = etcd.clone();
    effective.access = etcd.access.filter(|access| *access == EtcdAccess::Open || tls_dir.is_some());
    (effective, tls_dir.filter(|_| !etcd.plain_text))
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
        let access_and_dir = |etcd: &EtcdSpec, dir| {
            let (etcd, dir) = effective(etcd, dir);
            (etcd.access, dir)
        };
        let mut etcd = EtcdSpec::default();
        let dir = Some(Path::new("tls"));
        assert_eq!(caveat(&etcd, None), None);
        etcd.access = Some(EtcdAccess::Certificate);
        assert!(access_and_dir(&etcd, dir) == (etcd.access, dir) && caveat(&etcd, dir).is_none());
        assert!(access_and_dir(&etcd, None) == (None, None) && caveat(&etcd, None).is_some());
        (etcd.access, etcd.plain_text) = (Some(EtcdAccess::Open), true);
        assert_eq!(access_and_dir(&etcd, dir), (etcd.access, None));
    }
}
