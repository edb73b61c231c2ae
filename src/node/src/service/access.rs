//! Authentication of clients, in one place for all calls on their port.
//!
//! ```text
//!   grant in the metadata ────┐
//!                             ├──► Authenticator ──► Caller ──► check: group ──► replica: permissions
//!   certificate of the group ─┘
//! ```
//!
//! Invariants:
//! - A call without a valid grant or certificate reaches no service. Without TLS, clients cannot be authenticated, and
//!   every call is accepted.
//! - Grants are verified once per stream and renewal, and cached for unary calls. Nothing depends on the controller.
//! - A replica of another partition of the group can only read the outcomes of map transactions, on a session stream.
//! - Streams end when their grant expires. The node that has admitted a call can use its grant a little longer, to clean up.
//!
//! Which request needs which permission is decided by the replica.

mod administer;

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use synod_grants::CLOCK_SKEW;
use synod_proto::GRANT_METADATA;
use synod_replica as replica;
use synod_replica::internal::Input;
use synod_types::{AccessLevel, Error, ErrorCode};
use tokio::time::Instant;
use tonic::codegen::http;
use tonic::metadata::{Binary, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Extensions, Request, Status};

use crate::host::driver::Mail;
use crate::host::handle::Running;
use crate::net::tls::{ETCD, Memberships, Peer, PeerIdentity, Tls};
use crate::service::status;
use crate::telemetry::accounts::Origin;
use crate::telemetry::audit::{AuditLevel, Source};

/// Maximum number of verified grants that are remembered.
const KNOWN_MAX: usize = 4_096;

/// Grants with a longer lifetime must be renewed after this time, too.
const GRANT_LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);

/// How long after its expiry a node can use the grant of a call: to withdraw its requests, and to return its messages.
const CLEANUP_TIME: Duration = Duration::from_secs(30);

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
    /// `None` if every client is accepted.
    verifier: Option<Arc<Verifier>>,
    /// Whether this is the port for etcd clients, which have certificates of their own.
    is_for_etcd: bool,
    /// Whether the port has a CA of its own. Each of its certificates admits a client, and it signs no grants.
    has_own_ca: bool,
}

struct Verifier {
    tls: Arc<Tls>,
    /// Verified grants by their value in the metadata.
    known: Mutex<HashMap<Box<[u8]>, Arc<Grant>>>,
}

/// A verified grant.
#[derive(Clone)]
pub(crate) struct Grant {
    signed: Bytes,
    group: String,
    user: Arc<replica::Caller>,
    expires: Instant,
}

