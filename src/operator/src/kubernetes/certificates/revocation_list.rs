//! The certificate revocation list in the Secret of a user. Pure.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use synod_grants::RevokedCertificates;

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
