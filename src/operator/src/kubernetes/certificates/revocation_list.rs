//! The certificate revocation list in the Secret of a user. Pure.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use tokio_rustls::rustls::pki_types::CertificateRevocationListDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use webpki::BorrowedCertRevocationList;

/// The entry of a Secret.
pub(in super::super) const REVOCATION_LIST: &str = "ca.crl";

pub(in super::super) fn revocation_list(secret: &Secret) -> Option<&ByteString> {
    secret.data.as_ref()?.get(REVOCATION_LIST)
}

/// Checks that a node can load a file with lists, in PEM or DER format.
///
/// # Errors
/// The problem, with the fix.
pub(in super::super) fn check_revocation_list(bytes: &[u8]) -> Result<(), String> {
    let invalid = |cause: &dyn std::fmt::Display| {
        format!(
            "\"{REVOCATION_LIST}\" is invalid: provide a certificate revocation list of version 2 in PEM format ({cause})"
        )
    };
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(bytes).collect();
    let lists = lists.map_err(|error| invalid(&error))?;
    let as_der = lists.is_empty().then_some(bytes);
    let mut all = lists.iter().map(|list| &**list).chain(as_der);
    all.try_for_each(|list| {
        BorrowedCertRevocationList::from_der(list).map(drop).map_err(|error| invalid(&error))
    })
}
