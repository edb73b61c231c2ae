//! Certificate authority of the operator.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use rcgen::SanType;
use synod_controller::internal::certificates::{Signer, generate_ca, period};

use super::Subject;
use super::credentials::{CA, TlsCredentials, Validity};

/// Entry of the Secret with the private key.
const CA_KEY: &str = "ca.key";

const DAY_SECONDS: i64 = 24 * 3_600;

/// Validity of a CA certificate. It is replaced after two thirds of this time, so the certificates that it signed
/// expire first.
const CA_SECONDS: i64 = 365 * DAY_SECONDS;

/// Validity of a server certificate. It is renewed after two thirds of this time.
const CERTIFICATE_SECONDS: i64 = 90 * DAY_SECONDS;

/// Validity of a certificate for a caller of the controller. Not renewed.
const CALLER_SECONDS: i64 = 3_600;

/// The certificate of a caller is valid from this much earlier, because clocks differ.
const CALLER_SKEW_SECONDS: i64 = 300;

/// A CA certificate with its private key, in PEM format.
#[derive(Clone, PartialEq, Eq)]
pub(in super::super) struct CertificateAuthority {
    pub(in super::super) certificate: String,
    key: String,
}

impl CertificateAuthority {
    /// Generates a CA with the common name `synod {owner}`.
    pub(in super::super) fn generate(owner: &str, now: i64) -> Result<Self, rcgen::Error> {
        let (certificate, key) = generate_ca(|_| format!("synod {owner}"), period(now, CA_SECONDS))?;
        Ok(Self { certificate, key })
    }

    /// Reads a CA from a Secret. Returns `None` if the content is invalid.
    pub(in super::super) fn read(secret: &Secret) -> Option<Self> {
        let text = |key: &str| String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok();
        let ca = Self { certificate: text(CA)?, key: text(CA_KEY)? };
        ca.signer().ok()?;
        Some(ca)
    }

    /// The data for a Secret.
    pub(in super::super) fn data(&self) -> BTreeMap<String, ByteString> {
        let entry = |key: &str, value: &str| (key.to_owned(), ByteString(value.as_bytes().to_vec()));
        BTreeMap::from([entry(CA, &self.certificate), entry(CA_KEY, &self.key)])
    }

    /// Whether two thirds of the validity period have passed.
    pub(in super::super) fn needs_renewal(&self, now: i64) -> bool {
        Validity::of(&self.certificate).is_none_or(|validity| validity.needs_renewal(now))
    }

    /// Issues a certificate with a new private key.
    pub(in super::super) fn issue(
        &self,
        subject: &(impl Subject + ?Sized),
        now: i64,
    ) -> Result<TlsCredentials, rcgen::Error> {
        let dns = subject.dns().into_iter().map(|name| name.try_into().map(SanType::DnsName));
        let uris = subject.uris().into_iter().map(|uri| uri.try_into().map(SanType::URI));
        let names = dns.chain(uris).collect::<Result<_, _>>()?;
        let (certificate, key) =
            self.signer()?.issue("synod", names, true, period(now, CERTIFICATE_SECONDS))?;
        Ok(TlsCredentials { certificate, key, ca: self.certificate.clone() })
    }

    /// Issues a client certificate with this URI and a new private key for a caller of the controller. It is valid for
    /// one hour.
    pub(in super::super) fn issue_for_caller(
        &self,
        uri: &str,
        now: i64,
    ) -> Result<TlsCredentials, rcgen::Error> {
        let period = now - CALLER_SKEW_SECONDS..now + CALLER_SECONDS;
        let (certificate, key) =
            self.signer()?.issue("synod", vec![SanType::URI(uri.try_into()?)], false, period)?;
        Ok(TlsCredentials { certificate, key, ca: self.certificate.clone() })
    }

    fn signer(&self) -> Result<Signer, rcgen::Error> {
        Signer::new(&self.certificate, &self.key)
    }
}
