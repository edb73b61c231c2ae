//! Certificate authority of the operator, and the schedule of its replacement.
//!
//! ```text
//!   days until the CA expires     210                 120                       0
//!   ───────────────────────────────┼───────────────────┼────────────────────────┼──►
//!                            the next CA is       the next CA           the previous CA is
//!                               trusted              signs              no longer trusted
//! ```

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use rcgen::SanType;
use synod_controller::certificates::{Issued, Signer, generate_ca, period};
use synod_grants::ClientIdentity;
use xxhash_rust::xxh3::xxh3_64;

use super::Subject;
use super::ca_bundle::CaBundle;
use super::credentials::{CA, TlsCredentials, Validity};

/// Entries of the Secret. PERSISTED. Earlier releases read only the CA that signs.
const CA_KEY: &str = "ca.key";
const NEXT: &str = "next-ca.crt";
const NEXT_KEY: &str = "next-ca.key";
const PREVIOUS: &str = "previous-ca.crt";

const DAY_SECONDS: i64 = 24 * 3_600;

/// Validity of a CA certificate from the time at which it begins to sign.
const CA_SECONDS: i64 = 365 * DAY_SECONDS;

/// How long the next CA is trusted before it signs.
const NOTICE_SECONDS: i64 = 90 * DAY_SECONDS;

/// A CA stops signing this long before it expires, so the certificates that it signed expire first.
const RETIREMENT_SECONDS: i64 = 120 * DAY_SECONDS;

/// If the next CA was published late, the notice ends this long before the CA expires.
const DEADLINE_SECONDS: i64 = 30 * DAY_SECONDS;

/// Validity of the certificate of a server or a client. It is renewed after two thirds of this time.
pub(in super::super) const CERTIFICATE_SECONDS: i64 = 90 * DAY_SECONDS;

/// Validity of a certificate for a caller of the controller. Not renewed.
const CALLER_SECONDS: i64 = 3_600;

/// The certificate of a caller is valid from this much earlier, because clocks differ.
const CALLER_SKEW_SECONDS: i64 = 300;

/// A CA certificate with its private key, and the CAs before and after it, in PEM format.
#[derive(Clone, PartialEq, Eq)]
pub(in super::super) struct CertificateAuthority {
    pub(in super::super) certificate: String,
    key: String,
    next: Option<Issued>,
    previous: Option<String>,
}

impl CertificateAuthority {
    /// Generates a CA for a group or for the controller service.
    pub(in super::super) fn generate(owner: &str, now: i64) -> Result<Self, rcgen::Error> {
        let (certificate, key) = generate(owner, now, CA_SECONDS)?;
        Ok(Self { certificate, key, next: None, previous: None })
    }

    /// Reads a CA from a Secret. Returns `None` if the content is invalid.
    pub(in super::super) fn read(secret: &Secret) -> Option<Self> {
        let text = |key: &str| String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok();
        let pair = |certificate, key| {
            text(certificate)
                .zip(text(key))
                .filter(|(certificate, key)| Signer::new(certificate, key).is_ok())
        };
        let (certificate, key) = pair(CA, CA_KEY)?;
        Some(Self { certificate, key, next: pair(NEXT, NEXT_KEY), previous: text(PREVIOUS) })
    }

    /// The data for a Secret.
    pub(in super::super) fn data(&self) -> BTreeMap<String, ByteString> {
        let Self { certificate, key, next, previous } = self.clone();
        let next = next.into_iter().flat_map(|(certificate, key)| [(NEXT, certificate), (NEXT_KEY, key)]);
        let all = [(CA, certificate), (CA_KEY, key)]
            .into_iter()
            .chain(next)
            .chain(previous.map(|it| (PREVIOUS, it)));
        all.map(|(name, text)| (name.to_owned(), ByteString(text.into_bytes()))).collect()
    }

    /// The CAs that everyone must trust.
    pub(in super::super) fn trusted(&self) -> CaBundle {
        let others = self.next.iter().map(|(certificate, _)| certificate).chain(&self.previous);
        others.fold(CaBundle::of(&self.certificate), |all, other| all.with(&CaBundle::of(other)))
    }

