//! The service `Election`.

use synod_harness::{DEADLINE, eventually};
use synod_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use synod_proto::etcd::v3electionpb::election_client::ElectionClient;
use synod_proto::etcd::v3electionpb::*;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::server::{Clients, Synod};

const MAIN: LeaderRequest = LeaderRequest { name: bytes::Bytes::from_static(b"main") };

/// Grants the lease and campaigns with it. Returns when the candidate is in the queue. The task ends when it leads.
async fn campaign(clients: &mut Clients, lease: i64, value: &'static str) -> JoinHandle<LeaderKey> {
    clients.lease.lease_grant(LeaseGrantRequest { ttl: 600, id: lease }).await.unwrap();
    let mut election = ElectionClient::new(clients.channel.clone());
    let request = CampaignRequest { name: "main".into(), lease, value: value.into() };
    let task =
        tokio::spawn(async move { election.campaign(request).await.unwrap().into_inner().leader.unwrap() });
    let own = RangeRequest { key: format!("main/{lease:x}").into(), ..Default::default() };
    let queued = async || clients.kv.range(own.clone()).await.unwrap().into_inner().count != 0;
    eventually("the candidate is in the queue", queued).await;
    task
}

async fn elected(campaign: JoinHandle<LeaderKey>) -> LeaderKey {
    timeout(DEADLINE, campaign).await.expect("the candidate is not elected").unwrap()
}

/// Checks that the next observed leader and the current one have this key and value.
async fn assert_leads(
    election: &mut ElectionClient<Channel>,
    observer: &mut Streaming<LeaderResponse>,
    leader: &LeaderKey,
    value: &str,
) {
    let observed = timeout(DEADLINE, observer.message()).await.expect("no leader is observed");
    let observed = observed.unwrap().unwrap().kv.unwrap();
    assert_eq!(
        (&observed.key, observed.create_revision, observed.lease),
        (&leader.key, leader.rev, leader.lease)
    );
    assert_eq!(observed.value, value);
    assert_eq!(election.leader(MAIN).await.unwrap().into_inner().kv, Some(observed));
}

fn proclamation(leader: &LeaderKey, value: &'static str) -> ProclaimRequest {
    ProclaimRequest { leader: Some(leader.clone()), value: value.into() }
}

fn resignation(leader: &LeaderKey) -> ResignRequest {
    ResignRequest { leader: Some(leader.clone()) }
}

#[track_caller]
fn assert_error(status: &Status, message: &str) {
    assert_eq!((status.code(), status.message()), (Code::Unknown, message));
}

#[tokio::test]
async fn candidates_lead_in_order_after_a_resignation_or_the_end_of_a_lease() {
    let synod = Synod::start(3).await;
    let mut clients = synod.clients().await;
    let mut other = Clients::connect(synod.ports()[1]).await;
    let mut election = ElectionClient::new(other.channel.clone());
    let first = elected(campaign(&mut clients, 0xc, "first").await).await;
    assert_eq!((&first.name[..], &first.key[..], first.lease), (&b"main"[..], &b"main/c"[..], 0xc));
    let mut observer = election.observe(MAIN).await.unwrap().into_inner();
    assert_leads(&mut election, &mut observer, &first, "first").await;

    // The order of the keys is the opposite of the order of arrival.
    let second = campaign(&mut other, 0xb, "second").await;
    let third = campaign(&mut clients, 0xa, "third").await;
    election.proclaim(proclamation(&first, "changed")).await.unwrap();
    assert_leads(&mut election, &mut observer, &first, "changed").await;
    assert!(!second.is_finished() && !third.is_finished());

    election.resign(resignation(&first)).await.unwrap();
    let second = elected(second).await;
    assert_leads(&mut election, &mut observer, &second, "second").await;
    assert_error(&election.proclaim(proclamation(&first, "late")).await.unwrap_err(), "election: not leader");
    assert!(second.rev > first.rev && !third.is_finished());

    clients.lease.lease_revoke(LeaseRevokeRequest { id: second.lease }).await.unwrap();
    let third = elected(third).await;
    assert_leads(&mut election, &mut observer, &third, "third").await;
    election.resign(resignation(&third)).await.unwrap();
    assert_error(&election.leader(MAIN).await.unwrap_err(), "election: no leader");
}

#[tokio::test]
async fn invalid_and_stale_requests_do_not_change_the_leader() {
    let synod = Synod::start(1).await;
    let mut clients = synod.clients().await;
    let mut election = ElectionClient::new(clients.channel.clone());
    let request = |lease| CampaignRequest { name: "main".into(), lease, value: "again".into() };
    assert_error(&election.campaign(request(99)).await.unwrap_err(), "etcdserver: requested lease not found");
    let missing = r#""leader" field must be provided"#;
    assert_error(&election.proclaim(ProclaimRequest::default()).await.unwrap_err(), missing);
    assert_error(&election.resign(ResignRequest::default()).await.unwrap_err(), missing);
    assert_error(&election.leader(MAIN).await.unwrap_err(), "election: no leader");

    // The same key leads twice. Only its revision tells the terms apart.
    let stale = elected(campaign(&mut clients, 1, "first").await).await;
    election.resign(resignation(&stale)).await.unwrap();
    let current = election.campaign(request(1)).await.unwrap().into_inner().leader.unwrap();
    assert_error(&election.proclaim(proclamation(&stale, "late")).await.unwrap_err(), "election: not leader");
    election.resign(resignation(&stale)).await.unwrap();
    let mut observer = election.observe(MAIN).await.unwrap().into_inner();
    assert_leads(&mut election, &mut observer, &current, "again").await;
}