/// The sender of a call.
#[derive(Clone)]
pub(crate) enum Caller {
    /// A sender that can do everything in the partitions of its certificate, or everywhere if access is open.
    Connection(PeerIdentity),
    /// A user with a grant.
    Granted(Arc<Grant>),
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
        let tls = tls.filter(|_| access == ClientAccess::Restricted);
        let verifier = tls.map(|tls| Arc::new(Verifier { tls: tls.clone(), known: Mutex::default() }));
        Self { verifier, is_for_etcd: false, has_own_ca: false }
    }

    /// The same for the port of the gateway with this name.
    pub(crate) fn for_gateway(self, name: &str, has_own_ca: bool) -> Self {
        Self { is_for_etcd: name == ETCD, has_own_ca, ..self }
    }

    pub(crate) fn authenticate<T>(&self, request: &Request<T>) -> Result<Caller, Error> {
        let Some(verifier) = &self.verifier else { return Ok(Caller::Connection(PeerIdentity::Unchecked)) };
        if self.has_own_ca {
            let message = "the call has no client certificate: use one that the CA of this port has signed";
            return match PeerIdentity::of(request) {
                PeerIdentity::Certified(_) => Ok(Caller::Connection(PeerIdentity::Unchecked)),
                _ => Err(Error::new(ErrorCode::Unauthenticated, message)),
            };
        }
        if let Some(grant) = request.metadata().get_bin(GRANT_METADATA) {
            let is_forwarded = matches!(
                PeerIdentity::of(request),
                PeerIdentity::Certified(other) if verifier.tls.current().memberships().shares_group(&other)
            );
            let grace = if is_forwarded { CLEANUP_TIME } else { Duration::ZERO };
            let caller = Caller::Granted(verifier.known_or_verified(grant, grace)?);
            return Ok(if is_forwarded { caller.for_cleanup() } else { caller });
        }
        let is_stream = request.extensions().get::<SessionStream>().is_some();
        let accepts = if is_stream { Memberships::shares_group } else { Memberships::overlaps };
        match PeerIdentity::of(request) {
            PeerIdentity::Missing if self.is_for_etcd => {
                Err(verifier.etcd_error(ErrorCode::Unauthenticated, "the call has no client certificate"))
            }
            PeerIdentity::Certified(other) if self.is_for_etcd && verifier.is_etcd_client(&other) => {
                Ok(Caller::Connection(PeerIdentity::EtcdClient(other)))
            }
            PeerIdentity::Missing => Err(Error::new(
                ErrorCode::Unauthenticated,
                "the call has neither a grant nor a client certificate: get a grant from the controller and send it \
                 as synod-grant-bin in the metadata. The Synod client does this by itself if it finds the group \
                 through the controller",
            )),
            PeerIdentity::Certified(other) if !accepts(verifier.tls.current().memberships(), &other) => {
                if self.is_for_etcd {
                    let problem = "the client certificate lacks the URI for etcd clients of this group";
                    return Err(verifier.etcd_error(ErrorCode::Forbidden, problem));
                }
                let message =
                    format!("the client certificate is for {other}, but not for a partition of this node");
                Err(Error::new(ErrorCode::Forbidden, message))
            }
            identity => Ok(Caller::Connection(identity)),
        }
    }

    /// Verifies the new grant of a stream. It must be for the same user and group.
    pub(crate) fn renew(&self, before: &Caller, signed: Bytes) -> Result<Caller, Error> {
        let (Some(verifier), Caller::Granted(before)) = (&self.verifier, before) else {
            return Ok(before.clone());
        };
        let grant = verifier.verify(signed, Duration::ZERO)?;
        if (grant.user.id, &grant.group) != (before.user.id, &before.group) {
            let message = "the new grant is for another user or group: open another stream";
            return Err(Error::new(ErrorCode::Forbidden, message));
        }
        // Watches are checked when they start.
        if grant.user != before.user {
            let message = "the permissions of the user have changed: open another stream";
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        Ok(Caller::Granted(Arc::new(grant)))
    }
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

    fn remember(&self, encoded: Box<[u8]>, grant: Arc<Grant>) {
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(encoded, grant);
    }

    fn known_or_verified(&self, grant: &MetadataValue<Binary>, grace: Duration) -> Result<Arc<Grant>, Error> {
        let encoded = grant.as_encoded_bytes();
        let known = self.known.lock().get(encoded).cloned();
        if let Some(known) = known.filter(|known| Instant::now() < known.expires) {
            return Ok(known);
        }
        let malformed = |_| Error::new(ErrorCode::Unauthenticated, "invalid grant: not encoded as base64");
        let grant = Arc::new(self.verify(grant.to_bytes().map_err(malformed)?, grace)?);
        self.remember(encoded.into(), grant.clone());
        Ok(grant)
    }

    /// Also accepts a grant that was valid `grace` ago. It has expired then.
    fn verify(&self, signed: Bytes, grace: Duration) -> Result<Grant, Error> {
        let credentials = self.tls.current();
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let at = |time| synod_grants::verify(&signed, credentials.anchors(), time);
        let grant = match at(now) {
            Err(error) if !grace.is_zero() => at(now.saturating_sub(grace)).map_err(|_| error),
            verified => verified,
        }?;
        let own = credentials.memberships();
        if !own.groups().any(|group| group == grant.group) {
            let message = format!("the grant is for group \"{}\", but this node serves {own}", grant.group);
            return Err(Error::new(ErrorCode::Forbidden, message));
        }
        let left = Duration::from_secs(grant.expires_s).saturating_add(CLOCK_SKEW).saturating_sub(now);
        let applications = grant.applications.into_iter();
        let applications: BTreeMap<_, _> = applications
            .filter_map(|it| Some((it.application, AccessLevel::from_number(it.level)?)))
            .collect();
        let user = replica::Caller {
            id: user_id(&grant.user),
            name: grant.user,
            level: AccessLevel::from_number(grant.level),
            applications,
        };
        Ok(Grant {
            signed,
            group: grant.group,
            user: Arc::new(user),
            expires: Instant::now() + left.min(GRANT_LIFETIME_MAX),
        })
    }
}

/// Identifies a user in sessions. A cryptographic hash, so that a user cannot choose a name with the ID of another one.
fn user_id(name: &str) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    let first = digest.as_ref().first_chunk().copied().unwrap_or_default();
    u64::from_le_bytes(first).max(1)
}

