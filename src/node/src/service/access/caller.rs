//! The sender of a call: its name, and what it can do. Every port and every way to authenticate leads to this one type.

use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use synod_replica as replica;
use synod_replica::Input;
use synod_types::{AccessLevel, Error, ErrorCode, EtcdPermission};
use tokio::time::Instant;
use tonic::Extensions;

use super::name::Name;
use super::scope::{Scope, Validity, expiry};
use crate::host::driver::Mail;
use crate::host::handle::Running;
use crate::net::tls::{Peer, PeerIdentity};
use crate::telemetry::accounts::Origin;
use crate::telemetry::audit::{AuditLevel, Source};

/// How long after its expiry a node can use the grant of a call: to withdraw its requests, and to return its messages.
pub(super) const CLEANUP_TIME: Duration = Duration::from_secs(30);

/// The sender of a call.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(super) permissions: Permissions,
    /// Its name, unless the scope has it.
    pub(super) name: Option<Name>,
    /// Whether the connection is that of another node.
    pub(super) is_forwarded: bool,
    pub(super) etcd: EtcdPermission,
}

#[derive(Clone)]
pub(super) enum Permissions {
    /// Everything in the partitions of the connection's certificate, or everywhere if access is open.
    Connection(PeerIdentity),
    Limited(Arc<Scope>),
}

/// What a node sends with the requests that it forwards for a caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Forwarded {
    /// Without a grant, the sender can do everything.
    pub(crate) grant: Option<Bytes>,
    /// Its name, unless the grant has it.
    pub(crate) name: Option<Name>,
    /// The grant cannot tell: it is the same on the etcd port, and a group with open access has none.
    pub(crate) etcd: EtcdPermission,
}

impl From<Permissions> for Caller {
    fn from(permissions: Permissions) -> Self {
        Self { permissions, name: None, is_forwarded: false, etcd: EtcdPermission::Missing }
    }
}

