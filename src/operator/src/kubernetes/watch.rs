//! The only place that starts watches, and the record of which ones are up to date.
//!
//! Three properties of kube-rs shape this:
//! - It reconnects a silent watch only 5 seconds after the timeout that it has requested, which is 290 seconds by default.
//! - Its default backoff resets at every event, also at the `Init` before a list that fails.
//! - It reports errors, but not that a watch has resumed. So this looks at the responses of the API server.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use kube::client::Body;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::backoff::Backoff;

/// The API server ends each watch after this time, and the next one continues it.
const TIMEOUT_SECONDS: u32 = 20;

/// A watch that was not continued for this time is on a dead connection.
const CONFIRMED_FOR: Duration = Duration::from_secs(TIMEOUT_SECONDS as u64 + 5);

/// Maximum delay between attempts.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A watch that fails for less than this time is not worth a report.
pub(super) const BRIEF: Duration = Duration::from_secs(10);

pub(super) type Events<K> = BoxStream<'static, watcher::Result<Event<K>>>;

/// What one watch is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    /// `None` for all namespaces.
    pub(super) namespace: Option<String>,
    /// The plural name of the kind.
    pub(super) resource: String,
}

/// Which objects of a kind the operator needs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Selection {
    /// Only the objects with this label.
    pub(super) label: Option<&'static str>,
    /// Whether the operator can do without the permission, and without the definition of the kind. The cache then has no objects.
    pub(super) is_optional: bool,
}

/// The state of all watches.
#[derive(Clone, Debug, Default)]
pub(crate) struct Freshness(Arc<Mutex<BTreeMap<Subject, Health>>>);

#[derive(Debug)]
struct Health {
    is_listed: bool,
    /// Until when the objects count as current.
    fresh_until: Instant,
    /// The last error since they were current.
    error: Option<String>,
    is_forbidden: bool,
}

/// Why the cache might lack changes.
#[derive(Debug)]
pub(crate) struct Stale {
    /// For users, with the fix.
    pub(crate) message: String,
    /// Whether this is more than a reconnection.
    pub(crate) is_lasting: bool,
}

impl Freshness {
    fn find<T>(&self, namespace: &str, check: impl Fn(&Subject, &Health) -> Option<T>) -> Option<T> {
        let all = self.0.lock();
        let mut concerned =
            all.iter().filter(|(it, _)| it.namespace.as_ref().is_none_or(|own| own == namespace));
        concerned.find_map(|(subject, health)| check(subject, health))
    }

    /// Whether the cache has had all objects of a namespace at some time. Until then, a missing object says nothing.
    pub(crate) fn is_listed(&self, namespace: &str) -> bool {
        self.find(namespace, |_, health| (!health.is_listed).then_some(())).is_none()
    }

    /// Whether the operator has lost its permissions for a namespace. That also happens when the namespace is deleted.
    pub(crate) fn is_forbidden(&self, namespace: &str) -> bool {
        self.find(namespace, |subject, health| {
            (subject.namespace.is_some() && health.is_forbidden).then_some(())
        })
        .is_some()
    }

    /// Why the cached objects of a namespace might be outdated.
    pub(crate) fn stale(&self, namespace: &str) -> Option<Stale> {
        self.find(namespace, |Subject { resource, .. }, health| {
            let cause = health.error.as_deref().unwrap_or("the API server does not respond");
            let age = Instant::now().checked_duration_since(health.fresh_until)?;
            let message = format!(
                "the operator cannot watch {resource}, so it removes no pod, member or volume: check its permissions and its \
                 connection to the API server ({cause})"
            );
            Some(Stale { message, is_lasting: age >= BRIEF })
        })
    }

    /// Each watch, and whether it is stale.
    pub(super) fn all(&self) -> Vec<(Subject, bool)> {
        self.0
            .lock()
            .iter()
            .map(|(subject, health)| (subject.clone(), health.fresh_until <= Instant::now()))
            .collect()
    }

    fn update(&self, subject: &Subject, change: impl FnOnce(&mut Health)) {
        let new =
            || Health { is_listed: false, fresh_until: Instant::now(), error: None, is_forbidden: false };
        change(self.0.lock().entry(subject.clone()).or_insert_with(new));
    }
}

impl Health {
    /// Records that the objects are current. Returns whether they were missed for a while.
    fn confirm(&mut self, time: Duration) -> bool {
        let was_stale = self.is_listed && self.fresh_until.elapsed() >= BRIEF;
        *self =
            Self { is_listed: true, fresh_until: Instant::now() + time, error: None, is_forbidden: false };
        was_stale
    }

    fn fail(&mut self, error: &watcher::Error) {
        self.fresh_until = self.fresh_until.min(Instant::now());
        self.error = Some(error.to_string());
        self.is_forbidden = is_forbidden(error);
    }
}

pub(super) fn is_forbidden(error: &watcher::Error) -> bool {
    code(error) == Some(403)
}

/// The status with which the API server has rejected a list or a watch.
fn code(error: &watcher::Error) -> Option<u16> {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status)) => Some(status.code),
        _ => None,
    }
}

