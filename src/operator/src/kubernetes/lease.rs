//! Leader election: only the operator that holds a Lease is active.
//!
//! Operators acquire and renew the lease with compare-and-swap on its resource version. They do not rely on
//! synchronized clocks: a lease has expired when a candidate has seen no change for the duration of the lease. The
//! holder stops when it could not renew the lease for two thirds of that duration, so it has stopped before another
//! operator becomes active.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::backoff::jittered;
use super::find::Find as _;

/// Name of the Lease object.
pub(super) const NAME: &str = "synod-operator";

/// Annotation with the namespace whose groups the holder manages. Empty for all namespaces.
pub(super) const WATCHED_NAMESPACE: &str = "synod.dev/watched-namespace";

/// Time until a lease expires that is not renewed.
const DURATION_SECONDS: u8 = 15;

/// Interval between renewals.
const RENEW_INTERVAL: Duration = Duration::from_secs(3);

/// The holder stops if its last successful renewal is this old.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);

/// Interval at which candidates check the lease.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Timeout of requests to the API server.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// An operator that tries to acquire the lease.
#[derive(Clone)]
pub(super) struct Candidate {
    api: Api<Lease>,
    identity: String,
    watched_namespace: String,
}

/// The last observed version of the lease, and when it was first observed.
struct Observed {
    lease: Lease,
    since: Instant,
}

/// The lease while this operator holds it.
pub(super) struct HeldLease {
    candidate: Candidate,
    lease: Lease,
    /// Start of the last successful renewal.
    renewed: Instant,
}

impl Candidate {
    /// `watched_namespace` has the namespaces whose groups the operator manages, `None` for all.
    pub(super) fn new(
        client: Client,
        namespace: &str,
        identity: impl Into<String>,
        watched_namespace: Option<&str>,
    ) -> Self {
        let watched_namespace = watched_namespace.unwrap_or_default().to_owned();
        Self { api: Api::namespaced(client, namespace), identity: identity.into(), watched_namespace }
    }

    /// Waits until this operator holds the lease.
    pub(super) async fn acquire(&self) -> HeldLease {
        let mut observed = None;
        loop {
            let started = Instant::now();
            match timeout(REQUEST_TIMEOUT, self.try_acquire(&mut observed)).await {
                Ok(Ok(Some(lease))) => {
                    return HeldLease { candidate: self.clone(), lease, renewed: started };
                }
                Ok(Ok(None)) => {}
                Ok(Err(error)) => tracing::warn!(%error, "cannot acquire the operator lease, will retry"),
                Err(_) => tracing::warn!(
                    error = "the API server did not respond in time",
                    "cannot acquire the operator lease, will retry"
                ),
            }
            sleep(jittered(POLL_INTERVAL)).await;
        }
    }

    /// Acquires the lease if it is free. Returns `None` if another operator holds it.
    async fn try_acquire(&self, observed: &mut Option<Observed>) -> Result<Option<Lease>, kube::Error> {
        let Some(lease) = self.api.find(NAME).await? else {
            let metadata = ObjectMeta { name: Some(NAME.to_owned()), ..ObjectMeta::default() };
            let mut lease = Lease { metadata, spec: Some(self.acquired_spec(None)) };
            self.annotate(&mut lease);
            return none_on_conflict(self.api.create(&PostParams::default(), &lease).await);
        };
        let is_same =
            |last: &Observed| last.lease.metadata.resource_version == lease.metadata.resource_version;
        let since = observed.take().filter(is_same).map_or_else(Instant::now, |last| last.since);
        let is_free = is_free(&lease, since.elapsed());
        let mut next = lease.clone();
        next.spec = Some(self.acquired_spec(lease.spec.as_ref()));
        self.annotate(&mut next);
        *observed = Some(Observed { lease, since });
        if !is_free {
            return Ok(None);
        }
        none_on_conflict(self.api.replace(NAME, &PostParams::default(), &next).await)
    }

    fn annotate(&self, lease: &mut Lease) {
        lease.annotations_mut().insert(WATCHED_NAMESPACE.to_owned(), self.watched_namespace.clone());
    }

