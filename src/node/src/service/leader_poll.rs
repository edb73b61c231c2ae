//! Finds the successor of a silent leader, for a partition of which this node has no replica that would learn of it.
//!
//! All requests that wait for a leader share one poll. It ends their wait only if another replica confirms that it leads, so a
//! slow leader gets no retries, except once if the requests have reached it through a Service.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use synod_proto::session::v1::{KeepAlive, reply, request};
use synod_proto::types::v1::{Error as WireError, LeaderHint};
use synod_types::ErrorCode;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::service::access::Forwarded;
use crate::service::forward::Destination;
use crate::service::group_client::{GroupClient, Retry, address_in};

/// How long a request waits before it starts a poll: half of the default election timeout.
const FIRST_QUESTION: Duration = Duration::from_millis(500);

/// The delay between an answer and the next question to the same address.
const INTERVAL: Duration = Duration::from_millis(50);

/// The time for a response. If the address is a Service, the question can have reached the silent node. The time doubles
/// with each new connection, because connecting can also take longer.
const RESPONSE_LIMIT: Duration = Duration::from_millis(300);

/// How long a poll lasts. The requests that still wait then start another one.
const POLL_TIME: Duration = Duration::from_secs(2);

/// Waits until the node at an address does not lead a partition that this node does not host, and returns the leader.
pub(super) async fn until_polled(
    client: &GroupClient,
    address: String,
    partition: u32,
    retry: Retry,
) -> LeaderHint {
    let silent = || client.destination(address.clone(), partition);
    let replicas = || RemotePartition { client: client.clone(), partition };
    let client_address = client.host().forwarder.polls.successor(silent, replicas).await;
    if retry == Retry::IfNotExecuted {
        // Only the silent node can still report the outcome. Later requests go to the leader.
        std::future::pending::<()>().await;
    }
    LeaderHint { client_address, ..LeaderHint::default() }
}

/// The other nodes of a partition.
trait Replicas: Send + Sync + 'static {
    /// The addresses at which they can be.
    fn addresses(&self) -> Vec<String>;

    /// The answer to a keep-alive without a session, or `None` if there is no replica at the address.
    fn ask(&self, address: &str) -> impl Future<Output = Option<WireError>> + Send;

    /// Lets the next question to an address use a new connection.
    fn disconnect(&self, address: &str);

    /// Sends later requests to the leader. Those for the silent address, which can be a Service, get a new connection.
    fn note_leader(&self, leader: &str, silent: &str);
}

/// A partition that this node does not host, as a caller can reach it.
struct RemotePartition {
    client: GroupClient,
    partition: u32,
}

impl RemotePartition {
    fn at(&self, address: &str) -> Destination {
        self.client.destination(address.to_owned(), self.partition)
    }
}

impl Replicas for RemotePartition {
    fn addresses(&self) -> Vec<String> {
        let addresses = self.client.host().partition_addresses();
        addresses.iter().map(|it| address_in(it, self.partition)).collect()
    }

    async fn ask(&self, address: &str) -> Option<WireError> {
        let body = request::Body::KeepAlive(KeepAlive { session_id: 0 });
        let reply = self.client.host().poll_forwarder.forward(self.at(address), body, None, None).await;
        match reply.ok()?.body? {
            reply::Body::Error(error) => Some(error),
            _ => None,
        }
    }

    fn disconnect(&self, address: &str) {
        self.client.host().poll_forwarder.disconnect(&self.at(address));
    }

    fn note_leader(&self, leader: &str, silent: &str) {
        let forwarder = &self.client.host().forwarder;
        forwarder.note_leader(self.at(leader));
        forwarder.disconnect(&self.at(silent));
    }
}

/// The polls in progress, by the silent replica.
#[derive(Default)]
pub(super) struct LeaderPolls(Mutex<BTreeMap<Destination, watch::Receiver<Option<String>>>>);

impl LeaderPolls {
    /// Waits until another replica than `silent` leads, and returns its address.
    async fn successor<R: Replicas>(
        &self,
        silent: impl Fn() -> Destination,
        replicas: impl Fn() -> R,
    ) -> String {
        sleep(FIRST_QUESTION).await;
        loop {
            let mut poll = self.join(silent(), &replicas);
            if let Some(leader) = poll.wait_for(Option::is_some).await.ok().and_then(|it| it.clone()) {
                return leader;
            }
        }
    }

