//! Verification of grants.

use std::time::Duration;

use prost::Message as _;
use synod_proto::access::v1::{Grant, SignedGrant};
use synod_proto::crypto;
use synod_types::{Error, ErrorCode};
use tokio_rustls::rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use crate::{signed_message, signer_uri};

/// How much the clocks of the controller and of a replica can differ. Grants are accepted this much earlier and later.
pub const CLOCK_SKEW: Duration = Duration::from_secs(300);

/// Verifies an encoded [`SignedGrant`] at a time, given since 1970, and returns its content. `anchors` are the trusted
/// CA certificates of the group.
///
/// # Errors
/// [`ErrorCode::Unauthenticated`], with the reason and the fix.
pub fn verify(signed: &[u8], anchors: &[TrustAnchor<'_>], now: Duration) -> Result<Grant, Error> {
    let SignedGrant { grant: encoded, certificates, scheme, signature } =
        SignedGrant::decode(signed).map_err(|_| invalid("it cannot be decoded"))?;
    let chain: Vec<_> = certificates.iter().map(|der| CertificateDer::from(&**der)).collect();
    let (first, intermediates) = chain.split_first().ok_or_else(|| invalid("it has no certificate"))?;
    let untrusted = |error: webpki::Error| invalid(&format!("its certificate is not trusted: {error}"));
    let signer = EndEntityCert::try_from(first).map_err(untrusted)?;
    let algorithms = crypto::provider().signature_verification_algorithms;
    let (time, usage) = (UnixTime::since_unix_epoch(now), KeyUsage::client_auth());
    signer
        .verify_for_usage(algorithms.all, anchors, intermediates, time, usage, None, None)
        .map_err(untrusted)?;
    let fitting = algorithms.mapping.iter().filter(|(known, _)| u32::from(u16::from(*known)) == scheme);
    let message = signed_message(&encoded);
    let is_signed = fitting
        .flat_map(|(_, algorithms)| algorithms.iter())
        .any(|algorithm| signer.verify_signature(*algorithm, &message, &signature).is_ok());
    if !is_signed {
        return Err(invalid("its signature is wrong"));
    }
    let grant = Grant::decode(encoded).map_err(|_| invalid("it cannot be decoded"))?;
    let uri = signer_uri(&grant.group);
    if !signer.valid_uri_names().any(|name| name == uri) {
        return Err(invalid(&format!("its certificate does not contain the URI {uri}")));
    }
    let (now, skew) = (now.as_secs(), CLOCK_SKEW.as_secs());
    if now.saturating_add(skew) < grant.not_before_s {
        return Err(invalid("it is not valid yet: synchronize the clocks of the hosts"));
    }
    if now >= grant.expires_s.saturating_add(skew) {
        return Err(expired());
    }
    Ok(grant)
}

fn invalid(why: &str) -> Error {
    let message = format!("invalid grant: {why}; get a new one from the controller");
    Error::new(ErrorCode::Unauthenticated, message)
}

fn expired() -> Error {
    let message = "the grant has expired: get a new one from the controller. The Synod client does this by itself \
                   while it can reach the controller";
    Error::new(ErrorCode::Unauthenticated, message)
}
