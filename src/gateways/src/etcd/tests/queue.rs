//! A call of Lock or Campaign that fails leaves no key behind.

use bytes::Bytes;
use futures::poll;
use synod_harness::{Group, endpoint, eventually, soon};
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::v3electionpb::CampaignRequest;
use synod_proto::etcd::v3electionpb::election_client::ElectionClient;
use synod_proto::etcd::v3lockpb::LockRequest;
use synod_proto::etcd::v3lockpb::lock_client::LockClient;
use tonic::Code;
use tonic::transport::Channel;

use super::super::caller::Gateway;
use super::super::{Settings, serve};
use super::{Clients, Server, options};

/// Three nodes with a connection to each, and the leases 1 to 3. The first lease holds the lock.
async fn group_with_holder() -> (Group, Vec<Channel>) {
    let (mut group, mut channels) = (Group::of_partitions(3, 1).await, Vec::new());
    group.raise_feature_level().await;
    for node in group.nodes.values_mut() {
        let address = serve(node, (group.address, 0).into(), options(), Settings::default()).await.unwrap();
        channels.push(endpoint(address).connect_lazy());
    }
    grant_leases(&mut Clients::new(channels[0].clone())).await;
    LockClient::new(channels[0].clone()).lock(lock(1)).await.unwrap();
    (group, channels)
}

async fn grant_leases(clients: &mut Clients) {
    for id in 1..=3 {
        clients.lease.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.unwrap();
    }
}

fn lock(lease: i64) -> LockRequest {
    LockRequest { name: "l".into(), lease }
}

/// The leases that have a key in the queue.
async fn queue(clients: &Clients) -> Vec<i64> {
    let range = RangeRequest { key: "l/".into(), range_end: "l0".into(), ..Default::default() };
    let found = eventually("a read", async || clients.kv.clone().range(range.clone()).await).await;
    found.into_inner().kvs.iter().map(|key| key.lease).collect()
}

async fn until_queue(clients: &Clients, leases: &[i64]) {
    eventually(&format!("the queue is {leases:?}"), async || queue(clients).await == leases).await;
}

#[tokio::test]
async fn bug_stopping_node_withdraws_its_waiters_before_they_fail() {
    for after_leader in [0, 1] {
        let (mut group, channels) = group_with_holder().await;
        let stopping = (group.leader().await + after_leader) % 3;
        let (channel, other) = (&channels[stopping], Clients::new(channels[(stopping + 1) % 3].clone()));
        let campaign = CampaignRequest { name: "l".into(), lease: 3, value: "v".into() };
        let (mut locks, mut elections) =
            (LockClient::new(channel.clone()), ElectionClient::new(channel.clone()));
        let waiters = async {
            let (locked, elected) = tokio::join!(locks.lock(lock(2)), elections.campaign(campaign));
            assert_eq!([locked.unwrap_err().code(), elected.unwrap_err().code()], [Code::Unavailable; 2]);
            assert_eq!(queue(&other).await, [1]);
        };
        let stop = async {
            until_queue(&other, &[1, 2, 3]).await;
            group.stop(stopping).await;
        };
        tokio::join!(soon("the calls fail", waiters), stop);
    }
}

#[tokio::test]
async fn bug_call_that_is_canceled_at_any_step_leaves_no_key() {
    let server = Server::start().await;
    let mut clients = server.clients();
    grant_leases(&mut clients).await;
    let gateway = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379);
    for steps in 1.. {
        let caller = gateway.trusted_caller();
        let mut call = Box::pin(gateway.wait_in_queue(&caller, b"l", 1, Bytes::new()));
        for _ in 0..steps {
            if poll!(&mut call).is_ready() {
                return assert_eq!(queue(&clients).await, [1]);
            }
            // The replica executes what the call has sent.
            clients.put("", "other").await.unwrap();
        }
        drop(call);
        until_queue(&clients, &[]).await;
    }
}
