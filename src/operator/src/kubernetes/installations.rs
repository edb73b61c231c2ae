//! Other installations of Synod in the cluster.
//!
//! Two installations can share a cluster if they manage different namespaces. If both managed the same group, they would
//! undo each other's changes. So an operator becomes active only if no other installation manages its namespaces.
//!
//! Each installation has its own [`Lease`], which is annotated with the namespaces that it manages. An operator first
//! acquires its own lease and then reads the others. Therefore, of two that start at the same time, at least one sees the
//! other and releases its lease again.

use std::collections::HashMap;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::backoff::jittered;
use super::health::Readiness;
use super::lease::{Candidate, HeldLease, NAME, REQUEST_TIMEOUT, WATCHED_NAMESPACE};
use super::namespaces::parse;

/// Interval at which an operator checks whether a conflict is resolved.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// An installation is gone if its lease has not changed for this time. In a shorter time, another operator of that
/// installation can take over.
const GONE_AFTER: Duration = Duration::from_secs(30);

/// The other installations, as this operator knows them.
pub(super) struct Installations {
    leases: Api<Lease>,
    /// Namespace of this installation.
    namespace: String,
    /// The namespaces that it manages, separated by commas. `None` for all.
    watched: Option<String>,
    readiness: Readiness,
    /// The last observed version of each lease, and when it was first observed. No time if the lease was already
    /// released when this operator started.
    observed: HashMap<String, (Option<String>, Option<Instant>)>,
}

impl Installations {
    pub(super) fn new(
        client: &Client,
        namespace: &str,
        watched: Option<&str>,
        readiness: &Readiness,
    ) -> Self {
        Self {
            leases: Api::all(client.clone()),
            namespace: namespace.to_owned(),
            watched: watched.map(str::to_owned),
            readiness: readiness.clone(),
            observed: HashMap::new(),
        }
    }

    /// Waits until this operator holds the lease of its installation, and no other installation manages the same groups.
    pub(super) async fn acquire(&mut self, candidate: &Candidate) -> HeldLease {
        loop {
            if self.is_alone().await {
                let lease = candidate.acquire().await;
                if self.is_alone().await {
                    return lease;
                }
                lease.release().await;
            }
            sleep(jittered(RETRY_INTERVAL)).await;
        }
    }

    /// Whether no other installation manages the same groups. Otherwise, this operator is not ready, and the log has the
    /// cause and the fix.
    async fn is_alone(&mut self) -> bool {
        let leases = timeout(REQUEST_TIMEOUT, self.list()).await;
        let other = match leases {
            Ok(Ok(leases)) => self.conflicting(&leases, Instant::now()),
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot list the leases of other installations, will retry");
                return false;
            }
            Err(_) => {
                let error = "the API server did not respond in time";
                tracing::warn!(error, "cannot list the leases of other installations, will retry");
                return false;
            }
        };
        if let Some(other) = &other {
            tracing::error!(
                other_installation = other,
                "another installation of Synod manages the same groups: uninstall one, or set watchedNamespace of both to \
                 different namespaces"
            );
        }
        self.readiness.set_alone(other.is_none());
        other.is_none()
    }

    async fn list(&self) -> Result<Vec<Lease>, kube::Error> {
        let parameters = ListParams::default().fields(&format!("metadata.name={NAME}"));
        Ok(self.leases.list(&parameters).await?.items)
    }

    /// The namespace of another active installation that manages the same groups.
    fn conflicting(&mut self, leases: &[Lease], now: Instant) -> Option<String> {
        let mut conflicting = None;
        for lease in leases {
            let namespace = lease.namespace().unwrap_or_default();
            let watched = lease.annotations().get(WATCHED_NAMESPACE).filter(|watched| !watched.is_empty());
            if namespace == self.namespace || !overlap(watched, self.watched.as_ref()) {
                continue;
            }
            let version = lease.resource_version();
            let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref());
            let is_held = holder.is_some_and(|holder| !holder.is_empty());
            let first = (version.clone(), is_held.then_some(now));
            let (last, since) = self.observed.entry(namespace.clone()).or_insert(first);
            if *last != version {
                (*last, *since) = (version, Some(now));
            }
            if since.is_some_and(|since| now - since <= GONE_AFTER) {
                conflicting = Some(namespace);
            }
        }
        conflicting
    }
}

/// Whether two installations manage the same groups. `None` stands for all namespaces.
fn overlap(one: Option<&String>, other: Option<&String>) -> bool {
    one.zip(other).is_none_or(|(one, other)| !parse(Some(one)).is_disjoint(&parse(Some(other))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lease(namespace: &str, holder: &str, watched: &str, version: &str) -> Lease {
        let metadata = json!({"name": NAME, "namespace": namespace, "resourceVersion": version,
            "annotations": {WATCHED_NAMESPACE: watched}});
        let spec = json!({"holderIdentity": holder, "leaseDurationSeconds": 15});
        serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn installations_conflict_while_both_are_active_in_a_namespace() {
        let client = Client::new(tower::service_fn(async |_| unavailable()), "default");
        let conflict = |watched: Option<&str>, other: &Lease| {
            let mut installations = Installations::new(&client, "synod-a", watched, &Readiness::default());
            installations.conflicting(std::slice::from_ref(other), Instant::now())
        };
        let found = Some("synod-b".to_owned());
        for (watched, other, expected) in [
            (None, lease("synod-b", "operator-1", "", "1"), &found),
            (None, lease("synod-b", "operator-1", "shop", "1"), &found),
            (Some("shop"), lease("synod-b", "operator-1", "", "1"), &found),
            (Some("shop"), lease("synod-b", "operator-1", "shop", "1"), &found),
            (Some("shop"), lease("synod-b", "operator-1", "bank", "1"), &None),
            (Some("bank,shop"), lease("synod-b", "operator-1", "shop,zoo", "1"), &found),
            (Some("bank,shop"), lease("synod-b", "operator-1", "workshop,zoo", "1"), &None),
            (None, lease("synod-b", "", "", "1"), &None),
            (None, lease("synod-a", "operator-1", "", "1"), &None),
        ] {
            assert_eq!(conflict(watched, &other), *expected, "{watched:?}, {other:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn installation_conflicts_until_no_operator_of_it_can_take_over() {
        let client = Client::new(tower::service_fn(async |_| unavailable()), "default");
        let mut installations = Installations::new(&client, "synod-a", None, &Readiness::default());
        let start = Instant::now();
        let mut is_blocked = |holder: &str, version: &str, seconds| {
            let lease = lease("synod-b", holder, "", version);
            installations.conflicting(&[lease], start + Duration::from_secs(seconds)).is_some()
        };
        assert!(is_blocked("operator-1", "1", 0));
        assert!(is_blocked("operator-1", "1", 30));
        assert!(is_blocked("operator-1", "2", 31), "it was renewed");
        assert!(is_blocked("", "3", 32), "it was released, and the next operator might acquire it");
        assert!(is_blocked("", "3", 62));
        assert!(!is_blocked("", "3", 63));
    }

    fn unavailable() -> Result<axum::http::Response<kube::client::Body>, std::convert::Infallible> {
        Ok(axum::http::Response::builder().status(503).body(kube::client::Body::empty()).unwrap())
    }
}