    /// The CA after the steps that are due at `now`. Without `current`, a new one.
    pub(in super::super) fn at(current: Option<&Self>, owner: &str, now: i64) -> Result<Self, rcgen::Error> {
        let left =
            |certificate: &str| Validity::of(certificate).map_or(0, |validity| validity.not_after - now);
        let mut ca = current.cloned().map_or_else(|| Self::generate(owner, now), Ok)?;
        while left(&ca.certificate) <= RETIREMENT_SECONDS + NOTICE_SECONDS {
            let next =
                ca.next.take().map_or_else(|| generate(owner, now, NOTICE_SECONDS + CA_SECONDS), Ok)?;
            let has_had_notice = left(&next.0) <= CA_SECONDS;
            if left(&ca.certificate) > if has_had_notice { RETIREMENT_SECONDS } else { DEADLINE_SECONDS } {
                ca.next = Some(next);
                break;
            }
            let (certificate, key) = next;
            ca = Self { certificate, key, next: None, previous: Some(ca.certificate) };
        }
        ca.previous.take_if(|previous| left(previous) <= 0);
        Ok(ca)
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

    /// Issues the certificate of a client with a scope. Its validity follows from its time of issue.
    pub(in super::super) fn issue_for_client(&self, client: &ClientIdentity) -> Result<Issued, rcgen::Error> {
        let issued_at = (client.issued_ms / 1_000).cast_signed();
        self.signer()?.issue_client(client, period(issued_at, CERTIFICATE_SECONDS))
    }

    /// Issues a client certificate with this URI and a new private key for a caller of the controller. It is valid for
    /// one hour.
    pub(in super::super) fn issue_for_caller(
        &self,
        user: &str,
        uri: &str,
        now: i64,
    ) -> Result<Issued, rcgen::Error> {
        let period = now - CALLER_SKEW_SECONDS..now + CALLER_SECONDS;
        self.signer()?.issue(user, vec![SanType::URI(uri.try_into()?)], false, period)
    }

    fn signer(&self) -> Result<Signer, rcgen::Error> {
        Signer::new(&self.certificate, &self.key)
    }
}

/// Each CA has another name, because some TLS libraries try only the first trusted CA with the name of an issuer.
fn generate(owner: &str, now: i64, seconds: i64) -> Result<Issued, rcgen::Error> {
    generate_ca(|key| format!("synod {owner} {:016x}", xxh3_64(key)), period(now, seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1_800_000_000;

    fn stored(ca: &CertificateAuthority) -> CertificateAuthority {
        CertificateAuthority::read(&Secret { data: Some(ca.data()), ..Secret::default() }).unwrap()
    }

    /// The first day is the age of the CA of an earlier release at the upgrade. Those replaced it after 243 days.
    #[test]
    fn next_ca_is_trusted_90_days_before_it_signs_and_the_previous_one_until_it_expires() {
        for first_day in [0, 200, 243] {
            let mut ca = CertificateAuthority::generate("sample", START).unwrap();
            let (mut days, mut replacements) = (Vec::<CaBundle>::new(), 0);
            for day in first_day..1_000 {
                let now = START + day * DAY_SECONDS;
                let next = stored(&CertificateAuthority::at(Some(&ca), "sample", now).unwrap());
                if next.certificate != ca.certificate {
                    replacements += 1;
                    assert!(days[days.len() - 90].contains(&CaBundle::of(&next.certificate)), "day {day}");
                    assert!(next.trusted().contains(&CaBundle::of(&ca.certificate)), "day {day}");
                }
                let left = |it: &String| Validity::of(it).unwrap().not_after - now;
                assert!(
                    left(&next.certificate) >= DEADLINE_SECONDS
                        && next.previous.iter().all(|it| left(it) > 0)
                );
                days.push(next.trusted());
                ca = next;
            }
            assert!((3..=4).contains(&replacements), "{replacements} replacements");
        }
    }

    #[test]
    fn ca_is_replaced_at_once_if_it_has_expired_with_the_next_one() {
        let first = CertificateAuthority::generate("sample", START).unwrap();
        let with_next = CertificateAuthority::at(Some(&first), "sample", START + 160 * DAY_SECONDS).unwrap();
        let now = START + 2_000 * DAY_SECONDS;
        let ca = CertificateAuthority::at(Some(&with_next), "sample", now).unwrap();
        assert!(Validity::of(&ca.certificate).unwrap().not_after >= now + CA_SECONDS);
        assert_eq!(ca.trusted(), CaBundle::of(&ca.certificate));
    }
}
