//! The cryptography of all TLS connections and signatures.

use rustls::crypto::CryptoProvider;

/// Returns the default provider of rustls, which is based on AWS-LC.
// By name, because rustls has no default in a program that also enables another provider.
pub fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}
