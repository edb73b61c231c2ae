//! Certificates of the replicas, issued by the operator or provided by the user.
//!
//! ```text
//!   CA of the group ─────┐
//!                        ├──► target certificate ──► rotation (pure) ──► a Secret per partition ──► its pods
//!   Secret of the user ──┘
//! ```
//!
//! The CA of the group always signs the certificates of the operator, administrators and clients. So if the user provides the
//! certificate of the replicas, they trust two CAs.
//!
//! Invariants:
//! - The private key of the CA is in a Secret that no pod mounts. So is the certificate with which the operator
//!   authenticates to the replicas and signs grants.
//! - A Secret is created once, and replaced only in the version that was read. So of two concurrent operators, one
//!   wins.
//! - Replicas never get an invalid certificate: they keep the previous one.
//! - Nothing is written while no renewal is due.

mod names;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, ResourceExt as _};
use synod_api::v1alpha1::{PartitionGroup, TlsType};
use synod_api::{labels, names as objects};
use synod_controller::channel::ClientCertificate;
use synod_types::PartitionId;

use self::names::{Client, Names};
use crate::kubernetes::apply::{ApplyError, Writer};
use crate::kubernetes::cache::Cache;
use crate::kubernetes::certificates::{
    CaBundle, CertificateAuthority, PROPAGATION_SECONDS, REVOCATION_LIST, Source, Subject, TlsCredentials,
    Validity, ca_secret, certificate_secret, changed_at, check_revocation_list, revocation_list,
};
use crate::kubernetes::client::ledger::LEDGER;
use crate::kubernetes::common_metadata;
use crate::kubernetes::create_or_replace::create_or_replace;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::observe::lookup::belongs_to;
use crate::kubernetes::group::{Context, Scope};

/// The certificates that a group uses.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    /// The trusted CA certificates, in PEM format.
    pub(crate) ca_pem: Option<String>,
    /// The client certificate of the operator.
    pub(crate) operator: Option<ClientCertificate>,
    /// Partitions whose replicas cannot start, because they have no certificate yet.
    pub(crate) without_certificate: BTreeSet<PartitionId>,
    /// Why the certificate of the user is rejected, with the fix.
    pub(crate) problem: Option<String>,
    /// Why the replicas have not loaded a changed file, and keep its last valid version.
    pub(crate) unloaded: Option<String>,
    /// The warning that the certificate of the user expires soon.
    pub(crate) expiry: Option<String>,
    /// Why a certificate could not be read or written.
    pub(crate) error: Option<ApplyError>,
}

/// Why the certificate of the user cannot be used.
enum ProvidedError {
    /// The certificate is missing or invalid. The message has the fix.
    Rejected(String),
    /// The operator could not read the Secret.
    Apply(ApplyError),
}

/// What happens to the revocation list in a Secret.
enum ListChange {
    Keep,
    /// Replace it with that of the user, or remove it.
    Set(Option<ByteString>),
}

/// Reads the certificates of a group. Unless `is_read_only`, it also takes the renewal steps that are due.
pub(crate) async fn reconcile(
    context: &Context,
    scope: &Scope,
    group: &PartitionGroup,
    is_read_only: bool,
    now: i64,
) -> Certificates {
    let partitions: Vec<_> = (0..group.spec.partitions).map(PartitionId).collect();
    if group.spec.security.tls.tls_type == TlsType::PlainText {
        return Certificates::default();
    }
    let writer = context.writer(scope, group, is_read_only);
    let mut store = CertificateStore {
        scope,
        cache: &context.cache,
        writer,
        now,
        in_use: CaBundle::default(),
        list: ListChange::Keep,
    };
    let (mut certificates, shared) = (
        Certificates::default(),
        crate::kubernetes::group::plan::layout::of(group).map(|_| group.spec.partitions),
    );
    let ca = if is_read_only { Ok(None) } else { store.ca().await.map(Some) };
    let ca = ca.unwrap_or_else(|error| {
        certificates.error = Some(error);
        None
    });
    let authority = ca.clone().map(Source::Issued);
    let (name, subject) = (objects::admin_secret(&scope.name), Client::operator(scope));
    let of_group = labels::of_group(&scope.name);
    let operator = store.latest(&name, of_group, &subject, authority.as_ref(), &mut certificates.error).await;
    store.in_use = operator.as_ref().map(|own| CaBundle::of(&own.ca)).unwrap_or_default();
    let source = match &group.spec.security.tls.secret_name {
        None => authority,
        Some(_) if is_read_only => None,
        Some(secret) => {
            let subject = Names::of(scope, partitions.clone()).in_set(scope, shared);
            store.source_of_user(secret, &subject, &mut certificates).await
        }
    };
    let mut trusted = CaBundle::default();
    for id in partitions {
        let (name, subject) = (objects::tls_secret(&scope.name, id), Names::of(scope, [id]));
        let subject = subject.in_set(scope, shared).in_cluster(&context.cluster, &group.spec);
        let of_partition = labels::of_partition(&scope.name, id);
        let latest =
            store.latest(&name, of_partition, &subject, source.as_ref(), &mut certificates.error).await;
        match latest {
            Some(credentials) => trusted = trusted.with(&CaBundle::of(&credentials.ca)),
            None => drop(certificates.without_certificate.insert(id)),
        }
    }
    store.list = ListChange::Keep;
    if group.spec.etcd.is_some() && !trusted.is_empty() {
        let (name, subject) = (objects::etcd_client_secret(&scope.name), Client::etcd(scope));
        let source = ca.map(|ca| Source::IssuedForClient(ca, trusted.clone()));
        match store.certificate(&name, labels::of_group(&scope.name), &subject, source.as_ref()).await {
            // The user can keep a certificate under this name. The group does not need it.
            Ok(_) | Err(ApplyError::NotOwned { .. }) => {}
            Err(error) => certificates.error = certificates.error.or(Some(error)),
        }
    }
    certificates.operator =
        operator.map(|TlsCredentials { certificate, key, .. }| ClientCertificate { certificate, key });
    certificates.ca_pem = (!trusted.is_empty()).then(|| trusted.pem());
    certificates
}

