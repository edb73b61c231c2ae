//! What a node adds to the verification of client certificates by rustls: its revocation lists, and a reason for expired clients.

use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use synod_grants::RevokedCertificates;
use synod_proto::crypto;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::PeerCertificate;

#[derive(Clone, Debug)]
pub(super) struct Verifier {
    webpki: Arc<dyn ClientCertVerifier>,
    revoked: Option<Arc<RevokedCertificates>>,
    is_for_clients: bool,
}

impl Verifier {
    /// Requires a valid certificate.
    pub(super) fn new(
        roots: Arc<RootCertStore>,
        revoked: Option<Arc<RevokedCertificates>>,
    ) -> Result<Self, Error> {
        let builder = WebPkiClientVerifier::builder_with_provider(roots, Arc::new(crypto::provider()));
        let webpki = builder.build().map_err(|error| Error::General(error.to_string()))?;
        Ok(Self { webpki, revoked, is_for_clients: false })
    }

    /// Also accepts a client without a certificate, or with an expired one that has a scope.
    ///
    /// A failed handshake of TLS 1.3 reaches most clients only as a closed connection. So [`PeerCertificate::check`] rejects each call
    /// of the expired client instead, and says what to do.
    pub(super) fn for_clients(&self) -> Self {
        Self { is_for_clients: true, ..self.clone() }
    }
}

/// Fails if the lists revoke one of the certificates that a peer has presented.
pub(super) fn check_not_revoked<'a, 'der: 'a>(
    revoked: Option<&RevokedCertificates>,
    chain: impl IntoIterator<Item = &'a CertificateDer<'der>>,
) -> Result<(), Error> {
    let Some(revoked) = revoked else { return Ok(()) };
    if chain.into_iter().any(|certificate| revoked.contains(certificate)) {
        return Err(CertificateError::Revoked.into());
    }
    Ok(())
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        first: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify_at = |time| self.webpki.verify_client_cert(first, intermediates, time);
        let verified = verify_at(now).or_else(|error| {
            let certificate = PeerCertificate::of(std::slice::from_ref(first));
            if self.is_for_clients && certificate.has_expired(Duration::from_secs(now.as_secs())) {
                return verify_at(UnixTime::since_unix_epoch(certificate.expires));
            }
            Err(error)
        })?;
        check_not_revoked(self.revoked.as_deref(), once(first).chain(intermediates))?;
        Ok(verified)
    }

    fn client_auth_mandatory(&self) -> bool {
        !self.is_for_clients
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}
