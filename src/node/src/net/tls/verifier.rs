//! Lets an expired certificate with a scope pass the handshake, so that each call can say what to do.
//!
//! A failed handshake of TLS 1.3 reaches most clients only as a closed connection.

use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::PeerCertificate;

/// [`PeerCertificate::check`] fails for each certificate that only this verifier accepts.
#[derive(Debug)]
pub(super) struct AlsoExpired(pub(super) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for AlsoExpired {
    fn verify_client_cert(
        &self,
        first: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(first, intermediates, now).or_else(|error| {
            let certificate = PeerCertificate::of(std::slice::from_ref(first));
            if !certificate.has_expired(Duration::from_secs(now.as_secs())) {
                return Err(error);
            }
            self.0.verify_client_cert(first, intermediates, UnixTime::since_unix_epoch(certificate.expires))
        })
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
