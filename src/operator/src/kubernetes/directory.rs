//! Groups of the cluster for the controller service, from their status.
//!
//! Every operator serves them, not only the active one.

use std::collections::HashMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::reflector::Store;
use kube::runtime::watcher::Event;
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use synod_api::conditions::reasons;
use synod_api::v1alpha1::{
    AccessType, MemberRole, MemberStatus, PartitionGroup, PartitionGroupStatus, PartitionStatus, TlsType,
};
use synod_api::{conditions, names};
use synod_proto::access::v1::{CallerKind, Revocation};
use synod_proto::controller::v1 as wire;
use synod_types::{DEFAULT_NAMESPACE, Error, ErrorCode, PartitionId, slot_count};
use tokio::sync::watch;

use super::certificates::{CaBundle, CertificateAuthority, TlsCredentials};
use super::group::{ADMIN_PORT, ATOMIX_2019_PORT, HIBERNATION_MESSAGE};
use synod_controller::revocations::{self, Credential};
use synod_controller::service::{Catalog, ClientCertificate, Directory, GroupKey, Groups, TtlCache};

/// How long the certificates of the operator are cached, and how many.
const CERTIFICATE_TTL: Duration = Duration::from_secs(60);
const CERTIFICATES_MAX: usize = 1_024;

/// The groups of the cluster.
pub(crate) struct ClusterDirectory {
    catalog: Catalog,
    client: Client,
    /// The certificates of the operator for groups. Each grant needs one. The key includes the CA certificates of the
    /// group, because a group that is created again has others.
    certificates: TtlCache<(GroupKey, String), ClientCertificate>,
    /// `spec.security.revoked` and `status.revokedUsers` of each group.
    revoked: Mutex<HashMap<GroupKey, Vec<Revocation>>>,
}

impl ClusterDirectory {
    pub(super) fn new(client: Client) -> Self {
        let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
        Self {
            catalog: Catalog::new(now_ms),
            client,
            certificates: TtlCache::new(CERTIFICATES_MAX),
            revoked: Mutex::default(),
        }
    }

    async fn secret(&self, namespace: &str, name: &str) -> Result<Secret, Error> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        secrets.get(name).await.map_err(|error| unavailable(name, &error.to_string()))
    }

    /// Updates the directory with a watch event.
    pub(super) fn update(&self, event: &Event<PartitionGroup>, store: &Store<PartitionGroup>) {
        match event {
            Event::Init | Event::InitApply(_) => {}
            Event::Apply(group) => self.publish(group),
            Event::Delete(group) => self.remove(&(namespace_of(group), group.name_any())),
            Event::InitDone => {
                let groups = store.state();
                let known = self.catalog.subscribe().borrow().clone();
                let exists = |key: &(String, String)| {
                    groups.iter().any(|group| namespace_of(group) == key.0 && group.name_any() == key.1)
                };
                known.keys().filter(|key| !exists(key)).for_each(|key| self.remove(key));
                groups.iter().for_each(|group| self.publish(group));
            }
        }
    }

    fn remove(&self, key: &GroupKey) {
        self.catalog.remove(&key.0, &key.1);
        self.revoked.lock().remove(key);
    }

    fn publish(&self, group: &PartitionGroup) {
        let mut revoked = revocations::entries(&group.spec.security.revoked);
        // The replicas cannot reject a call that the operator makes for a user, so an older spec must not admit one here.
        let in_force = group.status.iter().flat_map(|status| &status.revoked_users);
        revoked.extend(in_force.map(|name| Revocation {
            kind: CallerKind::User.into(),
            name: name.clone(),
            ..Revocation::default()
        }));
        self.revoked.lock().insert((namespace_of(group), group.name_any()), revoked);
        if let Some(group) = describe(group) {
            self.catalog.publish(group);
        }
    }
}

