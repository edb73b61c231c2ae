//! Elections: one leader at a time, and a successor when it leaves.

use futures::StreamExt as _;
use synod_harness::{eventually, soon};
use synod_types::ErrorCode;

use super::cluster::{Cluster, LEASE, Shape};
use super::proxy::Proxy;
use crate::election::Term as ElectionTerm;
use crate::{Election, Loss, Ownership};

async fn single_node() -> (Cluster, Election) {
    let (cluster, group) = Cluster::with_group(Shape { nodes: 1, ..Shape::default() }).await;
    (cluster, group.election("leader"))
}

/// The leader, then the queue.
fn order(term: &ElectionTerm) -> Vec<&str> {
    term.leader.iter().chain(&term.queue).map(String::as_str).collect()
}

#[tokio::test]
async fn first_candidate_leads_and_next_takes_over_when_it_leaves() {
    let (cluster, election) = single_node().await;
    assert_eq!(election.get().await.unwrap(), ElectionTerm::default());
    let mut events = election.events().await.unwrap();
    let (first, second) = (cluster.client().await, cluster.client().await);
    let enter = async |client: &crate::Client, candidate: &str| {
        client.default_group().await.unwrap().election("leader").enter(candidate).await.unwrap()
    };
    let a = enter(&first, "a").await;
    let b = enter(&second, "b").await;
    let fence = a.fence().unwrap();
    assert!(!b.is_leader());
    assert_eq!((b.term().id, order(&b.term())), (fence, vec!["a", "b"]));

    first.close().await;
    assert_eq!((a.state(), a.fence()), (Ownership::Lost, None));
    assert!(soon("leadership", b.wait_until_leader()).await.unwrap() > fence);
    b.withdraw().await.unwrap();
    let mut seen = Vec::new();
    for _ in 0..4 {
        seen.push(soon("an event", events.next()).await.unwrap().unwrap().change);
    }
    assert_eq!(seen.iter().map(order).collect::<Vec<_>>(), [vec!["a"], vec!["a", "b"], vec!["b"], vec![]]);
    assert_eq!(seen[3], ElectionTerm::default());
}

/// A process that was killed and starts again has a new session, while the old one still holds its name (etcd#7166).
#[tokio::test]
async fn bug_restarted_candidate_waits_for_its_old_session() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let killed = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let before = killed.default_group().await.unwrap().election("leader").enter("a").await.unwrap();
    cluster.proxies().for_each(Proxy::pause);
    let election = cluster.direct_group().await.election("leader");
    let restarted = soon("the old session to end", election.enter("a")).await.unwrap();
    assert!(!before.is_leader(), "two leaders at the same time");
    assert!(soon("leadership", restarted.wait_until_leader()).await.unwrap() > before.term().id);
}

#[tokio::test]
async fn candidate_that_is_evicted_before_its_entry_returns_is_lost() {
    let (_cluster, election) = single_node().await;
    let mut enter = std::pin::pin!(election.enter("a"));
    eventually("the candidate is in the election", async || {
        assert!(futures::poll!(&mut enter).is_pending());
        election.get().await.unwrap().leader.is_some()
    })
    .await;
    election.evict("a").await.unwrap();
    let candidacy = enter.await.unwrap();
    assert_eq!(soon("the loss", candidacy.lost()).await, Loss::Forced);
}

#[tokio::test]
async fn second_candidacy_with_the_same_name_replaces_the_first() {
    let (_cluster, election) = single_node().await;
    let first = election.enter("a").await.unwrap();
    let second = election.enter("a").await.unwrap();
    assert_eq!((first.fence(), first.loss()), (None, Some(Loss::Replaced)));
    drop(first);
    // Same session, so this follows a withdrawal.
    let next = election.enter("b").await.unwrap();
    assert!(second.is_leader() && !next.is_leader());
    assert_eq!(order(&election.get().await.unwrap()), ["a", "b"]);
}

#[tokio::test]
async fn anoint_promote_demote_and_evict_change_the_order() {
    let (_cluster, election) = single_node().await;
    let a = election.enter("a").await.unwrap();
    let b = election.enter("b").await.unwrap();
    let c = election.enter("c").await.unwrap();
    let anointed = election.anoint("c").await.unwrap();
    assert_eq!(order(&anointed), ["c", "a", "b"]);
    assert_eq!(soon("leadership", c.wait_until_leader()).await.unwrap(), anointed.id);
    let promoted = election.promote("b").await.unwrap();
    assert_eq!((promoted.id, order(&promoted)), (anointed.id, vec!["c", "b", "a"]));
    let demoted = election.demote("c").await.unwrap();
    assert!(demoted.id > promoted.id && order(&demoted) == ["b", "c", "a"], "{demoted:?}");
    let evicted = election.evict("b").await.unwrap();
    assert!(evicted.id > demoted.id && order(&evicted) == ["c", "a"], "{evicted:?}");
    assert_eq!(soon("the eviction", b.lost()).await, Loss::Forced);
    let error = b.wait_until_leader().await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotHeld);
    let mut terms = a.term_changes();
    soon("the new term", terms.wait_for(|now| *now == evicted)).await.unwrap();
}

