//! The cryptography of all TLS connections and signatures.

use std::io;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{CertificateError, Error, PeerIncompatible};

/// Returns the default provider of rustls, which is based on AWS-LC.
// By name, because rustls has no default in a program that also enables another provider.
pub fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// Reads a private key in PEM.
///
/// # Errors
/// The problem and its remedy. It never quotes the text, which is secret.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    // The markers of PKCS #8 and of OpenSSL's traditional format.
    let text = String::from_utf8_lossy(pem);
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err("the private key has a passphrase: remove it with `openssl pkey`");
    }
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| "no private key found: use a whole one in PEM")
}

/// Describes an error of rustls, with its cause and remedy if the user can fix it.
pub fn explain(error: &Error) -> String {
    match advice(error) {
        Some(advice) => format!("{error}: {advice}"),
        None => error.to_string(),
    }
}

/// As [`explain`], for the error of a connection.
pub fn explain_io(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error) => explain(error),
        None => error.to_string(),
    }
}

/// Other servers, such as etcd, accept some of these certificates, so their owners do not expect a problem.
fn advice(error: &Error) -> Option<&'static str> {
    let error = match error {
        Error::InvalidCertificate(error) => error,
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => return Some(ALGORITHMS),
        _ => return None,
    };
    Some(match error {
        CertificateError::Other(other) => return advice_of_webpki(other.0.downcast_ref()?),
        CertificateError::UnknownIssuer => {
            "no trusted CA has signed the certificate: add its CA to ca.crt, or append the intermediate CAs to the certificate"
        }
        CertificateError::Revoked => "ca.crl revokes the certificate or its CA: issue a new certificate",
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "issue a new certificate",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "synchronize the clocks of the hosts"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => PURPOSES,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "issue the certificate again, with this name or address in its subjectAltName"
        }
        CertificateError::BadSignature => {
            "the CA has another key than the one that has signed, or a key is too weak: check ca.crt, and use RSA keys with at least 2048 bits"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => ALGORITHMS,
        CertificateError::BadEncoding => {
            "the certificate is not valid DER: issue it again with a current tool"
        }
        _ => return None,
    })
}

const ALGORITHMS: &str = "the key or the signature of the certificate is not supported: issue it again with SHA-256, SHA-384 or \
                          SHA-512, and with keys on P-256, P-384, P-521 or Ed25519, or RSA with at least 2048 bits";

const PURPOSES: &str = "the certificate is not for this purpose: issue it again with the extendedKeyUsage clientAuth for a \
                        client, and also serverAuth for a node";

fn advice_of_webpki(error: &webpki::Error) -> Option<&'static str> {
    Some(match error {
        webpki::Error::CaUsedAsEndEntity => {
            "the certificate has CA:TRUE, which only a CA can have: issue it again with basicConstraints=CA:FALSE"
        }
        webpki::Error::UnsupportedCertVersion => {
            "the certificate has X.509 version 1: issue it again as version 3, with an extension such as basicConstraints=CA:FALSE"
        }
        webpki::Error::EndEntityUsedAsCa => {
            "an intermediate CA lacks CA:TRUE: issue its certificate again with basicConstraints=CA:TRUE"
        }
        webpki::Error::UnsupportedCriticalExtension => {
            "the certificate has an unknown critical extension: issue it again without marking that extension as critical"
        }
        webpki::Error::EmptyEkuExtension => PURPOSES,
        _ => return None,
    })
}