    fn join<R: Replicas>(
        &self,
        silent: Destination,
        replicas: impl Fn() -> R,
    ) -> watch::Receiver<Option<String>> {
        let mut polls = self.0.lock();
        polls.retain(|_, poll| poll.has_changed().is_ok());
        let poll = polls.entry(Destination { sender: Forwarded::default(), ..silent });
        let start = |silent: &Destination| {
            let (found, poll) = watch::channel(None);
            let silent = silent.address.clone();
            let replicas = replicas();
            tokio::spawn(async move {
                if let Ok(leader) = timeout(POLL_TIME, find(&replicas, &silent)).await {
                    tracing::info!(silent, leader, "forwarding to a new leader");
                    replicas.note_leader(&leader, &silent);
                    found.send_replace(Some(leader));
                }
            });
            poll
        };
        poll.or_insert_with_key(start).clone()
    }
}

/// Asks all addresses at once, so that a silent one delays no other.
async fn find(replicas: &impl Replicas, silent: &str) -> String {
    let addresses = replicas.addresses();
    let search =
        Search { replicas, silent, is_only: addresses.len() == 1, has_response: AtomicBool::new(false) };
    let mut polls = FuturesUnordered::new();
    for address in &addresses {
        polls.push(search.poll(address));
    }
    while let Some(found) = polls.next().await {
        if let Some(leader) = found {
            return leader;
        }
    }
    std::future::pending().await
}

/// What the questions to all addresses share.
struct Search<'a, R> {
    replicas: &'a R,
    silent: &'a str,
    /// Whether there is only one address. It then leads to nodes with and without a replica.
    is_only: bool,
    has_response: AtomicBool,
}