/// Lists and then watches the objects of the API that `api` returns for a client. The stream never ends.
pub(super) fn watch<K>(
    client: &Client,
    api: impl FnOnce(Client) -> Api<K>,
    subject: Subject,
    selection: Selection,
    freshness: &Freshness,
) -> Events<K>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    freshness.update(&subject, |_| {});
    let mut config = watcher::Config::default().timeout(TIMEOUT_SECONDS);
    config.label_selector = selection.label.map(str::to_owned);
    let events =
        kube::runtime::watcher(api(confirming(client.clone(), subject.clone(), freshness.clone())), config);
    let freshness = freshness.clone();
    let mut has_objects = true;
    let events = with_backoff(events.boxed()).flat_map(move |event| {
        let is_waived = selection.is_optional
            && event.as_ref().is_err_and(|error| matches!(code(error), Some(403 | 404)));
        freshness.update(&subject, |health| match &event {
            _ if is_waived => drop(health.confirm(PAUSE_MAX + CONFIRMED_FOR)),
            Ok(Event::InitDone) => drop(health.confirm(CONFIRMED_FOR)),
            Ok(_) => {}
            Err(error) => health.fail(error),
        });
        // Each complete list queues all groups, so a list that stays forbidden completes only once.
        let is_empty = is_waived && has_objects && matches!(event, Err(watcher::Error::InitialListFailed(_)));
        has_objects = !is_empty && (has_objects || matches!(event, Ok(Event::InitDone)));
        stream::iter([event].into_iter().chain(is_empty.then_some(Ok(Event::InitDone))))
    });
    events.boxed()
}

/// A client that confirms a watch whenever the API server continues it.
fn confirming(client: Client, subject: Subject, freshness: Freshness) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: axum::http::Request<Body>| {
        let (client, subject, freshness) = (client.clone(), subject.clone(), freshness.clone());
        let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=true"));
        async move {
            let response = client.send(request).await?;
            if is_watch && response.status().is_success() {
                freshness.update(&subject, |health| {
                    if health.confirm(CONFIRMED_FOR) {
                        tracing::info!(subject.namespace, subject.resource, "watch resumed, cache was stale");
                    }
                });
            }
            Ok::<_, kube::Error>(response)
        }
    });
    Client::new(service, namespace)
}

/// Waits after each error. The delay grows until a list is complete, or the errors have ended for a while.
fn with_backoff<K: Send + 'static>(events: Events<K>) -> Events<K> {
    let start = (events, Backoff::up_to(PAUSE_MAX), None);
    let delayed = stream::unfold(start, |(mut events, backoff, pause)| async move {
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        let began = Instant::now();
        let event = events.next().await?;
        if matches!(event, Ok(Event::InitDone | Event::Apply(_) | Event::Delete(_)))
            || began.elapsed() > 2 * PAUSE_MAX
        {
            backoff.forget(&());
        }
        let pause = event.is_err().then(|| backoff.failed(()));
        Some((event, (events, backoff, pause)))
    });
    delayed.boxed()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::{Request, Response};
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;

    /// Watches a server that answers with the status that `respond` returns for lists and for watches. A watch then stays
    /// silent. Returns the times of the requests.
    fn start(freshness: &Freshness, is_optional: bool, respond: fn(bool) -> u16) -> Arc<Mutex<Vec<Instant>>> {
        let times = Arc::new(Mutex::new(Vec::new()));
        let recorded = times.clone();
        let server = tower::service_fn(move |request: Request<Body>| {
            recorded.lock().push(Instant::now());
            let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=true"));
            let body = match respond(is_watch) {
                200 if is_watch => {
                    axum::body::Body::from_stream(stream::pending::<Result<Vec<u8>, Infallible>>())
                }
                200 => json!({"metadata": {"resourceVersion": "1"}, "items": []}).to_string().into(),
                code => json!({"status": "Failure", "message": "no", "code": code}).to_string().into(),
            };
            std::future::ready(Response::builder().status(respond(is_watch)).body(body))
        });
        let subject = Subject { namespace: Some("a".into()), resource: "configmaps".into() };
        let selection = Selection { label: None, is_optional };
        let events = watch(
            &Client::new(server, "a"),
            Api::<ConfigMap>::default_namespaced,
            subject,
            selection,
            freshness,
        );
        tokio::spawn(events.count());
        times
    }

    #[tokio::test(start_paused = true)]
    async fn bug_silent_watch_is_replaced_within_half_a_minute() {
        let times = start(&Freshness::default(), false, |_| 200);
        sleep(Duration::from_secs(30)).await;
        assert_eq!(times.lock().len(), 3, "a list and two watches");
    }

    #[tokio::test(start_paused = true)]
    async fn bug_lists_that_fail_back_off() {
        let times = start(&Freshness::default(), false, |_| 500);
        sleep(Duration::from_secs(300)).await;
        let times = times.lock();
        assert!((10..30).contains(&times.len()), "{} requests", times.len());
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] <= PAUSE_MAX + Duration::from_millis(10)));
    }

    #[tokio::test(start_paused = true)]
    async fn forbidden_watch_makes_only_its_namespace_stale_unless_it_is_optional() {
        for is_optional in [false, true] {
            let freshness = Freshness::default();
            start(&freshness, is_optional, |is_watch| if is_watch { 403 } else { 200 });
            sleep(Duration::from_secs(100)).await;
            assert_eq!(freshness.stale("a").map(|stale| stale.is_lasting), (!is_optional).then_some(true));
            assert_eq!(freshness.is_forbidden("a"), !is_optional);
            assert!(freshness.is_listed("a") && freshness.stale("b").is_none());
        }
    }
}
