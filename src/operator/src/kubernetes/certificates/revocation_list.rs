//! The certificate revocation list in the Secret of a user. Pure.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use synod_grants::RevokedCertificates;

use super::credentials::CERTIFICATE;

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
    let parsed = RevokedCertificates::parse(bytes);
    parsed.map(drop).map_err(|problem| format!("\"{REVOCATION_LIST}\" is invalid: {problem}"))
}

/// Whether the list of a Secret revokes its own certificate, so that the other nodes reject a node with it.
pub(in super::super) fn revokes_own_certificate(secret: &Secret) -> bool {
    let Some(certificate) = secret.data.as_ref().and_then(|data| data.get(CERTIFICATE)) else { return false };
    let revoked = revocation_list(secret).and_then(|list| RevokedCertificates::parse(&list.0).ok());
    revoked.is_some_and(|revoked| revoked.contains_any_of(&certificate.0))
}

#[cfg(test)]
mod tests {
    use synod_harness::Certificates;

    use super::*;

    #[test]
    fn list_revokes_the_own_certificate_only_by_its_serial_number() {
        let ca = Certificates::default();
        let own = ca.issue_with(&[], |params| params.serial_number = Some(7.into()));
        for (serials, is_revoked) in [(&[8][..], false), (&[7, 8], true)] {
            let files =
                [(CERTIFICATE, own.certificate.clone()), (REVOCATION_LIST, ca.revocation_list(serials).0)];
            let data = files.map(|(name, text)| (name.to_owned(), ByteString(text.into_bytes())));
            let secret = Secret { data: Some(data.into()), ..Secret::default() };
            assert_eq!(revokes_own_certificate(&secret), is_revoked);
        }
    }
}
