//! Permissions in certificates, as URIs:
//!
//! - `synod://<namespace>/<group>/<partition>`: member of one partition.
//! - `synod://<namespace>/<group>/partitions`: member of all partitions.
//! - `synod://<namespace>/<group>/admin`: administrator of the group, on the port for administrators only.
//! - `synod://<namespace>/<group>/etcd`: client of the group, on the port for etcd clients only.
//! - `synod://<namespace>/<group>`: member of all partitions, and administrator.
//!
//! The URI of a client with a scope is none of these: see [`synod_grants::ClientIdentity`].

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use super::PeerCertificate;
use crate::service::access::Name;

const SCHEME: &str = "synod://";

/// Follows the group in the URI of administrators.
const ADMINISTRATION: &str = "admin";

/// Follows the group in the URI of the nodes of sets.
const PARTITIONS: &str = "partitions";

/// Follows the group in the URI of etcd clients, and is the name of their gateway.
pub(crate) const ETCD: &str = "etcd";

/// The partitions that a certificate is for, and the groups that its owner can administer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Memberships(BTreeSet<Membership>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Membership {
    /// `namespace/name`.
    group: String,
    scope: Scope,
}

/// The part of a group that a URI is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// All partitions, and the administration of the group.
    Group,
    /// Only the administration, without access to any partition.
    Administration,
    /// Only the gateway for etcd clients.
    Etcd,
    /// All partitions, without the administration.
    Partitions,
    Partition(u32),
}

impl Scope {
    const fn has_partition(self) -> bool {
        matches!(self, Self::Group | Self::Partitions | Self::Partition(_))
    }
}

impl Membership {
    fn parse(uri: &str) -> Option<Self> {
        let (namespace, rest) = uri.strip_prefix(SCHEME)?.split_once('/')?;
        let (name, scope) = match rest.split_once('/') {
            Some((name, ADMINISTRATION)) => (name, Scope::Administration),
            Some((name, ETCD)) => (name, Scope::Etcd),
            Some((name, PARTITIONS)) => (name, Scope::Partitions),
            Some((name, partition)) => (name, Scope::Partition(partition.parse().ok()?)),
            None => (rest, Scope::Group),
        };
        let is_whole = !namespace.is_empty() && !name.is_empty();
        is_whole.then(|| Self { group: format!("{namespace}/{name}"), scope })
    }

    fn overlaps(&self, other: &Self) -> bool {
        let has_common_partition = match (self.scope, other.scope) {
            (Scope::Administration | Scope::Etcd, _) | (_, Scope::Administration | Scope::Etcd) => false,
            (Scope::Partition(one), Scope::Partition(other)) => one == other,
            (Scope::Group | Scope::Partitions, _) | (_, Scope::Group | Scope::Partitions) => true,
        };
        has_common_partition && self.group == other.group
    }
}

impl Memberships {
    /// Reads the URIs of a certificate. Ignores all other names.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Self {
        let Ok(certificate) = EndEntityCert::try_from(certificate) else { return Self::default() };
        Self(certificate.valid_uri_names().filter_map(Membership::parse).collect())
    }

    /// Whether a partition is included.
    pub(crate) fn has_partition(&self) -> bool {
        self.0.iter().any(|membership| membership.scope.has_partition())
    }

    /// Whether a partition is in both.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.0.iter().any(|membership| other.0.iter().any(|other| membership.overlaps(other)))
    }

    /// The groups of the partitions, as `namespace/name`.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &str> {
        let partitions = self.0.iter().filter(|membership| membership.scope.has_partition());
        partitions.map(|membership| membership.group.as_str())
    }

    /// Whether the administration of a group is included.
    pub(crate) fn can_administer(&self, group: &str) -> bool {
        let is_for_administration = |scope| matches!(scope, Scope::Group | Scope::Administration);
        self.0.iter().any(|membership| membership.group == group && is_for_administration(membership.scope))
    }

    /// Whether it is a certificate that the operator has issued for one user's administration.
    pub(super) fn is_only_for_administration(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(|membership| membership.scope == Scope::Administration)
    }

    /// Whether the gateway of a group for etcd clients is included by name.
    pub(crate) fn is_etcd_client_of(&self, group: &str) -> bool {
        self.0.iter().any(|membership| membership.group == group && membership.scope == Scope::Etcd)
    }

    /// Whether both have a partition of the same group.
    pub(crate) fn shares_group(&self, other: &Self) -> bool {
        self.groups().any(|group| other.groups().any(|other| group == other))
    }

    pub(super) fn contains(&self, group: &str, partition: u32) -> bool {
        let scope = Scope::Partition(partition);
        self.overlaps(&Self([Membership { group: group.to_owned(), scope }].into()))
    }
}

impl fmt::Display for Memberships {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return formatter.write_str("no partition");
        }
        for (position, Membership { group, scope }) in self.0.iter().enumerate() {
            let comma = if position == 0 { "" } else { ", " };
            write!(formatter, "{comma}{SCHEME}{group}")?;
            match scope {
                Scope::Group => {}
                Scope::Administration => write!(formatter, "/{ADMINISTRATION}")?,
                Scope::Etcd => write!(formatter, "/{ETCD}")?,
                Scope::Partitions => write!(formatter, "/{PARTITIONS}")?,
                Scope::Partition(partition) => write!(formatter, "/{partition}")?,
            }
        }
        Ok(())
    }
}

