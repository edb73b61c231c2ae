//! Tests of locks and elections, and of what happens to them when a client ends.

use futures::poll;
use synod_client::lock::Status as LockStatus;
use synod_harness::{check, eventually};
use synod_proto::atomix_v4::election::v1 as elections;
use synod_proto::atomix_v4::election::v1::leader_election_client::LeaderElectionClient;
use synod_proto::atomix_v4::lock::v1::lock_client::LockClient;
use synod_proto::atomix_v4::lock::v1::locks_client::LocksClient;
use synod_proto::atomix_v4::lock::v1::*;
use synod_proto::atomix_v4::map::v1 as maps;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use tonic::Code;

use super::super::ownership::{End, Ownership};
use super::{Cable, Server, code, connect, id, next, serve};

fn lock(timeout_seconds: Option<i64>) -> LockRequest {
    let timeout = timeout_seconds.map(|seconds| prost_types::Duration { seconds, nanos: 0 });
    LockRequest { id: id("deploy"), timeout }
}

/// Waits until the lock has a state.
async fn until(server: &Server, condition: impl Fn(&LockStatus) -> bool) {
    let lock = server.group.lock("deploy");
    eventually("the lock has the state", async || check(lock.status().await.unwrap(), &condition)).await;
}

#[tokio::test]
async fn lock_has_one_holder_and_growing_versions() {
    let server = Server::start().await;
    let (mut first, mut second) = (LockClient::new(server.connect()), LockClient::new(server.connect()));
    let get = || GetLockRequest { id: id("deploy") };
    assert_eq!(code(first.get_lock(get()).await), Code::NotFound);
    assert_eq!(code(first.unlock(UnlockRequest { id: id("deploy") }).await), Code::Aborted);
    let version = first.lock(lock(None)).await.unwrap().into_inner().version;
    assert_eq!(second.get_lock(get()).await.unwrap().into_inner().version, version);
    assert_eq!(code(second.lock(lock(Some(0))).await), Code::Aborted);
    let mut waiting = Box::pin(second.lock(lock(None)));
    assert!(poll!(&mut waiting).is_pending());
    until(&server, |status| status.queue.len() == 1).await;
    first.unlock(UnlockRequest { id: id("deploy") }).await.unwrap();
    assert!(waiting.await.unwrap().into_inner().version > version);
}

#[tokio::test]
async fn cancelled_request_leaves_the_queue_of_a_lock() {
    let server = Server::start().await;
    let mut client = LockClient::new(server.connect());
    client.lock(lock(None)).await.unwrap();
    let mut other = client.clone();
    let mut waiting = Box::pin(other.lock(lock(None)));
    assert!(poll!(&mut waiting).is_pending());
    until(&server, |status| status.queue.len() == 1).await;
    drop(waiting);
    until(&server, |status| status.queue.is_empty()).await;
    client.unlock(UnlockRequest { id: id("deploy") }).await.unwrap();
    until(&server, |status| status.holders.is_empty()).await;
}

#[tokio::test]
async fn lock_is_released_when_its_connection_breaks_but_not_when_the_client_closes_it() {
    let server = Server::start().await;
    let mut idle = LockClient::new(server.connect());
    let version = idle.lock(lock(None)).await.unwrap().into_inner().version;
    drop(idle);
    // The client connects again, and still holds the lock.
    let mut client = LockClient::new(server.connect());
    let held = client.get_lock(GetLockRequest { id: id("deploy") }).await.unwrap().into_inner().version;
    assert_eq!(held, version);
    client.unlock(UnlockRequest { id: id("deploy") }).await.unwrap();

    let (cable, channel) = Cable::connect(&server).await;
    LockClient::new(channel.clone()).lock(lock(None)).await.unwrap();
    assert_eq!(code(client.lock(lock(Some(0))).await), Code::Aborted);
    cable.cut().await;
    client.lock(lock(None)).await.unwrap();
}