impl Directory for ClusterDirectory {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.catalog.subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        let message = "groups cannot be created through the controller on Kubernetes: use kubectl apply";
        Err(Error::new(ErrorCode::Forbidden, message))
    }

    async fn delete_group(&self, _: &str, name: &str) -> Result<(), Error> {
        let message = format!(
            "groups cannot be deleted through the controller on Kubernetes: use kubectl delete partitiongroup {name}"
        );
        Err(Error::new(ErrorCode::Forbidden, message))
    }

    fn is_revoked(&self, group: &GroupKey, user: &str) -> bool {
        let issued_ms = Timestamp::now().as_millisecond().cast_unsigned();
        let credential = Credential { kind: CallerKind::User, name: user, issued_ms };
        self.revoked
            .lock()
            .get(group)
            .is_some_and(|list| list.iter().any(|entry| credential.is_revoked_by(entry)))
    }

    async fn admin_certificate(
        &self,
        namespace: &str,
        name: &str,
        user: &str,
    ) -> Result<wire::GetAdminCertificateResponse, Error> {
        let secret_name = names::ca_secret(name);
        let ca = CertificateAuthority::read(&self.secret(namespace, &secret_name).await?)
            .ok_or_else(|| unavailable(&secret_name, "it contains no valid CA"))?;
        admin_certificate(&ca, namespace, name, user, Timestamp::now().as_second())
            .map_err(|error| Error::new(ErrorCode::Internal, format!("cannot issue a certificate: {error}")))
    }

    async fn operator_certificate(&self, namespace: &str, name: &str) -> Result<ClientCertificate, Error> {
        let group = (namespace.to_owned(), name.to_owned());
        let trusted = self.groups().borrow().get(&group).map(|it| it.ca_pem.clone()).unwrap_or_default();
        let group = (group, trusted);
        if let Some(known) = self.certificates.get(&group) {
            return Ok(known);
        }
        let secret_name = names::admin_secret(name);
        let credentials = TlsCredentials::read(&self.secret(namespace, &secret_name).await?);
        let TlsCredentials { certificate, key, ca } =
            credentials.map_err(|problem| unavailable(&secret_name, &problem))?;
        let found = ClientCertificate { certificate, key };
        // The Secret of a deleted group exists until Kubernetes has collected it.
        if CaBundle::of(&group.1).contains(&CaBundle::of(&ca)) {
            self.certificates.put(group, found.clone(), CERTIFICATE_TTL);
        }
        Ok(found)
    }
}

fn unavailable(secret: &str, problem: &str) -> Error {
    Error::new(ErrorCode::Unavailable, format!("cannot read the Secret \"{secret}\": {problem}"))
}

/// Issues a certificate for an administrator of a group. Replicas accept it only on the port for administrators.
fn admin_certificate(
    ca: &CertificateAuthority,
    namespace: &str,
    name: &str,
    user: &str,
    now: i64,
) -> Result<wire::GetAdminCertificateResponse, rcgen::Error> {
    let (certificate_pem, key_pem) =
        ca.issue_for_caller(user, &format!("synod://{namespace}/{name}/admin"), now)?;
    Ok(wire::GetAdminCertificateResponse { certificate_pem, key_pem })
}

pub(super) fn namespace_of(group: &PartitionGroup) -> String {
    group.namespace().unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned())
}

/// Whether the pods of a group hibernate, or are stopping for that.
pub(super) fn is_stopped(status: &PartitionGroupStatus) -> bool {
    let mut members = status.partitions.iter().flat_map(|partition| &partition.members);
    status.conditions.iter().any(|it| it.type_ == conditions::HIBERNATED)
        && members.all(|member| member.endpoint.is_none())
}

/// The group for clients, once it has a status.
fn describe(group: &PartitionGroup) -> Option<wire::Group> {
    let status = group.status.as_ref().filter(|status| !status.partitions.is_empty())?;
    // Clients cannot connect to encrypted replicas before the CA certificate is known.
    let encrypts = group.spec.security.tls.tls_type != TlsType::PlainText;
    if encrypts != status.ca_pem.is_some() {
        return None;
    }
    let ready = status.conditions.iter().find(|condition| condition.type_ == conditions::READY);
    // Clients need ready members, not the latest spec.
    let is_ready = ready.is_some_and(|ready| {
        let is_serving =
            [reasons::APPLYING, reasons::NOT_APPLIED, reasons::HIBERNATING].contains(&ready.reason.as_str());
        (ready.status == "True" || is_serving) && !is_stopped(status)
    });
    let mut described = wire::Group {
        sets: None,
        restore: status
            .restore
            .clone()
            .map(|it| wire::RestoreProgress { percent: it.percent, failure: it.failure }),
        origin: match &status.restored_from {
            // An earlier release has not recorded the group.
            Some(from) => Some(from.group.clone()).filter(|source| !source.is_empty()),
            None => group.spec.bootstrap.as_ref().filter(|_| !is_ready).map(|_| String::new()),
        }
        .map(|group| wire::Origin { group }),
        namespace: namespace_of(group),
        name: group.name_any(),
        revision: 0,
        protocol: format!("{:?}", group.spec.protocol.protocol),
        replicas: group.spec.replicas,
        // The API server rejects numbers of partitions without hash slots.
        slots: slot_count(group.spec.partitions).ok()?,
        moved_slots: Vec::new(),
        partitions: status.partitions.iter().map(partition).collect(),
        ready: is_ready,
        ca_pem: status.ca_pem.clone().unwrap_or_default(),
        requires_grant: encrypts && group.spec.security.access == AccessType::Rbac,
        atomix_2019_endpoints: atomix_2019_endpoints(group),
        message: match ready.filter(|_| !is_ready) {
            _ if is_stopped(status) => HIBERNATION_MESSAGE.to_owned(),
            ready => ready.map(|ready| ready.message.clone()).unwrap_or_default(),
        },
    };
    if let Some(sets) = &status.sets {
        synod_controller::sets::add_to_wire(sets, &mut described);
    }
    Some(described)
}

