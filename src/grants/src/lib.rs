//! Grants: signed permissions of a user for the data of a group.
//!
//! ```text
//!   controller: Signer ──► SignedGrant ──► client ──► replica: verify ──► Grant
//!      │                                                │
//!      certificate of the operator                      trusted CA certificates of the group
//! ```
//!
//! A grant is signed with the private key of the operator for the group, and contains its certificate. So replicas need
//! only the CA certificates that they already have, and grants follow the rotation of the certificates.
//!
//! Invariants:
//! - A grant is valid only for the group in its certificate, which must have the URI of [`signer_uri`]. Certificates of
//!   administrators and replicas do not have it, so they cannot sign grants.
//! - A grant expires. Until then, only a [revocation](revocations) ends it.
//!
//! The crate also reads [the files](tls_files) with the trusted CAs and their revocation lists.
//!
//! Out of scope: who gets which permissions, and where they apply.

mod client;
pub mod revocations;
mod revoked_certificates;
mod sign;
pub mod tls_files;
mod verify;

#[cfg(test)]
mod tests;

pub use client::ClientIdentity;
pub use revoked_certificates::RevokedCertificates;
pub use sign::{SignError, Signer};
pub use tls_files::{TlsError, check_tls_dir};
pub use verify::{CLOCK_SKEW, verify};

/// Precedes the grant in the signed message. The private key also signs TLS handshakes: no handshake starts like this.
const CONTEXT: &[u8] = b"synod grant v1\0";

/// The URI of the certificates that can sign grants for a group, given as `namespace/name`.
pub fn signer_uri(group: &str) -> String {
    format!("synod://{group}/grants")
}

fn signed_message(grant: &[u8]) -> Vec<u8> {
    [CONTEXT, grant].concat()
}