impl Caller {
    /// The sender of a call, as the [`Authenticator`] has determined it.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or(Self::Connection(PeerIdentity::Missing))
    }

    /// Checks that the sender can read the primitives of all applications in a partition.
    pub(crate) fn check_reads_all(&self, group: &str, partition: u32) -> Result<(), Error> {
        self.check(group, partition)?;
        match self {
            Self::Granted(grant) if grant.user.level.is_none() => {
                Err(AccessLevel::Read.denial(&grant.user.name, group, None))
            }
            _ => Ok(()),
        }
    }

    /// A user without permissions.
    #[cfg(test)]
    pub(crate) fn of_user(id: u64) -> Self {
        let user = replica::Caller { id, name: String::new(), level: None, applications: BTreeMap::new() };
        let (signed, group) = (Bytes::new(), String::new());
        Self::Granted(Arc::new(Grant { signed, group, user: Arc::new(user), expires: Instant::now() }))
    }

    /// The ID of the user, if the sender has a grant.
    pub(crate) fn user(&self) -> Option<u64> {
        match self {
            Self::Connection(_) => None,
            Self::Granted(grant) => Some(grant.user.id),
        }
    }

    /// Checks that the sender can access a partition. Its replicas check the permissions of users.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`].
    pub(crate) fn check(&self, group: &str, partition: u32) -> Result<(), Error> {
        let (is_allowed, what) = match self {
            Self::Connection(identity) => (identity.can_act_for(group, partition), "certificate"),
            Self::Granted(grant) => (grant.group == group, "grant"),
        };
        if is_allowed {
            return Ok(());
        }
        let message =
            format!("the {what} of the client is not for partition {partition} of group \"{group}\"");
        Err(Error::new(ErrorCode::Forbidden, message))
    }

    /// Checks that the sender can read an application.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`].
    pub(crate) fn check_application(&self, application: &str) -> Result<(), Error> {
        match self {
            Self::Granted(grant) if !self.can_read(application) => {
                Err(AccessLevel::Read.denial(&grant.user.name, &grant.group, Some(application)))
            }
            _ => Ok(()),
        }
    }

    /// Whether the sender can read an application, in the partitions that it can access.
    pub(crate) fn can_read(&self, application: &str) -> bool {
        let Self::Granted(grant) = self else { return true };
        grant.user.level.is_some() || grant.user.applications.contains_key(application)
    }

    /// Whether the node accepts every sender.
    pub(crate) const fn is_unchecked(&self) -> bool {
        matches!(self, Self::Connection(PeerIdentity::Unchecked))
    }

    /// Whether the sender is a replica of this group, but not of this partition.
    pub(crate) fn is_other_partition(&self, group: &str, partition: u32) -> bool {
        let Self::Connection(identity @ PeerIdentity::Certified(memberships)) = self else { return false };
        !identity.can_act_for(group, partition) && memberships.groups().any(|own| own == group)
    }

    /// Who and where the sender of a call is, if the audit log needs it.
    pub(crate) fn source(&self, extensions: &Extensions, level: AuditLevel) -> Option<Source> {
        if level == AuditLevel::None {
            return None;
        }
        let user = match self {
            Self::Connection(
                PeerIdentity::Certified(memberships) | PeerIdentity::EtcdClient(memberships),
            ) => memberships.to_string(),
            Self::Connection(_) => String::new(),
            Self::Granted(grant) => grant.user.name.clone(),
        };
        Some(Source { user, address: Peer::address_of(extensions) })
    }

    /// Who the sender is, for the accounts of a replica.
    pub(crate) fn origin(&self, address: Option<IpAddr>, program: Option<Arc<str>>) -> Origin {
        let user = match self {
            Self::Connection(_) => None,
            Self::Granted(grant) => Some(grant.user.clone()),
        };
        Origin::new(user, address, program)
    }

    /// Tells a replica which user a client is. Must precede the requests of the client.
    pub(crate) fn introduce(&self, client: replica::ClientId, running: &Running) {
        if let Self::Granted(grant) = self {
            running.send(Mail::Input(Input::Caller(client, grant.user.clone())));
        }
    }

    /// The signed grant, for forwarding a request to another node.
    pub(crate) fn signed_grant(&self) -> Option<Bytes> {
        match self {
            Self::Connection(_) => None,
            Self::Granted(grant) => Some(grant.signed.clone()),
        }
    }

    /// The same sender, for what a node does to clean up after its call.
    pub(crate) fn for_cleanup(&self) -> Self {
        let Self::Granted(grant) = self else { return self.clone() };
        Self::Granted(Arc::new(Grant { expires: grant.expires + CLEANUP_TIME, ..Grant::clone(grant) }))
    }

    /// Checks that a node can still send requests for a call of this sender.
    ///
    /// # Errors
    /// [`ErrorCode::Unauthenticated`].
    pub(crate) fn check_cleanup_time(&self) -> Result<(), Error> {
        match self {
            Self::Granted(grant) if Instant::now() >= grant.expires + CLEANUP_TIME => Err(expiry()),
            _ => Ok(()),
        }
    }

    /// Waits until the grant has expired, and returns the reason for ending a stream.
    pub(crate) fn expired(&self) -> impl Future<Output = Error> + Send + use<> {
        let expires = match self {
            Self::Connection(_) => None,
            Self::Granted(grant) => Some(grant.expires),
        };
        async move {
            match expires {
                Some(expires) => tokio::time::sleep_until(expires).await,
                None => std::future::pending().await,
            }
            expiry()
        }
    }
}

fn expiry() -> Error {
    let message = "the grant of this stream has expired: send a new one before that. The Synod client does \
                   this by itself while it can reach the controller";
    Error::new(ErrorCode::Unauthenticated, message)
}