impl Caller {
    /// The sender of a call, as the [`Authenticator`](super::Authenticator) has determined it.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or_else(|| Permissions::Connection(PeerIdentity::Missing).into())
    }

    /// This node itself.
    pub(crate) fn of_node() -> Self {
        Self { etcd: EtcdPermission::Exempt, ..Permissions::Connection(PeerIdentity::Unchecked).into() }
    }

    /// A user without permissions.
    #[cfg(test)]
    pub(crate) fn of_user(id: u64) -> Self {
        let user =
            Arc::new(replica::Caller { id, name: String::new(), level: None, applications: [].into() });
        let scope = Scope {
            signed: Bytes::new(),
            group: String::new(),
            user,
            name: Name::of_user(""),
            etcd: None,
            validity: None,
        };
        Permissions::Limited(Arc::new(scope)).into()
    }

    /// Gives the sender the name under which a gateway has authenticated it. Its permissions stay.
    pub(crate) fn rename(&mut self, name: Name) {
        self.name = Some(name);
    }

    /// Notes that the connection is that of a node. The name in its certificate is not that of a caller.
    pub(crate) fn note_forwarding(&mut self) {
        if !std::mem::replace(&mut self.is_forwarded, true) {
            self.name = None;
        }
    }

    /// `None` if the sender has not authenticated.
    pub(crate) fn name(&self) -> Option<&Name> {
        self.name.as_ref().or_else(|| Some(&self.scope()?.name))
    }

    pub(super) fn scope(&self) -> Option<&Scope> {
        match &self.permissions {
            Permissions::Connection(_) => None,
            Permissions::Limited(scope) => Some(scope),
        }
    }

    /// The ID of the user, if the sender has a scope.
    pub(crate) fn user(&self) -> Option<u64> {
        self.scope().map(|scope| scope.user.id)
    }

    /// Whether the sender is a client whose certificate has a scope. It might know only the Service of its group.
    pub(crate) fn has_scoped_certificate(&self) -> bool {
        self.scope().is_some_and(|scope| scope.validity.is_none())
    }

    /// Checks that the sender can access a partition. Its replicas check the permissions of users.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`].
    pub(crate) fn check(&self, group: &str, partition: u32) -> Result<(), Error> {
        let (is_allowed, what) = match &self.permissions {
            Permissions::Connection(identity) => (identity.can_act_for(group, partition), "certificate"),
            Permissions::Limited(scope) => {
                (scope.group == group, if scope.validity.is_some() { "grant" } else { "certificate" })
            }
        };
        if is_allowed {
            return Ok(());
        }
        let message =
            format!("the {what} of the client is not for partition {partition} of group \"{group}\"");
        Err(Error::new(ErrorCode::Forbidden, message))
    }

    /// Checks that the sender can read the primitives of all applications in a partition.
    pub(crate) fn check_reads_all(&self, group: &str, partition: u32) -> Result<(), Error> {
        self.check(group, partition)?;
        self.check_level(AccessLevel::Read, None)
    }

    /// Checks a permission for an application, or for all of them, where no replica does that.
    ///
    /// # Errors
    /// [`ErrorCode::Forbidden`].
    pub(crate) fn check_level(&self, level: AccessLevel, application: Option<&str>) -> Result<(), Error> {
        let Some(scope) = self.scope().filter(|_| !self.has_level(level, application)) else { return Ok(()) };
        Err(level.denial(&scope.user.name, &scope.group, application))
    }

    /// Whether the sender has a permission, in the partitions that it can access.
    pub(crate) fn has_level(&self, level: AccessLevel, application: Option<&str>) -> bool {
        self.scope().is_none_or(|Scope { user, .. }| {
            user.level >= Some(level) || application.and_then(|it| user.applications.get(it)) >= Some(&level)
        })
    }

    /// What the sender can do with a keyspace whose Auth is enabled. The replica checks it.
    pub(crate) const fn etcd_permission(&self) -> EtcdPermission {
        self.etcd
    }

    /// Whether the sender is a replica of this group, but not of this partition.
    pub(crate) fn is_other_partition(&self, group: &str, partition: u32) -> bool {
        let Permissions::Connection(identity @ PeerIdentity::Certified(memberships)) = &self.permissions
        else {
            return false;
        };
        !identity.can_act_for(group, partition) && memberships.groups().any(|own| own == group)
    }

    /// Where a call comes from, if the audit log needs it.
    pub(crate) fn source(&self, extensions: &Extensions, level: AuditLevel) -> Option<Source> {
        if level == AuditLevel::None {
            return None;
        }
        let user = match &self.permissions {
            Permissions::Connection(
                PeerIdentity::Certified(memberships) | PeerIdentity::EtcdClient(memberships),
            ) => memberships.to_string(),
            Permissions::Connection(_) => String::new(),
            Permissions::Limited(scope) => scope.user.name.clone(),
        };
        let peer = extensions.get::<Peer>();
        let forwarded_by = peer.filter(|_| self.is_forwarded).and_then(Peer::name).cloned();
        let names_etcd_users = self.etcd == EtcdPermission::Exempt;
        Some(Source { user, address: peer.map(|peer| peer.address), forwarded_by, names_etcd_users })
    }

    /// Who the sender is, for the accounts and the logs of a replica.
    pub(crate) fn origin(&self, address: Option<IpAddr>, program: Option<Arc<str>>) -> Origin {
        Origin::new(self.name().cloned(), address, program)
    }

    /// Tells a replica which user a client is. Must precede the requests of the client.
    pub(crate) fn introduce(&self, client: replica::ClientId, running: &Running) {
        if let Some(scope) = self.scope() {
            running.send(Mail::Input(Input::Caller(client, scope.user.clone())));
        }
    }

    /// How another node recognizes the sender.
    pub(crate) fn forwarded(&self) -> Forwarded {
        Forwarded {
            grant: self.scope().map(|scope| scope.signed.clone()),
            name: self.name.clone(),
            etcd: self.etcd,
        }
    }

    /// The same sender, for what a node does to clean up after its call.
    pub(crate) fn for_cleanup(&self) -> Self {
        let Some(mut scope) = self.scope().filter(|it| it.validity.is_some()).cloned() else {
            return self.clone();
        };
        scope.validity =
            scope.validity.map(|it| Validity { expires: it.expires + CLEANUP_TIME, revocable: None });
        Self { permissions: Permissions::Limited(Arc::new(scope)), ..self.clone() }
    }

    /// Checks the revocations since the call began. Its message can arrive long after its metadata.
    ///
    /// # Errors
    /// [`ErrorCode::Unauthenticated`].
    pub(crate) fn check_revocations(&self) -> Result<(), Error> {
        self.scope().map_or(Ok(()), Scope::check_later_revocations)
    }

    /// Checks that a node can still send requests for a call of this sender.
    ///
    /// # Errors
    /// [`ErrorCode::Unauthenticated`].
    pub(crate) fn check_cleanup_time(&self) -> Result<(), Error> {
        match self.scope().and_then(|scope| scope.validity.as_ref()) {
            Some(validity) if Instant::now() >= validity.expires + CLEANUP_TIME => Err(expiry()),
            _ => Ok(()),
        }
    }

    /// Waits until the grant has expired or is revoked, and returns the reason for ending a stream.
    pub(crate) fn expired(&self) -> impl Future<Output = Error> + Send + use<> {
        match self.scope().and_then(|scope| scope.validity.clone()) {
            Some(validity) => Either::Left(validity.ended()),
            None => Either::Right(pending()),
        }
    }
}
