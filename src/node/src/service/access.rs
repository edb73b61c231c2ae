//! Authentication of clients, in one place for all calls on their ports.
//!
//! ```text
//!   grant in the metadata ────┐
//!   certificate of a client ──┼──► Authenticator ──► Caller ──► check: group ──► replica: permissions
//!   certificate of the group ─┘                        └──► name: audit log, accounts
//! ```
//!
//! Invariants:
//! - A call without a valid grant or certificate reaches no service. Without TLS, clients cannot be authenticated, and
//!   every call is accepted.
//! - Grants are verified once per stream and renewal, and cached for unary calls. Nothing depends on the controller.
//! - A node forwards the certificate of a client in the place of a grant. So the other node verifies the scope, too.
//! - A replica of another partition of the group can only read the outcomes of map transactions, on a session stream.
//! - Streams end when their grant expires or is revoked. For certificates, the TLS layer closes the connection instead.
//! - The node that has admitted a call must still clean up after it. So only that node applies revocations, and it can use an
//!   expired grant a little longer.
//! - The node that has admitted a call determines its etcd permission, because only that node knows the port of the call.
//!
//! Which request needs which permission is decided by the replica.

mod caller;
mod name;
pub(crate) mod revocations;
mod scope;

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use synod_grants::CLOCK_SKEW;
use synod_proto::access::v1::SignedGrant;
use synod_proto::{GRANT_METADATA, etcd_permission_limit};
use synod_types::{Error, ErrorCode, EtcdPermission};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tonic::codegen::http;
use tonic::metadata::{Binary, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use self::caller::{CLEANUP_TIME, Permissions};
pub(crate) use self::caller::{Caller, Forwarded};
pub(crate) use self::name::Name;
pub(crate) use self::scope::Scope;
use crate::net::tls::{ETCD, Memberships, Peer, PeerCertificate, PeerIdentity, Tls, unix_time};
use crate::service::status;
use crate::telemetry::audit::calls::Notes;
use crate::telemetry::metrics::Counter;

/// The metadata of a session stream from another node, with the name of the caller for which it forwards requests.
pub(crate) const CALLER_METADATA: &str = "synod-caller-bin";

/// Maximum number of verified grants that are remembered.
const KNOWN_MAX: usize = 4_096;

/// Counts the calls whose credentials are missing, invalid, expired or revoked.
pub(crate) static REJECTED: LazyLock<Counter> = LazyLock::new(Counter::default);

/// Who can use the client port of a node with TLS. Without TLS, every client can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAccess {
    /// Clients with a grant of the controller, and clients with a certificate of the group.
    #[default]
    Restricted,
    /// Every client can read and change all data.
    Open,
}

/// Authenticates the calls of clients. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Authenticator {
    /// `None` without TLS.
    verifier: Option<Arc<Verifier>>,
    access: ClientAccess,
    /// Whether this is the port for etcd clients, which have certificates of their own.
    is_for_etcd: bool,
    /// Whether the port has a CA of its own. Each of its certificates admits a client, and it signs no grants.
    has_own_ca: bool,
}

struct Verifier {
    tls: Arc<Tls>,
    /// Verified grants by their value in the metadata.
    known: Mutex<HashMap<Box<[u8]>, Known>>,
}

#[derive(Clone)]
struct Known {
    scope: Arc<Scope>,
    /// Whether it is the certificate of a client. That is no secret, so only another node can present it.
    is_unsigned: bool,
}

/// Marks the only call that replicas of other partitions can use.
#[derive(Clone, Copy)]
struct SessionStream;

/// Marks session streams for the [`Authenticator`], which does not get the path of a call.
pub(crate) fn mark_session_stream<B>(mut request: http::Request<B>) -> http::Request<B> {
    if request.uri().path() == "/synod.session.v1.Session/Stream" {
        request.extensions_mut().insert(SessionStream);
    }
    request
}

impl Authenticator {
    pub(crate) fn new(tls: Option<&Arc<Tls>>, access: ClientAccess) -> Self {
        let verifier = tls.map(|tls| Arc::new(Verifier { tls: tls.clone(), known: Mutex::default() }));
        Self { verifier, access, is_for_etcd: false, has_own_ca: false }
    }

    /// The same for the port of the gateway with this name.
    pub(crate) fn for_gateway(self, name: &str, has_own_ca: bool) -> Self {
        Self { is_for_etcd: name == ETCD, has_own_ca, ..self }
    }