/// The warning of a certificate of the user whose renewal is overdue.
pub(crate) fn expiry(secret: &str, validity: Validity, now: i64) -> Option<String> {
    let end = Timestamp::from_second(validity.not_after).ok().filter(|_| validity.is_renewal_overdue(now))?;
    Some(format!("the certificate in Secret \"{secret}\" expires at {end}: renew it"))
}

/// The next content of a Secret and the time from which it counts, if one is due. `in_use` is as in [`CertificateStore`].
pub(crate) fn next_content(
    source: &Source,
    (current, since): (Option<&TlsCredentials>, i64),
    subject: &(dyn Subject + Sync),
    in_use: &CaBundle,
    now: i64,
) -> Result<Option<(TlsCredentials, i64)>, rcgen::Error> {
    let Some(next) = source.next_version(current, since, subject, now)? else { return Ok(None) };
    let trusted = CaBundle::of(&next.ca);
    if current.is_some() || trusted.contains(in_use) {
        return Ok(Some((next, now)));
    }
    // Until the operator has switched to the new CA, and its earlier grants have expired.
    Ok(Some((TlsCredentials { ca: trusted.with(in_use).pem(), ..next }, now + PROPAGATION_SECONDS)))
}

/// Reads and writes the certificates of one group.
struct CertificateStore<'a> {
    scope: &'a Scope,
    cache: &'a Cache,
    writer: Writer<'a>,
    now: i64,
    /// The CAs that the certificate of the operator can be from. A Secret that is created again trusts them, too.
    in_use: CaBundle,
    list: ListChange,
}

