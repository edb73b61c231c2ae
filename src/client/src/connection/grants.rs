//! The grant with which a client authenticates to the replicas of a group.
//!
//! A task gets the grant from the resolver and renews it after about half of its lifetime, so the client keeps its access
//! while the controller is not available. Streams send the current grant when they open, and each new one as it arrives.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_types::{Application, ErrorCode, Monotonic};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::clock;
use crate::connection::backoff::Backoff;
use crate::connection::resolver::Resolver;
use crate::connection::runtime::Runtime;
use crate::error::{Error, Result};

/// First and maximum delay before another attempt to get a grant.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// When to ask again if the replicas need no grant. That can change.
const UNNECESSARY: Duration = Duration::from_secs(600);

/// Minimum time between two grants because of denied requests.
const DENIAL_INTERVAL: Duration = Duration::from_secs(10);

/// What the client needs from the resolver.
#[derive(Clone, Debug, Default)]
struct Wanted {
    applications: BTreeSet<Application>,
    /// Incremented when a replica has rejected the grant.
    rejections: u64,
    last_denial: Option<Monotonic>,
}

/// The last result of the resolver.
#[derive(Clone, Debug, Default)]
struct Current {
    /// The applications that the grant was requested for.
    applications: BTreeSet<Application>,
    signed: Option<Bytes>,
    /// The applications of the last request if it failed, and the reason.
    failure: Option<(BTreeSet<Application>, Error)>,
}

/// Keeps the grant for a group up to date. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Grants {
    wanted: Arc<watch::Sender<Wanted>>,
    current: watch::Receiver<Current>,
}

impl Grants {
    /// Starts the task on `runtime`. It ends when all clones are dropped.
    pub(crate) fn start(
        runtime: &Runtime,
        resolver: Arc<dyn Resolver>,
        namespace: String,
        name: String,
    ) -> Self {
        let (wanted, requests) = watch::channel(Wanted::default());
        let (results, current) = watch::channel(Current::default());
        runtime.spawn(Renewal { resolver, namespace, name, requests, results }.run());
        Self { wanted: Arc::new(wanted), current }
    }

    /// Requests the permissions for an application, so that they are ready when they are needed.
    pub(crate) fn request(&self, application: &Application) {
        self.wanted.send_if_modified(|wanted| wanted.applications.insert(application.clone()));
    }

    /// Waits until there is a grant for the permissions in an application, or none is needed.
    ///
    /// # Errors
    /// The error of the resolver, if it is final or the deadline passes.
    pub(crate) async fn ready(&self, application: &Application, deadline: Monotonic) -> Result<()> {
        if self.current.borrow().applications.contains(application) {
            return Ok(());
        }
        self.request(application);
        let mut current = self.current.clone();
        let is_decided = |Current { applications, failure, .. }: &Current| {
            let is_denied =
                |(of, error): &(BTreeSet<_>, Error)| of.contains(application) && !error.is_transient();
            applications.contains(application) || failure.as_ref().is_some_and(is_denied)
        };
        let left = deadline.since(clock::now());
        let decided = Box::pin(timeout(left, current.wait_for(is_decided))).await;
        let Current { applications, failure, .. } = match decided {
            Ok(Ok(current)) => current.clone(),
            // The runtime of the client has shut down.
            Ok(Err(_)) => return Err(Error::closed()),
            Err(_) => self.current.borrow().clone(),
        };
        if applications.contains(application) {
            return Ok(());
        }
        let late = || Error::new(ErrorCode::Timeout, "no response from the controller");
        let why = failure.map_or_else(late, |(_, error)| error);
        Err(why.context("cannot get permission to access the group"))
    }

    /// The current grant, if there is one.
    pub(crate) fn signed(&self) -> Option<Bytes> {
        self.current.borrow().signed.clone()
    }

    /// Waits for the next grant. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Bytes> {
        loop {
            if self.current.changed().await.is_err() {
                return std::future::pending().await;
            }
            let signed = self.current.borrow_and_update().signed.clone();
            if signed.is_some() {
                return signed;
            }
        }
    }

    /// A replica has rejected the grant: gets a new one.
    pub(crate) fn rejected(&self) {
        self.wanted.send_modify(|wanted| wanted.rejections += 1);
    }

    /// A replica has denied a request. Gets a new grant, in case an administrator adds the permission, but not for each
    /// of many denials.
    pub(crate) fn denied(&self) {
        let now = clock::now();
        self.wanted.send_if_modified(|wanted| {
            let is_due = wanted.last_denial.is_none_or(|last| now.since(last) >= DENIAL_INTERVAL);
            if is_due {
                (wanted.last_denial, wanted.rejections) = (Some(now), wanted.rejections + 1);
            }
            is_due
        });
    }
}

/// The task that gets grants.
struct Renewal {
    resolver: Arc<dyn Resolver>,
    namespace: String,
    name: String,
    requests: watch::Receiver<Wanted>,
    results: watch::Sender<Current>,
}

impl Renewal {
    async fn run(mut self) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1, clock::random());
        loop {
            let applications = self.requests.borrow_and_update().applications.clone();
            let wait = if applications.is_empty() {
                Duration::MAX
            } else {
                match self.resolver.grant(&self.namespace, &self.name, &applications).await {
                    Ok(grant) => {
                        backoff.reset();
                        let wait = grant.as_ref().map_or(UNNECESSARY, |grant| renewal_delay(grant.lifetime));
                        let signed = grant.map(|grant| grant.signed);
                        self.results.send_replace(Current { applications, signed, failure: None });
                        wait
                    }
                    Err(error) => {
                        tracing::debug!(%error, "cannot get a grant, will retry");
                        self.results.send_modify(|current| current.failure = Some((applications, error)));
                        backoff.next()
                    }
                }
            };
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                changed = self.requests.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    // A replica that rejects every grant must not cause a loop.
                    tokio::time::sleep(RETRY.0.min(wait)).await;
                }
            }
        }
    }
}

/// About half of the lifetime. Different for each client, so that they do not all ask at once.
fn renewal_delay(lifetime: Duration) -> Duration {
    let jitter = u32::try_from(clock::random() % 20).unwrap_or_default();
    lifetime / 100 * (40 + jitter)
}