    pub(crate) fn authenticate<T>(&self, request: &Request<T>) -> Result<Caller, Error> {
        let caller = self.identify(request).inspect_err(|_| _ = REJECTED.inc())?;
        Notes::caller(request.extensions(), caller.name());
        Ok(caller)
    }

    fn identify<T>(&self, request: &Request<T>) -> Result<Caller, Error> {
        let peer = request.extensions().get::<Peer>();
        let identity = peer.map_or(&PeerIdentity::Missing, |peer| &peer.identity);
        let certificate = peer.and_then(|peer| peer.certificate.as_deref());
        // The certificate can have been revoked since the handshake.
        if let Some(certificate) = certificate {
            certificate.check()?;
        }
        let is_stream = request.extensions().get::<SessionStream>().is_some();

        let mut caller = match &self.verifier {
            Some(verifier) if self.access == ClientAccess::Restricted => {
                self.check_credentials(verifier, request, identity, certificate, is_stream)?
            }
            _ => Permissions::Connection(PeerIdentity::Unchecked).into(),
        };

        if is_stream
            && let Some(forwarded_name) = request.metadata().get_bin(CALLER_METADATA)
            && self.can_name_callers(identity)
        {
            let name = forwarded_name.to_bytes().unwrap_or_default();
            caller.name = (!name.is_empty()).then(|| Name::new(&String::from_utf8_lossy(&name)));
            caller.is_forwarded = true;
        } else if caller.scope().is_none() {
            // A scope has its own name.
            caller.name = certificate.and_then(|certificate| certificate.name.clone());
        }
        caller.etcd = self.etcd_permission(request, &caller, is_stream);
        Ok(caller)
    }

    /// The caller on a port with restricted access. A grant takes precedence over the certificate, because a node forwards the
    /// grants of its clients on a connection with its own certificate.
    fn check_credentials<T>(
        &self,
        verifier: &Verifier,
        request: &Request<T>,
        identity: &PeerIdentity,
        certificate: Option<&PeerCertificate>,
        is_stream: bool,
    ) -> Result<Caller, Error> {
        if self.has_own_ca {
            return Ok(admit_to_own_port(certificate)?.into());
        }
        if let Some(grant) = request.metadata().get_bin(GRANT_METADATA) {
            return verifier.granted(request, grant, verifier.is_member(identity));
        }
        let permissions = match certificate.and_then(|certificate| certificate.scope.as_ref()) {
            Some(scope) => Permissions::Limited(verifier.of_this_group(scope)?),
            None => Permissions::Connection(self.admit(verifier, identity, is_stream)?),
        };
        Ok(permissions.into())
    }

    /// Whether a connection can forward calls under the names of others.
    fn can_name_callers(&self, identity: &PeerIdentity) -> bool {
        match &self.verifier {
            Some(verifier) => verifier.is_member(identity),
            // Without TLS, the node cannot tell another node from a client.
            None => true,
        }
    }

    /// What an admitted caller can do with a keyspace whose Auth is enabled. Open access does not include that.
    fn etcd_permission<T>(&self, request: &Request<T>, caller: &Caller, is_stream: bool) -> EtcdPermission {
        if self.is_for_etcd {
            return EtcdPermission::Exempt;
        }
        // A node that forwards a call sends the permission of its caller.
        let limit = if is_stream { etcd_permission_limit(request.metadata()) } else { None };
        let Some(verifier) = &self.verifier else {
            // Without TLS, the node cannot verify that a stream is from a node or from the controller.
            let of_others =
                if caller.is_forwarded { EtcdPermission::Exempt } else { EtcdPermission::Missing };
            return limit.unwrap_or(of_others);
        };
        let peer = request.extensions().get::<Peer>();
        if peer.is_some_and(|peer| verifier.is_member(&peer.identity)) {
            return limit.unwrap_or(EtcdPermission::Exempt);
        }
        if let Some(scope) = caller.scope() {
            return scope.etcd.into();
        }
        // With open access, a caller has no scope, but its certificate can.
        if let Some(peer) = peer
            && let Some(certificate) = &peer.certificate
            && let Some(scope) = &certificate.scope
            && verifier.check_group(&scope.group, "certificate").is_ok()
        {
            return scope.etcd.into();
        }
        EtcdPermission::Missing
    }

