//! The limited permissions of a caller, from a grant or from the certificate of a client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_grants::revocations::Credential;
use synod_grants::{CLOCK_SKEW, ClientIdentity};
use synod_proto::access::v1::{CallerKind, Grant, SignedGrant};
use synod_replica as replica;
use synod_types::{AccessLevel, Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::name::Name;
use super::revocations::{self, Revoked};
use crate::net::tls::{Credentials, Tls};

/// Grants with a longer lifetime must be renewed after this time, too.
const GRANT_LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Verified permissions.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// An encoded [`SignedGrant`], with which other nodes verify them.
    pub(super) signed: Bytes,
    pub(super) group: String,
    pub(super) user: Arc<replica::Caller>,
    pub(crate) name: Name,
    /// The permission for keyspaces whose Auth is enabled.
    pub(super) etcd: Option<AccessLevel>,
    /// `None` for the certificate of a connection, because the node closes that connection.
    pub(super) validity: Option<Validity>,
}

/// When the streams of a caller end.
#[derive(Clone, Debug)]
pub(super) struct Validity {
    pub(super) expires: Instant,
    /// `None` for a forwarded call and for a cleanup. The node of the client applies its revocation, and then withdraws its waits.
    pub(super) revocable: Option<Revocable>,
}

/// A grant that a list can revoke.
#[derive(Clone, Debug)]
pub(super) struct Revocable {
    user: Arc<str>,
    issued_ms: u64,
    /// The certificates that have signed the grant.
    signer: Arc<[CertificateDer<'static>]>,
    /// The grant has passed the lists that these have seen.
    revoked: Revoked,
    files: watch::Receiver<Arc<Credentials>>,
}

impl Scope {
    /// The permissions in a verified grant, at the Unix time `now`.
    pub(super) fn of_grant(signed: Bytes, grant: Grant, now: Duration, tls: &Tls) -> Self {
        let signer = SignedGrant::decode(signed.clone()).unwrap_or_default().certificates;
        let left = Duration::from_secs(grant.expires_s).saturating_add(CLOCK_SKEW).saturating_sub(now);
        let validity = Validity {
            expires: Instant::now() + left.min(GRANT_LIFETIME_MAX),
            revocable: Some(Revocable {
                user: grant.user.as_str().into(),
                issued_ms: grant.not_before_s.saturating_mul(1_000),
                signer: signer.iter().map(|der| CertificateDer::from(der.to_vec())).collect(),
                revoked: tls.revoked(),
                files: tls.follow(),
            }),
        };
        let applications = grant.applications.into_iter();
        let applications =
            applications.filter_map(|it| Some((it.application, AccessLevel::from_number(it.level)?)));
        let name = Name::of_user(&grant.user);
        let user = replica::Caller {
            id: user_id(grant.user.as_bytes()),
            name: grant.user,
            level: AccessLevel::from_number(grant.level),
            applications: applications.collect(),
        };
        let etcd = AccessLevel::from_number(grant.etcd_level);
        Self { signed, group: grant.group, user: Arc::new(user), name, etcd, validity: Some(validity) }
    }

    /// The permissions in the verified certificate of a connection.
    pub(crate) fn of_client(client: ClientIdentity, chain: &[CertificateDer<'_>]) -> Self {
        let certificates = chain.iter().map(|certificate| certificate.to_vec().into()).collect();
        let signed = SignedGrant { certificates, ..SignedGrant::default() }.encode_to_vec().into();
        let name = Name::of_certificate(&client.name);
        let user = replica::Caller {
            // No name of a user has this byte, because it is not UTF-8.
            id: user_id(&[&[0xff], client.name.as_bytes()].concat()),
            name: name.to_string(),
            level: client.level,
            applications: client.applications,
        };
        Self { signed, group: client.group, user: Arc::new(user), name, etcd: client.etcd, validity: None }
    }

    /// The same permissions for calls that another node forwards. That node closes the client's connection before `left` is over.
    pub(super) fn forwarded(&self, left: Duration) -> Self {
        Self { validity: Some(Validity { expires: Instant::now() + left, revocable: None }), ..self.clone() }
    }

    /// Whether it has neither expired nor missed a change of the revocations.
    pub(super) fn is_current(&self) -> bool {
        self.validity.as_ref().is_none_or(|it| Instant::now() < it.expires) && self.with_new_list().is_none()
    }

    fn with_new_list(&self) -> Option<&Revocable> {
        self.validity.as_ref()?.revocable.as_ref().filter(|grant| grant.has_new_list())
    }

    /// Checks a new grant against the latest revocations.
    pub(super) fn check_revocations(&mut self) -> Result<(), Error> {
        self.validity.as_mut().and_then(|it| it.revocable.as_mut()).map_or(Ok(()), Revocable::check)
    }

    /// Checks the revocations since [`Scope::check_revocations`].
    pub(super) fn check_later_revocations(&self) -> Result<(), Error> {
        self.with_new_list().map_or(Ok(()), |it| it.clone().check())
    }
}

impl Revocable {
    fn has_new_list(&self) -> bool {
        self.revoked.has_changed().unwrap_or(false) || self.files.has_changed().unwrap_or(false)
    }

    /// Waits for a new list. Returns false if the node has stopped.
    async fn next_list(&mut self) -> bool {
        tokio::select! {
            changed = self.revoked.changed() => changed.is_ok(),
            changed = self.files.changed() => changed.is_ok(),
        }
    }

    fn check(&mut self) -> Result<(), Error> {
        if self.files.borrow_and_update().check_not_revoked(&self.signer).is_err() {
            let message = "invalid grant: ca.crl revokes the certificate that has signed it; get a new one from the controller";
            return Err(Error::new(ErrorCode::Unauthenticated, message));
        }
        let credential = Credential { kind: CallerKind::User, name: &self.user, issued_ms: self.issued_ms };
        revocations::check(&self.revoked.borrow_and_update(), credential)
    }
}

impl Validity {
    /// Waits until the grant has expired or is revoked, and returns the reason for ending a stream.
    pub(super) async fn ended(self) -> Error {
        let Self { expires, mut revocable } = self;
        let revoked = async {
            while let Some(grant) = &mut revocable
                && grant.next_list().await
            {
                if let Err(error) = grant.check() {
                    return error;
                }
            }
            std::future::pending().await
        };
        tokio::time::timeout_at(expires, revoked).await.unwrap_or_else(|_| expiry())
    }
}

pub(super) fn expiry() -> Error {
    let message = "the grant of this stream has expired: send a new one before that. The Synod client does \
                   this by itself while it can reach the controller";
    Error::new(ErrorCode::Unauthenticated, message)
}

/// Identifies a user in sessions. A cryptographic hash, so that a user cannot choose a name with the ID of another one.
fn user_id(name: &[u8]) -> u64 {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, name);
    let first = digest.as_ref().first_chunk().copied().unwrap_or_default();
    u64::from_le_bytes(first).max(1)
}
