//! The cryptography of all TLS connections and signatures.

use rustls::crypto::CryptoProvider;

/// Returns the provider that is based on ring. It has no post-quantum key exchange.
// With the features of a second provider, rustls panics in a program that relies on its default one. So a change to aws-lc
// would break the programs that use ring with these crates.
#[expect(deprecated, reason = "programs that use the released crates have only this provider")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