/// The identity of a peer, as far as its connection proves it.
#[derive(Clone, Debug)]
pub(crate) enum PeerIdentity {
    /// Identities are not checked: the connection is not encrypted, or the port of the call has accepted the client.
    Unchecked,
    /// The peer has no certificate.
    Missing,
    /// The peer has a certificate for these partitions.
    Certified(Arc<Memberships>),
    /// The gateway for etcd clients has accepted the certificate of the peer for one call. No connection has this identity.
    EtcdClient(Arc<Memberships>),
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) identity: PeerIdentity,
    pub(crate) address: SocketAddr,
    pub(crate) certificate: Option<Arc<PeerCertificate>>,
}

impl Peer {
    /// Whether it has the certificate of a member, or the port has no TLS.
    pub(crate) fn can_be_node(&self) -> bool {
        match &self.identity {
            PeerIdentity::Unchecked => true,
            PeerIdentity::Missing | PeerIdentity::EtcdClient(_) => false,
            PeerIdentity::Certified(memberships) => memberships.has_partition(),
        }
    }

    /// The name in its certificate.
    pub(crate) fn name(&self) -> Option<&Name> {
        self.certificate.as_ref()?.name.as_ref()
    }

    /// The address of the connection that a request came from.
    pub(crate) fn address_of(extensions: &tonic::Extensions) -> Option<SocketAddr> {
        extensions.get::<Self>().map(|peer| peer.address)
    }
}

impl PeerIdentity {
    /// The identity of the connection that a request came from.
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get::<Peer>().map_or(Self::Missing, |peer| peer.identity.clone())
    }

    /// Whether the peer can use a partition on the port of its call. True if identities are not checked.
    pub(crate) fn can_act_for(&self, group: &str, partition: u32) -> bool {
        match self {
            Self::Unchecked => true,
            Self::Missing => false,
            Self::Certified(memberships) => memberships.contains(group, partition),
            Self::EtcdClient(memberships) => memberships.is_etcd_client_of(group),
        }
    }

    /// Whether the peer can administer a group. True if identities are not checked.
    pub(crate) fn can_administer(&self, group: &str) -> bool {
        match self {
            Self::Unchecked => true,
            Self::Missing | Self::EtcdClient(_) => false,
            Self::Certified(memberships) => memberships.can_administer(group),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memberships(uris: &[&str]) -> Memberships {
        Memberships(uris.iter().filter_map(|uri| Membership::parse(uri)).collect())
    }

    #[test]
    fn certificates_overlap_only_in_same_partition_of_same_group() {
        let own = memberships(&["synod://shop/sample/3"]);
        for (other, overlaps) in [
            ("synod://shop/sample/3", true),
            ("synod://shop/sample", true),
            ("synod://shop/sample/4", false),
            ("synod://shop/other/3", false),
            ("synod://other/sample/3", false),
            ("synod://shop/sampl", false),
        ] {
            assert_eq!(own.overlaps(&memberships(&[other])), overlaps, "{other}");
            assert_eq!(memberships(&["synod://a/b/1", other]).overlaps(&own), overlaps, "{other}");
        }
        assert!(!own.overlaps(&Memberships::default()));
    }

    #[test]
    fn other_uris_are_ignored() {
        for uri in
            ["", "synod://", "synod://shop", "synod://shop/", "synod:///sample/1", "synod://shop/sample/x"]
        {
            assert_eq!(memberships(&[uri]), Memberships::default(), "{uri}");
        }
        let others = [
            "https://shop/sample/3",
            "synod://shop/sample/3/4",
            "synod://shop/sample/-1",
            // The URI of the certificate that signs grants.
            "synod://shop/sample/grants",
            // A scope is no membership.
            "synod://shop/sample/clients/admin?issued=1&all=delete",
        ];
        assert_eq!(memberships(&others), Memberships::default());
    }

    #[test]
    fn peer_acts_only_for_partitions_in_its_certificate() {
        let peer = PeerIdentity::Certified(Arc::new(memberships(&["synod://shop/sample/3"])));
        assert!(peer.can_act_for("shop/sample", 3));
        assert!(!peer.can_act_for("shop/sample", 4) && !peer.can_act_for("shop/other", 3));
        assert!(PeerIdentity::Unchecked.can_act_for("shop/sample", 3));
    }

    #[test]
    fn administrator_needs_a_certificate_for_the_group_or_its_administration() {
        let certified = |uri| PeerIdentity::Certified(Arc::new(memberships(&[uri])));
        for uri in ["synod://shop/sample", "synod://shop/sample/admin"] {
            assert!(certified(uri).can_administer("shop/sample"), "{uri}");
        }
        for uri in [
            "synod://shop/sample/0",
            "synod://shop/other",
            "synod://other/sample",
            "synod://shop/other/admin",
            "synod://shop/admin",
        ] {
            assert!(!certified(uri).can_administer("shop/sample"), "{uri}");
        }
        assert!(!PeerIdentity::Missing.can_administer("shop/sample"));
        assert!(PeerIdentity::Unchecked.can_administer("shop/sample"));
    }

    #[test]
    fn administrator_has_no_access_to_partitions() {
        let administrator = memberships(&["synod://shop/sample/admin"]);
        assert_eq!(administrator.to_string(), "synod://shop/sample/admin");
        assert!(!administrator.has_partition() && administrator.groups().next().is_none());
        for uri in ["synod://shop/sample", "synod://shop/sample/0", "synod://shop/sample/admin"] {
            let other = memberships(&[uri]);
            assert!(!administrator.overlaps(&other) && !other.overlaps(&administrator), "{uri}");
        }
        assert!(!PeerIdentity::Certified(Arc::new(administrator)).can_act_for("shop/sample", 0));
    }
}
