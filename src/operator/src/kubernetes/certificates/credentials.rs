//! A certificate with its private key and trusted CAs, and its validation. Pure.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use synod_grants::ClientIdentity;
use synod_proto::crypto;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::CertifiedKey;
use webpki::{EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use super::Subject;

/// The keys of a Secret of type `kubernetes.io/tls`.
pub(in super::super) const CERTIFICATE: &str = "tls.crt";
pub(in super::super) const KEY: &str = "tls.key";
pub(in super::super) const CA: &str = "ca.crt";

/// A certificate with its private key and trusted CA certificates, in PEM format.
#[derive(Clone, PartialEq, Eq)]
pub(in super::super) struct TlsCredentials {
    pub(in super::super) certificate: String,
    pub(in super::super) key: String,
    pub(in super::super) ca: String,
}

/// Validity period of a certificate, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Validity {
    pub(in super::super) not_before: i64,
    pub(in super::super) not_after: i64,
}

impl Validity {
    /// Whether two thirds of the period have passed. The rest leaves time for retries.
    pub(in super::super) const fn needs_renewal(self, now: i64) -> bool {
        now >= self.not_before + (self.not_after - self.not_before) / 3 * 2
    }

    /// Whether five sixths of the period have passed. Issuers such as cert-manager renew after two thirds.
    pub(in super::super) const fn is_renewal_overdue(self, now: i64) -> bool {
        now >= self.not_after - (self.not_after - self.not_before) / 6
    }

    pub(in super::super) fn of(certificate: &str) -> Option<Self> {
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
        let (_, parsed) = X509Certificate::from_der(&der).ok()?;
        let validity = parsed.validity();
        Some(Self { not_before: validity.not_before.timestamp(), not_after: validity.not_after.timestamp() })
    }
}

impl TlsCredentials {
    /// Reads the entries of a Secret of type `kubernetes.io/tls`.
    ///
    /// # Errors
    /// The missing entry, with the fix.
    pub(in super::super) fn read(secret: &Secret) -> Result<Self, String> {
        let data = secret.data.as_ref();
        let text = |key: &str| {
            let value = data.and_then(|data| data.get(key));
            let text = value.and_then(|value| String::from_utf8(value.0.clone()).ok());
            text.ok_or_else(|| {
                format!("no valid entry \"{key}\": the Secret must contain {CERTIFICATE}, {KEY} and {CA} in PEM format")
            })
        };
        Ok(Self { certificate: text(CERTIFICATE)?, key: text(KEY)?, ca: text(CA)? })
    }

    /// The data for a Secret.
    pub(in super::super) fn data(&self) -> BTreeMap<String, ByteString> {
        let entry = |key: &str, value: &str| (key.to_owned(), ByteString(value.as_bytes().to_vec()));
        BTreeMap::from([entry(CERTIFICATE, &self.certificate), entry(KEY, &self.key), entry(CA, &self.ca)])
    }

    /// Checks that servers can use the certificate and that clients with the same trusted CAs accept it. Returns its
    /// validity period.
    ///
    /// # Errors
    /// The problem, with the fix.
    pub(in super::super) fn check(
        &self,
        subject: &(impl Subject + ?Sized),
        now: i64,
    ) -> Result<Validity, String> {
        let chain = certificates(CERTIFICATE, &self.certificate)?;
        let cas = certificates(CA, &self.ca)?;
        self.certified_key()?;
        let (first, rest) = chain.split_first().ok_or("there is no certificate")?;
        let certificate = EndEntityCert::try_from(first).map_err(|error| describe(&error))?;
        for usage in [KeyUsage::server_auth(), KeyUsage::client_auth()] {
            verify(&certificate, rest, &cas, usage, now).map_err(|error| describe(&error))?;
        }
        let uris: Vec<_> = certificate.valid_uri_names().collect();
        let missing = subject.missing(&|host| has_dns_name(&certificate, host), &uris);
        if let Some(first) = missing.first() {
            let (others, fix) = match missing.len() - 1 {
                0 => (String::new(), "a certificate with this name"),
                others => (format!(" and {others} more"), "a certificate with these names"),
            };
            return Err(format!("the certificate lacks {first}{others}: provide {fix}"));
        }
        Validity::of(&self.certificate)
            .ok_or_else(|| "cannot read the validity period of the certificate".to_owned())
    }