#[tokio::test]
async fn lock_is_released_when_the_client_has_closed_it_as_often_as_opened() {
    let server = Server::start().await;
    let channel = server.connect();
    let (mut locks, mut client) = (LocksClient::new(channel.clone()), LockClient::new(channel));
    for _ in 0..2 {
        locks.create(CreateRequest { id: id("deploy"), tags: Vec::new() }).await.unwrap();
    }
    client.lock(lock(None)).await.unwrap();
    locks.close(CloseRequest { id: id("deploy") }).await.unwrap();
    client.get_lock(GetLockRequest { id: id("deploy") }).await.unwrap();
    client.close(CloseRequest { id: id("deploy") }).await.unwrap();
    assert_eq!(code(client.get_lock(GetLockRequest { id: id("deploy") }).await), Code::NotFound);
}

#[tokio::test]
async fn closing_releases_nothing_of_another_program_on_the_host() {
    let server = Server::start().await;
    let mut first = LockClient::new(server.connect());
    first.lock(lock(None)).await.unwrap();
    let mut second = LockClient::new(server.connect());
    second.create(CreateRequest { id: id("deploy"), tags: Vec::new() }).await.unwrap();
    assert_eq!(code(second.lock(lock(Some(0))).await), Code::Aborted);
    second.close(CloseRequest { id: id("deploy") }).await.unwrap();
    assert_eq!(code(LockClient::new(server.connect()).lock(lock(Some(0))).await), Code::Aborted);

    let enter = elections::EnterRequest { id: id("main"), candidate: "a".to_owned() };
    let mut first = LeaderElectionClient::new(server.connect());
    first.enter(enter).await.unwrap();
    let mut second = LeaderElectionClient::new(server.connect());
    second.create(elections::CreateRequest { id: id("main"), tags: Vec::new() }).await.unwrap();
    second.close(elections::CloseRequest { id: id("main") }).await.unwrap();
    let term = second.get_term(elections::GetTermRequest { id: id("main") }).await.unwrap().into_inner().term;
    assert_eq!(term.unwrap().leader, "a");
}

#[tokio::test]
async fn keys_of_a_map_can_be_locked() {
    let server = Server::start().await;
    let mut map = MapClient::new(server.connect());
    let lock = |keys: [&str; 2]| {
        let timeout = Some(prost_types::Duration::default());
        maps::LockRequest { id: id("users"), keys: keys.map(str::to_owned).into(), timeout }
    };
    map.lock(lock(["a", "b"])).await.unwrap();
    assert_eq!(code(map.lock(lock(["c", "b"])).await), Code::Aborted);
    let unlock = |key: &str| maps::UnlockRequest { id: id("users"), keys: vec![key.to_owned()] };
    map.unlock(unlock("b")).await.unwrap();
    assert_eq!(code(map.unlock(unlock("b")).await), Code::Aborted);
    eventually("the failed request frees its keys", async || map.lock(lock(["c", "b"])).await).await;
}

