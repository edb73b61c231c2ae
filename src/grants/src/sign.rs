//! Signing of grants.

use std::sync::Arc;

use prost::Message as _;
use synod_proto::access::v1::{Grant, SignedGrant};
use synod_proto::crypto;
use tokio_rustls::rustls;
use tokio_rustls::rustls::crypto::aws_lc_rs::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::SigningKey;

use crate::signed_message;

/// The certificate or its private key cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot sign a grant: {0}")]
pub struct SignError(String);

impl From<pem::Error> for SignError {
    fn from(error: pem::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<rustls::Error> for SignError {
    fn from(error: rustls::Error) -> Self {
        Self(error.to_string())
    }
}

/// Signs grants with the certificate of the operator for a group.
pub struct Signer {
    certificates: Vec<CertificateDer<'static>>,
    key: Arc<dyn SigningKey>,
}

impl Signer {
    /// Reads the certificate, which can be followed by intermediate certificates, and its private key, in PEM.
    ///
    /// # Errors
    /// [`SignError`] if one of them is missing or invalid.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, SignError> {
        let certificates =
            CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<_, _>>()?;
        let key = any_supported_type(&PrivateKeyDer::from_pem_slice(key.as_bytes())?)?;
        Ok(Self { certificates, key })
    }

    /// Signs a grant. Returns an encoded [`SignedGrant`].
    ///
    /// # Errors
    /// [`SignError`] if the type of the key is not supported.
    pub fn sign(&self, grant: &Grant) -> Result<Vec<u8>, SignError> {
        let grant = grant.encode_to_vec();
        let schemes = crypto::provider().signature_verification_algorithms.supported_schemes();
        let signer = self.key.choose_scheme(&schemes);
        let signer = signer.ok_or_else(|| SignError("unsupported type of private key".to_owned()))?;
        let signature = signer.sign(&signed_message(&grant))?.into();
        let signed = SignedGrant {
            grant: grant.into(),
            certificates: self.certificates.iter().map(|certificate| certificate.to_vec().into()).collect(),
            scheme: u16::from(signer.scheme()).into(),
            signature,
        };
        Ok(signed.encode_to_vec())
    }
}