    fn acquired_spec(&self, before: Option<&LeaseSpec>) -> LeaseSpec {
        let now = Some(MicroTime(Timestamp::now()));
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: Some(DURATION_SECONDS.into()),
            acquire_time: now.clone(),
            renew_time: now,
            lease_transitions: Some(
                before.and_then(|spec| spec.lease_transitions).map_or(0, |count| count + 1),
            ),
            ..LeaseSpec::default()
        }
    }
}

/// Whether a lease can be acquired that was last changed `unchanged` ago.
fn is_free(lease: &Lease, unchanged: Duration) -> bool {
    let Some(spec) = &lease.spec else { return true };
    let is_released = spec.holder_identity.as_deref().is_none_or(str::is_empty);
    let seconds = spec.lease_duration_seconds.and_then(|seconds| u64::try_from(seconds).ok());
    is_released || unchanged > Duration::from_secs(seconds.unwrap_or(DURATION_SECONDS.into()))
}

/// Turns a conflict with another writer into `None`.
fn none_on_conflict(outcome: Result<Lease, kube::Error>) -> Result<Option<Lease>, kube::Error> {
    match outcome {
        Ok(lease) => Ok(Some(lease)),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(None),
        Err(error) => Err(error),
    }
}

/// Why this operator no longer holds the lease.
#[derive(Debug, thiserror::Error)]
pub(super) enum Lost {
    #[error("the lease could not be renewed in time: {0}")]
    Expired(String),
    #[error("another operator holds the lease, or the lease was deleted")]
    Taken,
}

impl HeldLease {
    /// Renews the lease until it is lost. Returns before another operator can acquire the lease, unless the Lease
    /// object was edited by hand.
    pub(super) async fn renew_until_lost(&mut self) -> Lost {
        let mut problem = None;
        loop {
            let pause = if problem.is_none() { RENEW_INTERVAL } else { jittered(POLL_INTERVAL) };
            let deadline = self.renewed + RENEW_DEADLINE;
            sleep_until(deadline.min(Instant::now() + pause)).await;
            let started = Instant::now();
            if started >= deadline {
                let not_running = || "the operator was paused or got no CPU time".to_owned();
                return Lost::Expired(problem.unwrap_or_else(not_running));
            }
            match timeout_at(deadline.min(started + REQUEST_TIMEOUT), self.renew()).await {
                Ok(Ok(true)) => {
                    self.renewed = started;
                    problem = None;
                }
                Ok(Ok(false)) => return Lost::Taken,
                Ok(Err(error)) => problem = Some(error.to_string()),
                Err(_) => problem = Some("the API server did not respond in time".to_owned()),
            }
        }
    }

