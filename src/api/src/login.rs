//! Logins: how a user of `kubectl` authenticates to the operator, which never gets credentials for the API server.
//!
//! The client chooses a random token, and creates a `CertificateSigningRequest` whose signer name contains the hash of the
//! token. The API server writes the user and the groups of its creator into the immutable spec. The operator finds the
//! request by the hash of the token that it receives. No such signer exists, so no certificate is issued.

use std::fmt::Write as _;
use std::time::Duration;

use sha2::{Digest as _, Sha256};

/// How long a request authenticates its token. To extend a login, create another request for the same token.
pub const LIFETIME: Duration = Duration::from_secs(3_600);

const TOKEN_PREFIX: &str = "synod-login.";

/// The token for these random bytes.
pub fn token(random: &[u8; 32]) -> String {
    format!("{TOKEN_PREFIX}{}", hex(random))
}

/// The `spec.signerName` of the requests for a token. `None` if it is not the token of a login.
pub fn signer_name(token: &str) -> Option<String> {
    token.starts_with(TOKEN_PREFIX).then(|| format!("{}/login-{}", crate::GROUP, hex(&Sha256::digest(token))))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signer_name_identifies_the_token_without_containing_it() {
        let (first, second) = (token(&[0xab; 32]), token(&[0xcd; 32]));
        let name = signer_name(&first).unwrap();
        assert!(name.starts_with("synod.dev/login-") && !name.contains("abababab"), "{name}");
        assert_ne!(Some(name), signer_name(&second));
        assert_eq!(signer_name("e30.e30.x"), None);
    }
}