impl CertificateStore<'_> {
    /// The certificate of the user as a source, if it is valid. Adds its problems to `certificates`.
    async fn source_of_user(
        &mut self,
        secret: &str,
        subject: &Names,
        certificates: &mut Certificates,
    ) -> Option<Source> {
        match self.provided(secret, subject).await {
            Ok((provided, validity, list)) => {
                match list.as_ref().map_or(Ok(()), |list| check_revocation_list(&list.0)) {
                    Ok(()) => self.list = ListChange::Set(list),
                    Err(problem) => {
                        certificates.unloaded = Some(format!(
                            "Secret \"{secret}\": {problem}; replicas keep the last valid list"
                        ));
                    }
                }
                certificates.expiry = expiry(secret, validity, self.now);
                // Replicas must accept the certificate of the operator, too.
                let ca = CaBundle::of(&provided.ca).with(&self.in_use).pem();
                Some(Source::Provided(TlsCredentials { ca, ..provided }))
            }
            Err(ProvidedError::Rejected(problem)) => {
                certificates.problem = Some(problem);
                None
            }
            Err(ProvidedError::Apply(error)) => {
                certificates.error.get_or_insert(error);
                None
            }
        }
    }

    /// Reads the certificate of the user and checks it. Also returns the revocation list.
    async fn provided(
        &self,
        name: &str,
        subject: &Names,
    ) -> Result<(TlsCredentials, Validity, Option<ByteString>), ProvidedError> {
        let api: Api<Secret> = Api::namespaced(self.writer.client.clone(), &self.scope.namespace);
        let secret = api.find(name).await.map_err(|source| {
            ProvidedError::Apply(ApplyError::ReadFailed {
                kind: "Secret".to_owned(),
                name: name.to_owned(),
                source,
            })
        })?;
        let secret = secret.ok_or_else(|| {
            ProvidedError::Rejected(format!(
                "Secret \"{name}\" not found: create it, for example with cert-manager"
            ))
        })?;
        let rejected = |problem: String| ProvidedError::Rejected(format!("Secret \"{name}\": {problem}"));
        let credentials = TlsCredentials::read(&secret).map_err(rejected)?;
        let validity = credentials.check(subject, self.now);
        Ok((credentials, validity.map_err(rejected)?, revocation_list(&secret).cloned()))
    }

    /// Reads the CA of the group. Creates one if it is missing or invalid, and takes the steps of its replacement that are due.
    async fn ca(&self) -> Result<CertificateAuthority, ApplyError> {
        let name = objects::ca_secret(&self.scope.name);
        let existing = self.owned(&name);
        let current = existing.as_deref().and_then(CertificateAuthority::read);
        let ca = CertificateAuthority::at(current.as_ref(), &self.scope.name, self.now)?;
        if current.as_ref() == Some(&ca) {
            return Ok(ca);
        }
        let metadata = self.metadata(&name, labels::of_group(&self.scope.name), existing.as_deref());
        tracing::info!(group = self.scope.label(), "changing the CAs of the group");
        let mut secret = ca_secret(metadata, &ca);
        let ledger = existing.as_ref().and_then(|it| it.data.as_ref()?.get(LEDGER).cloned());
        secret.data.get_or_insert_default().extend(ledger.map(|ledger| (LEDGER.to_owned(), ledger)));
        let stored = self.store(secret).await?;
        CertificateAuthority::read(&stored)
            .ok_or_else(|| ApplyError::Corrupt { kind: "Secret".to_owned(), name })
    }

    /// Like [`Self::certificate`]. If that fails, it keeps the error, unless there already is one, and returns the
    /// previous certificate.
    async fn latest(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        subject: &(dyn Subject + Sync),
        source: Option<&Source>,
        error: &mut Option<ApplyError>,
    ) -> Option<TlsCredentials> {
        self.certificate(name, labels, subject, source).await.unwrap_or_else(|failure| {
            error.get_or_insert(failure);
            self.owned(name).and_then(|secret| TlsCredentials::read(&secret).ok())
        })
    }

    /// Writes the next version of the certificate in a Secret if one is due. Returns the certificate in use.
    async fn certificate(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        subject: &(dyn Subject + Sync),
        source: Option<&Source>,
    ) -> Result<Option<TlsCredentials>, ApplyError> {
        let secret = self.owned(name);
        let current = secret.as_deref().and_then(|secret| TlsCredentials::read(secret).ok());
        let Some(source) = source else { return Ok(current) };
        let since = changed_at(secret.as_deref());
        let next = next_content(source, (current.as_ref(), since), subject, &self.in_use, self.now)?;
        let stored_list = secret.as_deref().and_then(revocation_list);
        let list = match &self.list {
            ListChange::Keep => stored_list,
            ListChange::Set(list) => list.as_ref(),
        };
        // A new list does not delay the next step of a rotation.
        let with_new_list = current.clone().filter(|_| list != stored_list).map(|current| (current, since));
        let Some((next, changed)) = next.or(with_new_list) else { return Ok(current) };
        let metadata = self.metadata(name, labels, secret.as_deref());
        tracing::info!(group = self.scope.label(), secret = name, "renewing certificate");
        let mut renewed = certificate_secret(metadata, &next, changed);
        renewed
            .data
            .get_or_insert_default()
            .extend(list.map(|list| (REVOCATION_LIST.to_owned(), list.clone())));
        let stored = self.store(renewed).await?;
        Ok(TlsCredentials::read(&stored).ok())
    }

    /// Creates or replaces a Secret. Fails if an object of that name belongs to another owner.
    async fn store(&self, mut secret: Secret) -> Result<Secret, ApplyError> {
        common_metadata::add_recorded(&mut secret.metadata, self.writer.common);
        let api = Api::namespaced(self.writer.client.clone(), &self.writer.namespace);
        let stored = create_or_replace(&api, self.writer.field_manager, &secret).await?;
        if self.writer.is_owned(&stored) {
            return Ok(stored);
        }
        Err(ApplyError::NotOwned { kind: "Secret".to_owned(), name: stored.name_any() })
    }

    /// Finds a Secret of this group in the cache.
    fn owned(&self, name: &str) -> Option<Arc<Secret>> {
        let secret = self.cache.secrets.get(&ObjectRef::new(name).within(&self.scope.namespace));
        secret.filter(|secret| belongs_to(&**secret, &self.scope.uid))
    }

    /// Builds the metadata of a Secret. With `existing`, the Secret replaces exactly that version.
    fn metadata(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        existing: Option<&Secret>,
    ) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(self.scope.namespace.clone()),
            labels: Some(labels),
            owner_references: Some(vec![self.writer.owner.clone()]),
            uid: existing.and_then(|secret| secret.uid()),
            resource_version: existing.and_then(|secret| secret.resource_version()),
            ..ObjectMeta::default()
        }
    }
}
