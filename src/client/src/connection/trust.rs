//! How a client and replicas verify each other: TLS with trusted CA certificates, or plain text.

use std::fmt;
use std::sync::Arc;

use synod_types::ErrorCode;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use crate::error::{Error, Result};

/// How a client connects to replicas and verifies them.
///
/// Either in plain text, or over TLS. Over TLS, a replica must present a certificate for its address that is signed by
/// one of the trusted CAs. The client can present a certificate, too, which the admin service requires.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Trust {
    ca_pem: Option<Arc<str>>,
    /// The client certificate and its private key, in PEM.
    certificate: Option<(Arc<str>, Arc<str>)>,
}

impl Trust {
    /// No encryption and no verification.
    pub const fn plain_text() -> Self {
        Self { ca_pem: None, certificate: None }
    }

    /// TLS with these trusted CA certificates: one or more, in PEM.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if `ca_pem` contains no valid certificate.
    pub fn ca(ca_pem: impl Into<String>) -> Result<Self> {
        let ca_pem = ca_pem.into();
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(ca_pem.as_bytes()).collect();
        let problem = match found {
            Ok(found) if !found.is_empty() => {
                return Ok(Self { ca_pem: Some(ca_pem.into()), certificate: None });
            }
            Ok(_) => "no CA certificate found".to_owned(),
            Err(error) => format!("invalid CA certificates: {error}"),
        };
        Err(Error::new(ErrorCode::Invalid, format!("{problem}: provide PEM-encoded certificates")))
    }

    /// TLS with these CA certificates, or plain text if `ca_pem` is empty. This is how the controller describes a
    /// group.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if `ca_pem` is not empty and contains no valid certificate.
    pub fn ca_or_plain_text(ca_pem: &str) -> Result<Self> {
        if ca_pem.is_empty() { Ok(Self::plain_text()) } else { Self::ca(ca_pem) }
    }

    /// Also presents a client certificate, with its private key, both in PEM. Has no effect in plain text.
    #[must_use]
    pub fn with_certificate(self, certificate_pem: &str, key_pem: &str) -> Self {
        Self { certificate: Some((certificate_pem.into(), key_pem.into())), ..self }
    }

    /// The client certificate and its private key in PEM, if there is one.
    pub(crate) fn certificate(&self) -> Option<(&str, &str)> {
        self.certificate.as_ref().map(|(certificate, key)| (&**certificate, &**key))
    }

    /// The trusted CA certificates in PEM, or `None` for plain text.
    pub fn ca_pem(&self) -> Option<&str> {
        self.ca_pem.as_deref()
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.ca_pem.is_some() { "tls" } else { "plain text" })
    }
}