    /// The permissions of a connection without a scope.
    fn admit(
        &self,
        verifier: &Verifier,
        identity: &PeerIdentity,
        is_stream: bool,
    ) -> Result<PeerIdentity, Error> {
        let accepts = if is_stream { Memberships::shares_group } else { Memberships::overlaps };
        match identity {
            PeerIdentity::Missing if self.is_for_etcd => {
                Err(verifier.etcd_error(ErrorCode::Unauthenticated, "the call has no client certificate"))
            }
            PeerIdentity::Certified(other) if self.is_for_etcd && verifier.is_etcd_client(other) => {
                Ok(PeerIdentity::EtcdClient(other.clone()))
            }
            PeerIdentity::Missing => Err(Error::new(
                ErrorCode::Unauthenticated,
                "the call has neither a grant nor a client certificate: get a grant from the controller and send it \
                 as synod-grant-bin in the metadata. The Synod client does this by itself if it finds the group \
                 through the controller",
            )),
            PeerIdentity::Certified(other) if !accepts(verifier.tls.current().memberships(), other) => {
                if self.is_for_etcd {
                    let problem = "the client certificate lacks the URI for etcd clients of this group";
                    return Err(verifier.etcd_error(ErrorCode::Forbidden, problem));
                }
                let message =
                    format!("the client certificate is for {other}, but not for a partition of this node");
                Err(Error::new(ErrorCode::Forbidden, message))
            }
            identity => Ok(identity.clone()),
        }
    }

    /// Verifies the new grant of a stream. It must be for the same user and group.
    pub(crate) fn renew(&self, caller: &Caller, signed: Bytes) -> Result<Caller, Error> {
        let (Some(verifier), Some(before)) = (&self.verifier, caller.scope()) else {
            return Ok(caller.clone());
        };
        let mut scope = verifier.verify_grant(signed, Duration::ZERO)?;
        scope.check_revocations()?;
        if (scope.user.id, &scope.group) != (before.user.id, &before.group) {
            let message = "the new grant is for another user or group: open another stream";
            return Err(Error::new(ErrorCode::Forbidden, message));
        }
        // Watches are checked when they start.
        if (&scope.user, scope.etcd) != (&before.user, before.etcd) {
            let message = "the permissions of the user have changed: open another stream";
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        Ok(Caller { permissions: Permissions::Limited(Arc::new(scope)), ..caller.clone() })
    }
}

/// The permissions on a port with a CA of its own. If that CA is also the group's, a scope must not turn into all permissions.
fn admit_to_own_port(certificate: Option<&PeerCertificate>) -> Result<Permissions, Error> {
    match certificate.map(|certificate| &certificate.scope) {
        Some(None) => Ok(Permissions::Connection(PeerIdentity::Unchecked)),
        Some(Some(_)) => {
            let message =
                "this port does not accept a certificate with a scope: use one that is issued for this port";
            Err(Error::new(ErrorCode::Forbidden, message))
        }
        None => {
            let message = "the call has no client certificate: use one that the CA of this port has signed";
            Err(Error::new(ErrorCode::Unauthenticated, message))
        }
    }
}

/// Rejects the calls of an administrator whose certificate is revoked.
pub(crate) fn admit_administrator(request: Request<()>) -> Result<Request<()>, Status> {
    let certificate = request.extensions().get::<Peer>().and_then(|peer| peer.certificate.as_deref());
    if let Some(certificate) = certificate
        && let Err(error) = certificate.check()
    {
        REJECTED.inc();
        return Err(status(error));
    }
    Ok(request)
}

impl Interceptor for Authenticator {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let caller = self.authenticate(&request).map_err(status)?;
        request.extensions_mut().insert(caller);
        Ok(request)
    }
}

impl Verifier {
    fn is_etcd_client(&self, other: &Memberships) -> bool {
        self.tls.current().memberships().groups().any(|group| other.is_etcd_client_of(group))
    }

    /// The error for an etcd client without the right certificate. These clients cannot send a grant.
    fn etcd_error(&self, code: ErrorCode, problem: &str) -> Error {
        let credentials = self.tls.current();
        let group = credentials.memberships().groups().next().unwrap_or_default();
        let name = group.rsplit('/').next().unwrap_or_default();
        let message = format!(
            "{problem}: use one with the URI synod://{group}/{ETCD}. On Kubernetes, it is in the Secret \
             \"{name}-etcd-client-tls\". On plain machines, run `synod group certificates --etcd-client NAME`"
        );
        Error::new(code, message)
    }

    /// Whether a connection has the certificate of a node of the group, or one with all permissions.
    fn is_member(&self, identity: &PeerIdentity) -> bool {
        matches!(identity, PeerIdentity::Certified(other) if self.tls.current().memberships().shares_group(other))
    }

