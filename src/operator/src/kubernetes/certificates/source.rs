//! Source of a certificate, and the next version to write. Pure.

use super::Subject;
use super::ca::CertificateAuthority;
use super::credentials::TlsCredentials;
use super::rotation::{CaBundle, Current, Next, next};

/// Source of a certificate.
pub(in super::super) enum Source {
    /// The operator issues the certificate with this CA.
    Issued(CertificateAuthority),
    /// As `Issued`, for a client of servers with these CAs, which it must trust, too.
    IssuedForClient(CertificateAuthority, CaBundle),
    /// The user provides the certificate.
    Provided(TlsCredentials),
}

impl Source {
    /// Whether a certificate comes from this source and needs no renewal.
    fn is_origin_of(&self, current: &TlsCredentials, subject: &(impl Subject + ?Sized), now: i64) -> bool {
        match self {
            Self::Issued(ca) | Self::IssuedForClient(ca, _) => {
                let of_ca = TlsCredentials { ca: ca.certificate.clone(), ..current.clone() };
                of_ca.check(subject, now).is_ok_and(|validity| !validity.needs_renewal(now))
                    && current.dns_names() == subject.dns().into_iter().collect()
            }
            Self::Provided(provided) => {
                (&current.certificate, &current.key) == (&provided.certificate, &provided.key)
            }
        }
    }

    /// The next version to write, or `None` if nothing has to change now. `current` is in use, and was last changed at
    /// `since`, in seconds since 1970.
    pub(in super::super) fn next_version(
        &self,
        current: Option<&TlsCredentials>,
        since: i64,
        subject: &(impl Subject + ?Sized),
        now: i64,
    ) -> Result<Option<TlsCredentials>, rcgen::Error> {
        let ca = match self {
            Self::Issued(ca) => ca.certificate.clone(),
            Self::IssuedForClient(ca, of_servers) => CaBundle::of(&ca.certificate).with(of_servers).pem(),
            Self::Provided(provided) => provided.ca.clone(),
        };
        let state = current.map(|current| {
            let is_target = self.is_origin_of(current, subject, now);
            let is_valid = is_target || current.check(subject, now).is_ok();
            Current { ca: &current.ca, since, is_valid, is_target }
        });
        match (next(state.as_ref(), &ca, now), current) {
            (Next::Keep, _) => Ok(None),
            (Next::Trust(ca), Some(current)) => Ok(Some(TlsCredentials { ca, ..current.clone() })),
            (Next::Trust(ca) | Next::Switch(ca), _) => {
                let issued = match self {
                    Self::Issued(ca) | Self::IssuedForClient(ca, _) => ca.issue(subject, now)?,
                    Self::Provided(provided) => provided.clone(),
                };
                Ok(Some(TlsCredentials { ca, ..issued }))
            }
        }
    }
}
