//! Source of a certificate, and the next version to write. Pure.

use synod_controller::decide::rotation::{Current, Step, next};

use super::Subject;
use super::ca::CertificateAuthority;
use super::ca_bundle::CaBundle;
use super::credentials::TlsCredentials;

/// Maximum time until all servers and clients have read a change.
pub(in super::super) const PROPAGATION_SECONDS: i64 = 600;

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
        let target = match self {
            Self::Issued(ca) => ca.trusted(),
            Self::IssuedForClient(ca, of_servers) => ca.trusted().with(of_servers),
            Self::Provided(provided) => CaBundle::of(&provided.ca),
        };
        let trusted = current.map(|current| CaBundle::of(&current.ca)).unwrap_or_default();
        let is_target = current.is_some_and(|current| self.is_origin_of(current, subject, now));
        // Peers already trust the CA of a certificate that only gets other names.
        let is_renamed = |it: &TlsCredentials| {
            let Self::Issued(ca) = self else { return false };
            let of_ca = TlsCredentials { ca: ca.certificate.clone(), ..it.clone() };
            it.dns_names() != subject.dns().into_iter().collect() && of_ca.check(subject, now).is_ok()
        };
        let state = current.filter(|it| is_target || it.check(subject, now).is_ok()).map(|current| Current {
            is_target,
            trusts_target: trusted.contains(&target),
            trusts_others: !target.contains(&trusted),
            has_propagated: now >= since.saturating_add(PROPAGATION_SECONDS) || is_renamed(current),
        });
        let (ca, kept) = match next(state) {
            None => return Ok(None),
            Some(Step::Start) => (target, None),
            Some(Step::Trust) => (trusted.with(&target), current),
            Some(Step::Switch) => (trusted, None),
            Some(Step::Retire) => (target, current),
        };
        let credentials = match (kept, self) {
            (Some(credentials), _) | (None, Self::Provided(credentials)) => credentials.clone(),
            (None, Self::Issued(ca) | Self::IssuedForClient(ca, _)) => ca.issue(subject, now)?,
        };
        Ok(Some(TlsCredentials { ca: ca.pem(), ..credentials }))
    }
}