/// The Services of the partitions, if they have a port for Atomix clients.
fn atomix_2019_endpoints(group: &PartitionGroup) -> Vec<String> {
    let (namespace, name) = (namespace_of(group), group.name_any());
    let endpoint = |partition| {
        let service = names::partition(&name, PartitionId(partition));
        format!("{service}.{namespace}.svc:{ATOMIX_2019_PORT}")
    };
    let partitions = group.spec.atomix_2019.as_ref().map(|_| 0..group.spec.partitions);
    partitions.into_iter().flatten().map(endpoint).collect()
}

fn partition(partition: &PartitionStatus) -> wire::Partition {
    wire::Partition {
        id: partition.id,
        leader: partition.leader.as_deref().map_or(0, id),
        term: partition.term,
        members: partition.members.iter().map(member).collect(),
        placement: None,
    }
}

fn member(member: &MemberStatus) -> wire::Member {
    let role = match member.role {
        MemberRole::Unknown => wire::Role::Unspecified,
        MemberRole::Leader => wire::Role::Leader,
        MemberRole::Follower => wire::Role::Follower,
        MemberRole::Candidate => wire::Role::Candidate,
        MemberRole::Learner => wire::Role::Learner,
    };
    let endpoint = member.endpoint.clone().unwrap_or_default();
    let host = endpoint.rsplit_once(':').map(|(host, _)| host);
    wire::Member {
        id: id(&member.id),
        node: member.node.clone(),
        role: role as i32,
        admin_endpoint: host.map(|host| format!("{host}:{ADMIN_PORT}")).unwrap_or_default(),
        zone: String::new(),
        endpoint,
        ready: member.ready,
        lag: member.lag,
        message: member.message.clone().unwrap_or_default(),
    }
}

/// Parses a member ID. Returns 0, which is no member, for invalid text.
fn id(text: &str) -> u64 {
    text.parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use synod_grants::{Signer, verify};
    use synod_proto::access::v1::Grant;
    use tokio_rustls::rustls::pki_types::pem::PemObject as _;
    use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
    use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

    use super::*;

    const NOW: i64 = 1_800_000_000;

    #[test]
    fn admin_certificate_expires_after_an_hour_and_cannot_sign_grants() {
        let ca = CertificateAuthority::generate("orders", NOW).unwrap();
        let issue = || admin_certificate(&ca, "shop", "orders", "bob", NOW).unwrap();
        let issued = issue();
        assert_ne!(issued.key_pem, issue().key_pem, "every caller gets another key");
        let trusted = CertificateDer::from_pem_slice(ca.certificate.as_bytes()).unwrap();
        let anchors = [anchor_from_trusted_cert(&trusted).unwrap()];
        let der = CertificateDer::from_pem_slice(issued.certificate_pem.as_bytes()).unwrap();
        let certificate = EndEntityCert::try_from(&der).unwrap();
        assert!(certificate.valid_uri_names().eq(["synod://shop/orders/admin"]));
        assert_eq!(x509_parser::parse_x509_certificate(&der).unwrap().1.subject().to_string(), "CN=bob");
        let at = |second: i64| Duration::from_secs(second.try_into().unwrap());
        let is_valid = |second: i64| {
            let (algorithms, time) =
                (synod_proto::crypto::provider().signature_verification_algorithms, at(second));
            let (time, usage) = (UnixTime::since_unix_epoch(time), KeyUsage::client_auth());
            certificate.verify_for_usage(algorithms.all, &anchors, &[], time, usage, None, None).is_ok()
        };
        assert!(is_valid(NOW - 300) && is_valid(NOW) && is_valid(NOW + 3_600));
        assert!(!is_valid(NOW - 301) && !is_valid(NOW + 3_601));

        let grant = Grant { group: "shop/orders".into(), user: "bob".into(), ..Grant::default() };
        let signer = Signer::from_pem(&issued.certificate_pem, &issued.key_pem).unwrap();
        let problem = verify(&signer.sign(&grant).unwrap(), &anchors, at(NOW)).unwrap_err();
        assert!(
            problem.message().contains("does not contain the URI synod://shop/orders/grants"),
            "{problem}"
        );
    }
}