    /// The client that the certificate is for, if it has a scope.
    pub(in super::super) fn client(&self) -> Option<ClientIdentity> {
        ClientIdentity::of_pem(&self.certificate)
    }

    /// Whether the key matches, and a server that trusts these CAs accepts the certificate from a client.
    pub(in super::super) fn is_client_of(&self, cas: &str, now: i64) -> bool {
        let verified = || {
            let (leaf, cas) = (self.leaf()?, certificates(CA, cas).ok()?);
            verify(&EndEntityCert::try_from(&leaf).ok()?, &[], &cas, KeyUsage::client_auth(), now).ok()
        };
        self.certified_key().is_ok() && verified().is_some()
    }

    /// Whether the certificate has a DNS name.
    pub(in super::super) fn is_valid_for(&self, host: &str) -> bool {
        self.leaf().is_some_and(|leaf| EndEntityCert::try_from(&leaf).is_ok_and(|it| has_dns_name(&it, host)))
    }

    fn leaf(&self) -> Option<CertificateDer<'static>> {
        CertificateDer::from_pem_slice(self.certificate.as_bytes()).ok()
    }

    /// The DNS names in the certificate. Empty if it cannot be read.
    pub(super) fn dns_names(&self) -> BTreeSet<String> {
        let read = || {
            let der = self.leaf()?;
            let (_, parsed) = X509Certificate::from_der(&der).ok()?;
            let names = &parsed.subject_alternative_name().ok()??.value.general_names;
            let dns = names.iter().filter_map(|name| match name {
                GeneralName::DNSName(name) => Some((*name).to_owned()),
                _ => None,
            });
            Some(dns.collect())
        };
        read().unwrap_or_default()
    }

    /// The certificate and private key in the form that a TLS server needs.
    ///
    /// # Errors
    /// The problem, with the fix.
    pub(in super::super) fn certified_key(&self) -> Result<CertifiedKey, String> {
        let chain = certificates(CERTIFICATE, &self.certificate)?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())
            .map_err(|error| format!("\"{KEY}\" contains no valid private key: {error}"))?;
        CertifiedKey::from_der(chain, key, &crypto::provider()).map_err(|error| {
            format!(
                "\"{KEY}\" does not match the certificate: use the private key of the certificate ({error})"
            )
        })
    }
}

fn certificates(entry: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let found = found.map_err(|error| format!("\"{entry}\" is not valid PEM: {error}"))?;
    if found.is_empty() { Err(format!("\"{entry}\" contains no certificate")) } else { Ok(found) }
}

fn has_dns_name(certificate: &EndEntityCert<'_>, host: &str) -> bool {
    ServerName::try_from(host).is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
}

fn verify(
    certificate: &EndEntityCert<'_>,
    rest: &[CertificateDer<'_>],
    cas: &[CertificateDer<'_>],
    usage: KeyUsage,
    now: i64,
) -> Result<(), Error> {
    let anchors: Result<Vec<_>, _> = cas.iter().map(anchor_from_trusted_cert).collect();
    let anchors = anchors?;
    let algorithms = crypto::provider().signature_verification_algorithms.all;
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(u64::try_from(now).unwrap_or(0)));
    certificate.verify_for_usage(algorithms, &anchors, rest, now, usage, None, None).map(drop)
}

/// Describes why a certificate is invalid, with the fix.
fn describe(error: &Error) -> String {
    let at = |time: &UnixTime| {
        let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
    };
    match error {
        Error::CertExpired { not_after, .. } => {
            format!("the certificate expired at {}: renew it", at(not_after))
        }
        Error::CertNotValidYet { not_before, .. } => {
            let start = at(not_before);
            format!("the certificate is not valid before {start}: wait until then, or provide another certificate")
        }
        // The second error occurs if a CA has the name of the issuer and another key.
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => {
            format!("the certificate is not signed by a CA in \"{CA}\": add the CA certificate that signed it")
        }
        Error::RequiredEkuNotFoundContext(_) => {
            "the certificate does not allow both server auth and client auth: provide one with both extended key usages"
                .to_owned()
        }
        other => format!("invalid certificate: {other}"),
    }
}