    /// Renews the lease once. Returns false if another operator holds it.
    async fn renew(&mut self) -> Result<bool, kube::Error> {
        match self.replace().await {
            // The response to an earlier renewal was lost, or a user edited the metadata: only the holder matters.
            Err(kube::Error::Api(status)) if status.code == 409 => {
                self.lease = self.candidate.api.get(NAME).await?;
                let holder = self.lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_ref());
                if holder != Some(&self.candidate.identity) {
                    return Ok(false);
                }
                // Retry at once: the lost response has used up time.
                self.replace().await.map(|()| true)
            }
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(false),
            done => done.map(|()| true),
        }
    }

    async fn replace(&mut self) -> Result<(), kube::Error> {
        if let Some(spec) = &mut self.lease.spec {
            spec.renew_time = Some(MicroTime(Timestamp::now()));
        }
        self.lease = self.candidate.api.replace(NAME, &PostParams::default(), &self.lease).await?;
        Ok(())
    }

    /// Releases the lease, so that the next operator does not wait for it to expire. This operator must no longer be
    /// active.
    pub(super) async fn release(mut self) {
        if let Some(spec) = &mut self.lease.spec {
            spec.holder_identity = None;
        }
        let parameters = PostParams::default();
        let released = self.candidate.api.replace(NAME, &parameters, &self.lease);
        if !matches!(timeout(REQUEST_TIMEOUT, released).await, Ok(Ok(_))) {
            tracing::warn!("cannot release the operator lease: the next operator waits until it expires");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::http::{Method, Request, Response};
    use kube::client::Body;
    use serde_json::json;
    use tower::service_fn;

    use super::*;

    fn lease(holder: Option<&str>, seconds: Option<i32>) -> Lease {
        let spec = LeaseSpec {
            holder_identity: holder.map(str::to_owned),
            lease_duration_seconds: seconds,
            ..LeaseSpec::default()
        };
        Lease { spec: Some(spec), ..Lease::default() }
    }

    #[test]
    fn is_free_accepts_released_and_expired_leases() {
        let second = Duration::from_secs(1);
        assert!(is_free(&Lease::default(), Duration::ZERO));
        assert!(is_free(&lease(None, Some(15)), Duration::ZERO));
        assert!(is_free(&lease(Some(""), Some(15)), Duration::ZERO));
        assert!(!is_free(&lease(Some("a"), Some(15)), second * 15));
        assert!(is_free(&lease(Some("a"), Some(15)), second * 16));
        assert!(
            !is_free(&lease(Some("a"), Some(-1)), second * 14),
            "an invalid duration counts as the default"
        );
    }

    #[test]
    fn holder_stops_before_the_lease_expires() {
        let lease = Duration::from_secs(DURATION_SECONDS.into());
        assert!(RENEW_DEADLINE + REQUEST_TIMEOUT < lease);
        assert!(
            RENEW_INTERVAL + REQUEST_TIMEOUT < RENEW_DEADLINE,
            "one lost response does not cost the lease"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn holder_stops_at_the_renewal_deadline_if_requests_hang_or_fail() {
        let hanging = service_fn(async |_: Request<Body>| {
            std::future::pending::<Result<Response<Body>, Infallible>>().await
        });
        let failing = service_fn(async |_: Request<Body>| {
            let response = Response::builder().status(500).body(Body::empty()).unwrap();
            Ok::<_, Infallible>(response)
        });
        let (hanging, failing) = (Client::new(hanging, "default"), Client::new(failing, "default"));
        for (client, cause) in [(hanging, "did not respond"), (failing, "500")] {
            let renewed = Instant::now();
            let candidate = Candidate::new(client, "default", "first", None);
            let mut held = HeldLease { candidate, lease: lease(Some("first"), None), renewed };
            let lost = held.renew_until_lost().await;
            assert!(matches!(&lost, Lost::Expired(problem) if problem.contains(cause)), "{lost}");
            let held_on = renewed.elapsed();
            // Timers have a resolution of a millisecond.
            let most = RENEW_DEADLINE + Duration::from_millis(2);
            assert!(held_on >= RENEW_DEADLINE && held_on <= most, "{held_on:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bug_holder_that_did_not_run_until_the_deadline_says_so() {
        let hanging = service_fn(async |_: Request<Body>| {
            std::future::pending::<Result<Response<Body>, Infallible>>().await
        });
        let candidate = Candidate::new(Client::new(hanging, "default"), "default", "first", None);
        let mut held = HeldLease { candidate, lease: lease(Some("first"), None), renewed: Instant::now() };
        tokio::time::advance(RENEW_DEADLINE).await;
        let error = held.renew_until_lost().await.to_string();
        assert!(error.contains("in time: the operator was paused or got no CPU time"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn holder_keeps_the_lease_after_a_lost_response() {
        let renewals = Arc::new(AtomicUsize::new(0));
        let count = renewals.clone();
        let server = service_fn(move |request: Request<Body>| {
            let number = match *request.method() {
                Method::PUT => count.fetch_add(1, Ordering::Relaxed) + 1,
                _ => 0,
            };
            async move {
                let (code, body) = match number {
                    0 | 3 => (200, serde_json::to_vec(&lease(Some("first"), None)).unwrap()),
                    // The first request succeeded, so the resource version has changed.
                    2 => (409, json!({"kind": "Status", "code": 409}).to_string().into_bytes()),
                    _ => return std::future::pending().await,
                };
                Ok::<_, Infallible>(Response::builder().status(code).body(Body::from(body)).unwrap())
            }
        });
        let candidate = Candidate::new(Client::new(server, "default"), "default", "first", None);
        let renewed = Instant::now();
        let mut held = HeldLease { candidate, lease: lease(Some("first"), None), renewed };
        assert!(matches!(held.renew_until_lost().await, Lost::Expired(_)));
        assert!(renewals.load(Ordering::Relaxed) > 3);
        // The lease was renewed after the timeout of the lost response, not before.
        let held_on = renewed.elapsed();
        assert!(held_on > RENEW_INTERVAL + REQUEST_TIMEOUT + RENEW_DEADLINE, "{held_on:?}");
    }
}