impl<R: Replicas> Search<'_, R> {
    /// Returns `None` if the address cannot help.
    async fn poll(&self, address: &str) -> Option<String> {
        // The silent address can be a Service, and so the only way to the other replicas.
        if address == self.silent && !self.is_only {
            sleep(RESPONSE_LIMIT).await;
            if self.has_response.load(Ordering::Relaxed) {
                return None;
            }
        }
        let mut limit = RESPONSE_LIMIT;
        let mut has_moved_on = false;
        loop {
            match timeout(limit, self.replicas.ask(address)).await {
                Ok(Some(response)) => {
                    self.has_response.store(true, Ordering::Relaxed);
                    match response.leader.map(|it| it.client_address) {
                        Some(named) if self.is_successor(&named).await => return Some(named),
                        // The replica can be cut off. Only once, because none knows a leader during an election.
                        None if response.code == ErrorCode::NotLeader.number() && !has_moved_on => {
                            self.replicas.disconnect(address);
                            has_moved_on = true;
                        }
                        _ => {}
                    }
                }
                Ok(None) if !self.is_only => return None,
                Ok(None) => self.replicas.disconnect(address),
                Err(_) => {
                    self.replicas.disconnect(address);
                    limit *= 2;
                }
            }
            sleep(INTERVAL).await;
        }
    }

    /// A replica that is cut off can name an earlier leader. Only a leader knows that there is no session 0.
    async fn is_successor(&self, address: &str) -> bool {
        address != self.silent
            && timeout(RESPONSE_LIMIT, self.replicas.ask(address))
                .await
                .is_ok_and(|it| it.is_some_and(|it| it.code == ErrorCode::SessionNotFound.number()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::future::join_all;
    use synod_types::Error;
    use tokio::time::{Instant, sleep_until};

    use super::*;

    /// The leader that a node knows at a time in milliseconds, or `None` if the node is silent. Empty if it knows none.
    type View = fn(&str, u128) -> Option<&'static str>;

    /// Nodes `a`, `b` and `c`, and a Service that gives each connection to the next of them.
    #[derive(Clone)]
    struct Script {
        addresses: &'static [&'static str],
        view: View,
        /// The time that a new connection takes.
        connecting: Duration,
        connected: Arc<Mutex<BTreeMap<String, Instant>>>,
        start: Instant,
        events: Arc<Mutex<Vec<String>>>,
    }

    impl Script {
        fn new(addresses: &'static [&'static str], view: View) -> Self {
            Self {
                addresses,
                view,
                connecting: Duration::ZERO,
                connected: Arc::default(),
                start: Instant::now(),
                events: Arc::default(),
            }
        }

        fn count(&self, event: &str) -> usize {
            self.events.lock().iter().filter(|it| it.starts_with(event)).count()
        }
    }

    impl Replicas for Script {
        fn addresses(&self) -> Vec<String> {
            self.addresses.iter().map(ToString::to_string).collect()
        }

        async fn ask(&self, address: &str) -> Option<WireError> {
            self.events.lock().push(format!("ask {address}"));
            let connected =
                *self.connected.lock().entry(address.into()).or_insert(Instant::now() + self.connecting);
            sleep_until(connected).await;
            let node = if address == "service" {
                ["a", "b", "c"][self.count("disconnect service") % 3]
            } else {
                address
            };
            let Some(leader) = (self.view)(node, self.start.elapsed().as_millis()) else {
                return std::future::pending().await;
            };
            let code = if leader == node { ErrorCode::SessionNotFound } else { ErrorCode::NotLeader };
            let hint = LeaderHint { client_address: leader.into(), ..LeaderHint::default() };
            let leader = (!leader.is_empty()).then_some(hint);
            Some(WireError { leader, ..Error::new(code, "").into() })
        }

        fn disconnect(&self, address: &str) {
            self.events.lock().push(format!("disconnect {address}"));
            self.connected.lock().remove(address);
        }

        fn note_leader(&self, leader: &str, _: &str) {
            self.events.lock().push(format!("note {leader}"));
        }
    }

    /// 100 requests wait for `a` for up to 5 seconds. Returns the leader that all of them get.
    async fn run(addresses: &'static [&'static str], view: View) -> (Option<String>, Script) {
        run_through("a", Script::new(addresses, view)).await
    }

    /// As [`run`], for requests that have reached `a` through this address.
    async fn run_through(silent: &str, script: Script) -> (Option<String>, Script) {
        let polls = LeaderPolls::default();
        let silent = || Destination {
            address: silent.into(),
            group: "group".into(),
            partition: 0,
            sender: Forwarded::default(),
        };
        let requests = join_all((0..100).map(|_| polls.successor(silent, || script.clone())));
        let mut leaders = timeout(Duration::from_secs(5), requests).await.unwrap_or_default();
        leaders.dedup();
        assert!(leaders.len() <= 1, "{leaders:?}");
        (leaders.pop(), script)
    }

    fn election(node: &str, ms: u128) -> Option<&'static str> {
        (node != "a").then_some(if ms < 1_200 { "a" } else { "c" })
    }

    #[tokio::test(start_paused = true)]
    async fn requests_follow_the_election_despite_a_silent_follower_or_a_service() {
        let without_b: View = |node, ms| election(node, ms).filter(|_| node != "b");
        for (addresses, view) in [
            (&["a", "b", "c"][..], election as View),
            (&["a", "b", "c"], without_b),
            (&["service"], election),
        ] {
            let (leader, script) = run(addresses, view).await;
            assert_eq!(leader.as_deref(), Some("c"));
            assert!(script.start.elapsed() <= Duration::from_millis(1_260), "{:?}", script.start.elapsed());
            assert_eq!(script.count("note c"), 1);
        }
    }

    /// A group without node sets has these two addresses.
    #[tokio::test(start_paused = true)]
    async fn requests_follow_the_election_if_the_service_and_the_first_pod_lead_to_the_silent_node() {
        for silent in ["a", "service"] {
            let (leader, script) = run_through(silent, Script::new(&["service", "a"], election)).await;
            assert_eq!(leader.as_deref(), Some("c"), "{silent}");
            assert!(script.start.elapsed() <= Duration::from_millis(1_600), "{:?}", script.start.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn requests_follow_the_election_if_the_service_leads_to_a_replica_that_is_cut_off() {
        let (leader, _) =
            run(&["service"], |node, ms| if node == "b" { Some("") } else { election(node, ms) }).await;
        assert_eq!(leader.as_deref(), Some("c"));
    }

    #[tokio::test(start_paused = true)]
    async fn requests_follow_the_election_if_new_connections_are_slow() {
        for ms in [400, 700, 1_200] {
            let connecting = Duration::from_millis(ms);
            let (leader, _) =
                run_through("a", Script { connecting, ..Script::new(&["a", "b", "c"], election) }).await;
            assert_eq!(leader.as_deref(), Some("c"), "{ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_leader_keeps_its_requests_and_they_share_the_questions() {
        let (leader, script) = run(&["a", "b", "c"], |node, _| (node != "a").then_some("a")).await;
        assert_eq!((leader, script.count("ask a"), script.count("disconnect")), (None, 0, 0));
        assert!(script.count("ask b") <= 100, "{}", script.count("ask b"));
    }

    #[tokio::test(start_paused = true)]
    async fn outdated_hint_of_a_follower_moves_no_request() {
        let (leader, script) =
            run(&["a", "b", "c"], |node, _| Some(if node == "b" { "c" } else { "a" })).await;
        assert_eq!((leader, script.count("note")), (None, 0));
    }
}
