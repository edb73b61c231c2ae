//! Issuing, validation and rotation of certificates.
//!
//! ```text
//!   CA of the operator ──────┐
//!                            ├──► source: target certificate ──► next version to write
//!   certificate of the user ─┘
//! ```
//!
//! This module does not know what the certificates are for or where they are stored.

mod ca;
mod ca_bundle;
mod credentials;
mod revocation_list;
mod source;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;

pub(super) use self::ca::{CERTIFICATE_SECONDS, CertificateAuthority};
pub(super) use self::ca_bundle::CaBundle;
pub(super) use self::credentials::{TlsCredentials, Validity};
pub(super) use self::revocation_list::{
    REVOCATION_LIST, check_revocation_list, revocation_list, revokes_own_certificate,
};
pub(super) use self::source::{PROPAGATION_SECONDS, Source};

/// Annotation of a certificate Secret with the time of its last change, in seconds since 1970.
const CHANGED_AT: &str = "synod.dev/certificates-since";

/// The names that a certificate must have.
pub(super) trait Subject {
    /// DNS names of issued certificates.
    fn dns(&self) -> Vec<String>;

    /// URIs of issued certificates.
    fn uris(&self) -> Vec<String>;

    /// The required names that a certificate lacks. `has_dns_name` tests the certificate for a DNS name, `uris` are its
    /// URIs.
    fn missing(&self, has_dns_name: &dyn Fn(&str) -> bool, uris: &[&str]) -> Vec<String>;
}

/// Builds the Secret with a CA.
pub(super) fn ca_secret(metadata: ObjectMeta, ca: &CertificateAuthority) -> Secret {
    Secret { metadata, data: Some(ca.data()), type_: Some("Opaque".to_owned()), ..Secret::default() }
}

/// Builds the Secret with a certificate. `now` is recorded as the time of its last change.
pub(super) fn certificate_secret(mut metadata: ObjectMeta, credentials: &TlsCredentials, now: i64) -> Secret {
    metadata.annotations.get_or_insert_default().insert(CHANGED_AT.to_owned(), now.to_string());
    Secret {
        metadata,
        data: Some(credentials.data()),
        type_: Some("kubernetes.io/tls".to_owned()),
        ..Secret::default()
    }
}

/// Time of the last change of a certificate Secret, in seconds since 1970. 0 if the annotation is missing or invalid.
pub(super) fn changed_at(secret: Option<&Secret>) -> i64 {
    let recorded = secret.and_then(|secret| secret.annotations().get(CHANGED_AT)?.parse().ok());
    recorded.unwrap_or(0)
}
