//! Creates and renews the certificate that the operators share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use kube::{Api, Client, Resource, ResourceExt};
use synod_api::labels;
use synod_types::{CONTROLLER_CA_CONFIG_MAP, CONTROLLER_CA_KEY};
use tokio::time::sleep;

use super::super::ClusterSettings;
use super::super::apply::{ApplyError, ManagedObject};
use super::super::backoff::jittered;
use super::super::certificates::{
    CertificateAuthority, Source, TlsCredentials, ca_secret, certificate_secret, changed_at,
};
use super::super::create_or_replace::create_or_replace;
use super::super::health::Readiness;
use super::handshake::ServerCertificate;
use super::names::Names;
use crate::kubernetes::find::Find as _;

/// Secret with the CA and its private key.
const CA_SECRET: &str = "synod-controller-authority";

/// Secret with the server certificate.
const TLS_SECRET: &str = "synod-controller-tls";

/// Field manager of these objects.
const FIELD_MANAGER: &str = "synod-controller-tls";

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Interval between checks after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Creates and renews the certificate of the controller service.
pub(in super::super) struct CertificateRenewal {
    secrets: Api<Secret>,
    config_maps: Api<ConfigMap>,
    names: Names,
    server_certificate: Arc<ServerCertificate>,
    readiness: Readiness,
    /// Whether this operator is active.
    is_active: Arc<AtomicBool>,
}

impl CertificateRenewal {
    /// `namespace` is that of the operators. The certificate in use is passed on to `server_certificate`.
    pub(in super::super) fn new(
        client: &Client,
        namespace: &str,
        server_certificate: Arc<ServerCertificate>,
        readiness: Readiness,
        is_active: Arc<AtomicBool>,
    ) -> Self {
        Self {
            secrets: Api::namespaced(client.clone(), namespace),
            config_maps: Api::namespaced(client.clone(), namespace),
            names: Names::of(namespace),
            server_certificate,
            readiness,
            is_active,
        }
    }

    /// Adds the names that the controller service has in this cluster.
    pub(in super::super) fn in_cluster(self, cluster: &ClusterSettings) -> Self {
        Self { names: self.names.in_cluster(cluster), ..self }
    }

    /// Checks the certificate periodically.
    pub(in super::super) async fn run(&self) -> std::convert::Infallible {
        loop {
            let pause = match self.check(Timestamp::now().as_second()).await {
                Ok(()) => CHECK_INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "cannot update the certificate of the controller service, will retry");
                    RETRY_INTERVAL
                }
            };
            sleep(jittered(pause)).await;
        }
    }

    /// Takes the renewal steps that are due, then uses the stored certificate for new connections.
    pub(super) async fn check(&self, now: i64) -> Result<(), ApplyError> {
        let secret = get(&self.secrets, TLS_SECRET).await?;
        let current = secret.as_ref().and_then(|secret| TlsCredentials::read(secret).ok());
        let current = current.filter(|current| current.certified_key().is_ok());
        let credentials = match current {
            Some(current) if !self.is_active.load(Ordering::Relaxed) => current,
            current => {
                if let Some(current) = &current {
                    self.publish(&current.ca).await?;
                }
                let published = current.as_ref().map(|current| current.ca.clone());
                let renewed = self.renew(secret.as_ref(), current, now).await?;
                if published.as_ref() != Some(&renewed.ca) {
                    self.publish(&renewed.ca).await?;
                }
                renewed
            }
        };
        let key = credentials.certified_key().map_err(|_| corrupt(TLS_SECRET))?;
        if self.server_certificate.set(key) {
            tracing::info!("the controller service uses a new certificate");
        }
        self.readiness.has_certificate();
        Ok(())
    }

    /// Writes the next version of the certificate if one is due. Returns the certificate to use.
    async fn renew(
        &self,
        secret: Option<&Secret>,
        current: Option<TlsCredentials>,
        now: i64,
    ) -> Result<TlsCredentials, ApplyError> {
        let source = Source::Issued(self.ca(now).await?);
        let next = source.next_version(current.as_ref(), changed_at(secret), &self.names, now)?;
        let Some(next) = next else { return current.ok_or_else(|| corrupt(TLS_SECRET)) };
        let secret = certificate_secret(metadata(TLS_SECRET, secret), &next, now);
        let stored = create_or_replace(&self.secrets, FIELD_MANAGER, &secret).await?;
        tracing::info!("renewed the certificate of the controller service");
        TlsCredentials::read(&stored).map_err(|_| corrupt(TLS_SECRET))
    }

    /// Reads the CA. Creates one if it is missing or invalid, and takes the steps of its replacement that are due.
    async fn ca(&self, now: i64) -> Result<CertificateAuthority, ApplyError> {
        let existing = get(&self.secrets, CA_SECRET).await?;
        let current = existing.as_ref().and_then(CertificateAuthority::read);
        let ca = CertificateAuthority::at(current.as_ref(), "controller", now)?;
        if current.as_ref() == Some(&ca) {
            return Ok(ca);
        }
        let secret = ca_secret(metadata(CA_SECRET, existing.as_ref()), &ca);
        let stored = create_or_replace(&self.secrets, FIELD_MANAGER, &secret).await?;
        tracing::info!("changed the CAs of the controller service");
        CertificateAuthority::read(&stored).ok_or_else(|| corrupt(CA_SECRET))
    }

    /// Publishes the CA certificate to all pods.
    async fn publish(&self, ca: &str) -> Result<(), ApplyError> {
        let existing = get(&self.config_maps, CONTROLLER_CA_CONFIG_MAP).await?;
        let data = BTreeMap::from([(CONTROLLER_CA_KEY.to_owned(), ca.to_owned())]);
        if existing.as_ref().is_some_and(|existing| existing.data.as_ref() == Some(&data)) {
            return Ok(());
        }
        let metadata = metadata(CONTROLLER_CA_CONFIG_MAP, existing.as_ref());
        let config_map = ConfigMap { metadata, data: Some(data), ..ConfigMap::default() };
        // After a conflict, the next check reads what the other operator has published.
        create_or_replace(&self.config_maps, FIELD_MANAGER, &config_map).await.map(drop)
    }
}

async fn get<K: ManagedObject>(api: &Api<K>, name: &str) -> Result<Option<K>, ApplyError> {
    api.find(name).await.map_err(|source| ApplyError::ReadFailed {
        kind: K::kind(&()).into_owned(),
        name: name.to_owned(),
        source,
    })
}

fn corrupt(name: &str) -> ApplyError {
    ApplyError::Corrupt { kind: "Secret".to_owned(), name: name.to_owned() }
}

/// Builds the metadata of an object. With `existing`, the object replaces exactly that version.
fn metadata<K: Resource>(name: &str, existing: Option<&K>) -> ObjectMeta {
    ObjectMeta {
        name: Some(name.to_owned()),
        labels: Some(labels::of_operator()),
        uid: existing.and_then(ResourceExt::uid),
        resource_version: existing.and_then(ResourceExt::resource_version),
        ..ObjectMeta::default()
    }
}