#[tokio::test]
async fn dropping_a_candidacy_withdraws_the_candidate_and_forgetting_does_not() {
    let (cluster, election) = single_node().await;
    let client = cluster.client().await;
    let theirs = client.default_group().await.unwrap().election("leader");
    theirs.enter("a").await.unwrap().forget();
    drop(theirs.enter("b").await.unwrap());
    eventually("b is withdrawn", async || election.get().await.unwrap().queue.is_empty()).await;
    assert_eq!(election.get().await.unwrap().leader.as_deref(), Some("a"));
    client.close().await;
    assert_eq!(election.get().await.unwrap(), ElectionTerm::default());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_enter_leaves_no_candidate() {
    let (_cluster, election) = single_node().await;
    for turn in 0..100_u32 {
        let attempt = tokio::spawn({
            let election = election.clone();
            async move { drop(election.enter(format!("candidate-{turn}")).await) }
        });
        for _ in 0..turn {
            tokio::task::yield_now().await;
        }
        attempt.abort();
    }
    eventually("no candidate is left", async || election.get().await.unwrap().leader.is_none()).await;
}

#[tokio::test]
async fn disconnected_leader_reports_loss_before_successor_leads() {
    let cluster = Cluster::new(Shape { nodes: 1, proxies: true, ..Shape::default() }).await;
    let client = cluster.builder().session_timeout(LEASE).build().await.unwrap();
    let a = client.default_group().await.unwrap().election("leader").enter("a").await.unwrap();
    assert!(a.is_leader());
    let b = cluster.direct_group().await.election("leader").enter("b").await.unwrap();
    cluster.proxies().for_each(Proxy::pause);
    let successor = async {
        let fence = b.wait_until_leader().await.unwrap();
        assert!(!a.is_leader(), "two leaders at the same time");
        fence
    };
    let (fence, loss) = soon("leadership", futures::future::join(successor, a.lost())).await;
    assert!(fence > a.term().id);
    assert_eq!(loss, Loss::Unconfirmed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn candidates_survive_the_crash_of_a_node() {
    let (mut cluster, group) = Cluster::with_group(Shape::default()).await;
    let election = group.election("leader");
    let a = election.enter("a").await.unwrap();
    let b = election.enter("b").await.unwrap();
    let leader = cluster.nodes.leader_of(0).await;
    cluster.kill(leader).await;
    let fence = a.fence().unwrap();
    assert_eq!(order(&soon("an answer", election.get()).await.unwrap()), ["a", "b"]);
    soon("the withdrawal", a.withdraw()).await.unwrap();
    assert!(soon("leadership", b.wait_until_leader()).await.unwrap() > fence);
}

#[tokio::test]
async fn canceled_second_candidacy_leaves_no_leader_behind() {
    let (cluster, election) = single_node().await;
    let first = election.enter("a").await.unwrap();
    tokio::select! {
        biased;
        _ = first.lost() => {}
        _ = election.enter("a") => panic!("the first candidacy is lost before"),
    }
    drop(first);
    let next = cluster.group().await.election("leader").enter("b").await.unwrap();
    soon("leadership", next.wait_until_leader()).await.unwrap();
}

#[tokio::test]
async fn withdrawal_reports_a_lost_leadership_and_leaves_the_election() {
    let (_cluster, election) = single_node().await;
    let (a, b) = (election.enter("a").await.unwrap(), election.enter("b").await.unwrap());
    let waiting = election.enter("c").await.unwrap();
    soon("leadership", a.wait_until_leader()).await.unwrap();
    election.anoint("b").await.unwrap();
    assert_eq!(a.withdraw().await.unwrap_err().code(), ErrorCode::NotHeld);
    waiting.withdraw().await.unwrap();
    assert_eq!(order(&election.get().await.unwrap()), ["b"]);

    let replacement = election.enter("b").await.unwrap();
    assert_eq!(b.withdraw().await.unwrap_err().code(), ErrorCode::NotHeld);
    replacement.withdraw().await.unwrap();
}
