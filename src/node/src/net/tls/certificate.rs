//! What the certificate of a connection says about its holder.

use std::sync::Arc;
use std::time::Duration;

use synod_grants::ClientIdentity;
use synod_grants::revocations::Credential;
use synod_proto::access::v1::{CallerKind, RevocationList};
use synod_types::{Error, ErrorCode};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::Memberships;
use crate::service::access::{Name, Scope, revocations};

/// A certificate that a handshake has verified.
#[derive(Debug)]
pub(crate) struct PeerCertificate {
    /// For protocols other than those of Synod, which have users with such names.
    pub(crate) common_name: Option<Arc<str>>,
    /// `None` if the certificate names no holder.
    pub(crate) name: Option<Name>,
    /// The permissions of a client. The other certificates have memberships instead.
    pub(crate) scope: Option<Arc<Scope>>,
    /// The last Unix time of its validity.
    pub(crate) expires: Duration,
    kind: CallerKind,
    holder: String,
    issued_ms: u64,
    /// The reason why the node accepts no call of this connection.
    rejection: Option<Error>,
}

impl PeerCertificate {
    /// Reads the first certificate of a chain.
    pub(crate) fn of(chain: &[CertificateDer<'_>]) -> Self {
        let first = chain.first().map_or(&[][..], |certificate| certificate);
        let parsed = x509_parser::parse_x509_certificate(first).ok().map(|(_, parsed)| parsed);
        let validity = parsed.as_ref().map(|it| [it.validity.not_before, it.validity.not_after]);
        let [start, end] =
            validity.map_or([0; 2], |it| it.map(|time| u64::try_from(time.timestamp()).unwrap_or(0)));
        let common_name =
            parsed.as_ref().and_then(|it| it.subject().iter_common_name().last()?.as_str().ok());
        let common_name = common_name.filter(|name| !name.is_empty());
        let client = ClientIdentity::of(first);
        let (kind, holder, issued_ms) = match &client {
            Some(client) => (CallerKind::Client, client.name.clone(), client.issued_ms),
            None => {
                let is_user = Memberships::of(&first.into()).is_only_for_administration();
                let kind = if is_user { CallerKind::User } else { CallerKind::Certificate };
                (kind, common_name.unwrap_or_default().to_owned(), start.saturating_mul(1_000))
            }
        };
        let name =
            if kind == CallerKind::User { Name::of_user(&holder) } else { Name::of_certificate(&holder) };
        Self {
            common_name: common_name.map(Arc::from),
            name: (!holder.is_empty()).then_some(name),
            scope: client.map(|client| Arc::new(Scope::of_client(client, chain))),
            expires: Duration::from_secs(end),
            kind,
            holder,
            issued_ms,
            rejection: None,
        }
    }

    /// The same certificate for a new connection, which rejects every call if the certificate is no longer valid.
    pub(super) fn judged(self, revoked: &RevocationList, now: Duration) -> Self {
        let rejection = revocations::check(revoked, self.credential()).err().or_else(|| {
            self.has_expired(now).then(|| {
                let message = format!(
                    "the certificate \"{}\" has expired: use a newer one. On Kubernetes, check that the operator runs and \
                     renews its Secret. On plain machines, run `synod group certificates`, and copy the files",
                    self.holder
                );
                Error::new(ErrorCode::Unauthenticated, message)
            })
        });
        Self { rejection, ..self }
    }

    /// Only a certificate with a scope expires after the handshake. Other clients keep their connections.
    pub(super) fn has_expired(&self, now: Duration) -> bool {
        self.scope.is_some() && now.as_secs() > self.expires.as_secs()
    }

    pub(crate) fn credential(&self) -> Credential<'_> {
        Credential { kind: self.kind, name: &self.holder, issued_ms: self.issued_ms }
    }

    /// Fails if the certificate was expired or revoked when its connection began.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.rejection.clone().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    #[test]
    fn common_name_is_found_among_other_names() {
        let long = "x".repeat(300);
        for (names, expected) in [
            (vec![], None),
            (vec![(DnType::CommonName, "")], None),
            (vec![(DnType::OrganizationName, "shop")], None),
            (vec![(DnType::OrganizationName, "shop"), (DnType::CommonName, "alice")], Some("alice")),
            (vec![(DnType::CommonName, &*long), (DnType::CountryName, "DE")], Some(&*long)),
        ] {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            names.iter().for_each(|(kind, name)| params.distinguished_name.push(kind.clone(), *name));
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            assert_eq!(PeerCertificate::of(&[certificate.der().clone()]).common_name.as_deref(), expected);
        }
    }
}