    fn of_this_group(&self, scope: &Arc<Scope>) -> Result<Arc<Scope>, Error> {
        self.check_group(&scope.group, "certificate")?;
        Ok(scope.clone())
    }

    fn check_group(&self, group: &str, what: &str) -> Result<(), Error> {
        let credentials = self.tls.current();
        let own = credentials.memberships();
        if own.groups().any(|own| own == group) {
            return Ok(());
        }
        let message = format!("the {what} is for group \"{group}\", but this node serves {own}");
        Err(Error::new(ErrorCode::Forbidden, message))
    }

    /// The sender of a call with a grant.
    fn granted<T>(
        &self,
        request: &Request<T>,
        grant: &MetadataValue<Binary>,
        is_forwarded: bool,
    ) -> Result<Caller, Error> {
        let encoded = grant.as_encoded_bytes();
        let known = self.known.lock().get(encoded).cloned();
        let scope = match known {
            Some(known) if known.scope.is_current() && (is_forwarded || !known.is_unsigned) => known.scope,
            _ => self.verify_and_remember(request, grant, is_forwarded)?,
        };
        let caller = Caller { is_forwarded, ..Permissions::Limited(scope).into() };
        Ok(if is_forwarded { caller.for_cleanup() } else { caller })
    }

    fn verify_and_remember<T>(
        &self,
        request: &Request<T>,
        grant: &MetadataValue<Binary>,
        is_forwarded: bool,
    ) -> Result<Arc<Scope>, Error> {
        let malformed = |_| Error::new(ErrorCode::Unauthenticated, "invalid grant: not encoded as base64");
        let signed = grant.to_bytes().map_err(malformed)?;
        let (mut scope, is_unsigned) = self.verify(signed, is_forwarded)?;
        // Before the next check, so that the audit log names a revoked caller.
        Notes::caller(request.extensions(), Some(&scope.name));
        let checked = scope.check_revocations();
        let scope = Arc::new(scope);
        match checked {
            Ok(()) => {
                self.remember(grant.as_encoded_bytes().into(), Known { scope: scope.clone(), is_unsigned })
            }
            // The node that has admitted the call must still clean up after it.
            Err(_) if is_forwarded => {}
            Err(revoked) => return Err(revoked),
        }
        Ok(scope)
    }

    fn remember(&self, encoded: Box<[u8]>, grant: Known) {
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(encoded, grant);
    }

    /// Verifies a grant, or the certificate of a client that another node forwards. Also returns whether it is the latter.
    fn verify(&self, signed: Bytes, is_forwarded: bool) -> Result<(Scope, bool), Error> {
        match SignedGrant::decode(signed.clone()) {
            Ok(SignedGrant { grant, certificates, .. }) if is_forwarded && grant.is_empty() => {
                let chain = Vec::from_iter(certificates.iter().map(|der| CertificateDer::from(&**der)));
                Ok((self.verify_client(&chain)?, true))
            }
            _ => {
                let grace = if is_forwarded { CLEANUP_TIME } else { Duration::ZERO };
                Ok((self.verify_grant(signed, grace)?, false))
            }
        }
    }

    /// The node that has the client's connection decides when the certificate expires, so the clocks can differ.
    fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<Scope, Error> {
        let invalid = |why: &dyn std::fmt::Display| {
            Error::new(
                ErrorCode::Unauthenticated,
                format!("another node does not accept the client certificate: {why}"),
            )
        };
        let certificate = PeerCertificate::of(chain);
        let scope = certificate.scope.as_ref().ok_or_else(|| invalid(&"it has no scope"))?;
        let now = unix_time();
        let left =
            (certificate.expires + CLOCK_SKEW).checked_sub(now).ok_or_else(|| invalid(&"it has expired"))?;
        self.tls
            .current()
            .verify_client(chain, now.min(certificate.expires))
            .map_err(|error| invalid(&error))?;
        self.check_group(&scope.group, "certificate")?;
        Ok(scope.forwarded(left))
    }

    /// Also accepts a grant that was valid `grace` ago. It has expired then.
    fn verify_grant(&self, signed: Bytes, grace: Duration) -> Result<Scope, Error> {
        let credentials = self.tls.current();
        let now = unix_time();
        let at = |time| synod_grants::verify(&signed, credentials.anchors(), time);
        let grant = match at(now) {
            Err(error) if !grace.is_zero() => at(now.saturating_sub(grace)).map_err(|_| error),
            verified => verified,
        }?;
        self.check_group(&grant.group, "grant")?;
        Ok(Scope::of_grant(signed, grant, now, &self.tls))
    }
}