#[tokio::test]
async fn candidates_lead_in_the_order_in_which_they_entered() {
    use elections::*;

    let server = Server::start().await;
    let mut election = LeaderElectionClient::new(server.connect());
    let mut terms = election.watch(WatchRequest { id: id("main") }).await.unwrap().into_inner();
    let candidate = |candidate: &str| EnterRequest { id: id("main"), candidate: candidate.to_owned() };
    let mut first = Term::default();
    for name in ["a", "b", "c", "b"] {
        first = election.enter(candidate(name)).await.unwrap().into_inner().term.unwrap();
    }
    assert_eq!((first.leader.as_str(), &first.candidates[..]), ("a", &["b".to_owned(), "c".to_owned()][..]));
    let promote = PromoteRequest { id: id("main"), candidate: "c".into() };
    let promoted = election.promote(promote).await.unwrap().into_inner().term.unwrap();
    assert_eq!((promoted.term, &promoted.candidates[0][..]), (first.term, "c"));
    let withdraw = WithdrawRequest { id: id("main"), candidate: "a".into() };
    let second = election.withdraw(withdraw).await.unwrap().into_inner().term.unwrap();
    assert!(second.leader == "c" && second.term > first.term);
    let anoint = AnointRequest { id: id("main"), candidate: "b".into() };
    let third = election.anoint(anoint).await.unwrap().into_inner().term.unwrap();
    assert!(third.leader == "b" && third.candidates == ["c"] && third.term > second.term);
    let evict = EvictRequest { id: id("main"), candidate: "b".into() };
    assert_eq!(election.evict(evict).await.unwrap().into_inner().term.unwrap().leader, "c");
    let mut leaders = Vec::new();
    while leaders.last().is_none_or(|last: &String| last != "c" || leaders.len() < 4) {
        let leader = next(&mut terms).await.term.unwrap().leader;
        if leaders.last() != Some(&leader) {
            leaders.push(leader);
        }
    }
    assert_eq!(leaders, ["a", "c", "b", "c"]);
    election.close(CloseRequest { id: id("main") }).await.unwrap();
    let term = election.get_term(GetTermRequest { id: id("main") }).await.unwrap().into_inner().term.unwrap();
    assert_eq!((term.leader.as_str(), term.candidates.len()), ("", 0));
}

#[tokio::test]
async fn broken_connection_withdraws_its_candidate() {
    use elections::*;

    let server = Server::start().await;
    let (cable, channel) = Cable::connect(&server).await;
    let enter = |candidate: &str| EnterRequest { id: id("main"), candidate: candidate.to_owned() };
    LeaderElectionClient::new(channel.clone()).enter(enter("a")).await.unwrap();
    let mut other = LeaderElectionClient::new(server.connect());
    let term = other.enter(enter("b")).await.unwrap().into_inner().term.unwrap();
    assert_eq!(term.leader, "a");
    let mut terms = other.watch(WatchRequest { id: id("main") }).await.unwrap().into_inner();
    cable.cut().await;
    while next(&mut terms).await.term.unwrap().leader != "b" {}
}

#[tokio::test]
async fn candidates_without_a_name_do_not_lead_at_the_same_time() {
    use elections::*;

    let server = Server::start().await;
    let enter = || EnterRequest { id: id("main"), candidate: String::new() };
    let mut first = LeaderElectionClient::new(server.connect());
    assert_eq!(first.enter(enter()).await.unwrap().into_inner().term.unwrap().leader, "");
    // One on the same host, and one as in another pod.
    let other = serve(server.group.clone(), "pod-2").await;
    for channel in [server.connect(), connect(other)] {
        let mut second = LeaderElectionClient::new(channel);
        let term = second.enter(enter()).await.unwrap().into_inner().term.unwrap();
        assert!(term.leader.starts_with("pod-1/"), "{term:?}");
        assert_eq!(term.candidates.last().unwrap(), "");
        let withdraw = WithdrawRequest { id: id("main"), candidate: String::new() };
        let term = second.withdraw(withdraw).await.unwrap().into_inner().term.unwrap();
        assert!(term.leader.starts_with("pod-1/") && term.candidates.is_empty(), "{term:?}");
    }
}

#[tokio::test]
async fn candidate_without_a_name_stays_the_same_when_its_client_connects_again() {
    let server = Server::start().await;
    let ownership = Ownership::new("pod-1".to_owned());
    let connect = || ownership.connected(Some([10, 0, 0, 7].into()));
    let idle = connect();
    let name = ownership.unnamed_candidate(idle, "main");
    let candidacy = server.group.election("main").enter(name.clone()).await.unwrap();
    ownership.add_candidate(idle, "main", candidacy).unwrap();
    ownership.disconnected(idle, End::Closed);
    assert_eq!(ownership.unnamed_candidate(connect(), "main"), name);
    assert_ne!(ownership.unnamed_candidate(connect(), "main"), name);
}
