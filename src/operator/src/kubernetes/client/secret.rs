//! The Secret of a client. Pure.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource as _, ResourceExt as _};
use synod_api::labels;
use synod_api::v1alpha1::{CommonMetadata, GroupClient};
use synod_grants::ClientIdentity;

use crate::kubernetes::certificates::{
    CaBundle, CertificateAuthority, PROPAGATION_SECONDS, TlsCredentials, certificate_secret, changed_at,
};
use crate::kubernetes::common_metadata;

/// The entry with one `HOST:PORT` in each line.
const ADDRESSES: &str = "addresses";

/// What the Secret of a client must have.
pub(super) struct Wanted<'a> {
    pub(super) client: &'a GroupClient,
    pub(super) identity: ClientIdentity,
    pub(super) ca: &'a CertificateAuthority,
    /// The CAs that the replicas trust. They include those that have signed their own certificates.
    pub(super) trusted: &'a CaBundle,
    pub(super) addresses: String,
    pub(super) common: &'a CommonMetadata,
}

/// Whether an operator has created a Secret for a client of this name. That can be an earlier one, whose Secret Kubernetes has not
/// collected yet, or the original of a client that was restored from a backup.
pub(super) fn is_for(secret: &Secret, client: &GroupClient) -> bool {
    let name = client.name_any();
    secret.annotations().get(labels::CLIENT) == Some(&name)
        && secret.owner_references().iter().all(|it| it.kind == GroupClient::kind(&()) && it.name == name)
}

impl Wanted<'_> {
    /// The next version of the Secret, if it needs one.
    pub(super) fn next(&self, existing: Option<&Secret>, now: i64) -> Result<Option<Secret>, rcgen::Error> {
        let current = existing.and_then(|secret| TlsCredentials::read(secret).ok());
        let has_cas = current.as_ref().is_some_and(|it| CaBundle::of(&it.ca) == *self.trusted);
        let since = if has_cas { changed_at(existing) } else { now };
        let is_usable = |it: &TlsCredentials| {
            // A CA that replaces a deleted one must reach the pods of the replicas first.
            let signers = if now < since + PROPAGATION_SECONDS {
                self.trusted.pem()
            } else {
                self.ca.certificate.clone()
            };
            it.client().as_ref() == Some(&self.identity) && it.is_client_of(&signers, now)
        };
        let (certificate, key) = match current.filter(is_usable) {
            Some(TlsCredentials { certificate, key, .. }) => (certificate, key),
            None => self.ca.issue_for_client(&self.identity)?,
        };
        // Labels and annotations of others stay.
        let mut metadata = existing.map(|secret| secret.metadata.clone()).unwrap_or_default();
        metadata.name = Some(self.client.secret_name().to_owned());
        metadata.owner_references = Some(self.client.controller_owner_ref(&()).into_iter().collect());
        metadata.labels.get_or_insert_default().extend(labels::of_group(&self.client.spec.group));
        metadata
            .annotations
            .get_or_insert_default()
            .insert(labels::CLIENT.to_owned(), self.client.name_any());
        common_metadata::add(&mut metadata, self.common);
        let credentials = TlsCredentials { certificate, key, ca: self.trusted.pem() };
        let mut next = certificate_secret(metadata, &credentials, since);
        next.data
            .get_or_insert_default()
            .insert(ADDRESSES.to_owned(), ByteString(self.addresses.clone().into()));
        Ok(Some(next).filter(|next| existing != Some(next)))
    }

    /// Whether the current CA has signed the certificate in a Secret.
    pub(super) fn is_settled(&self, secret: &Secret, now: i64) -> bool {
        TlsCredentials::read(secret).is_ok_and(|it| it.is_client_of(&self.ca.certificate, now))
    }
}
