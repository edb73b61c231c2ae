//! A call of Lock or Campaign that fails leaves no key behind.

use bytes::Bytes;
use futures::poll;
use synod_harness::{Group, endpoint, eventually, soon};
use synod_proto::etcd::authpb::UserAddOptions;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::etcd::v3electionpb::CampaignRequest;
use synod_proto::etcd::v3electionpb::election_client::ElectionClient;
use synod_proto::etcd::v3lockpb::LockRequest;
use synod_proto::etcd::v3lockpb::lock_client::LockClient;
use tonic::Code;
use tonic::transport::Channel;

use super::super::caller::Gateway;
use super::super::queue::withdrawal::Withdrawal;
use super::super::{Settings, serve};
use super::life::freeze;
use super::{Clients, Server, options};

/// Three nodes with a connection to each, and the leases 1 to 3. The first lease holds the lock.
async fn group_with_holder() -> (Group, Vec<Channel>) {
    let (mut group, mut channels) = (Group::of_partitions(3, 1).await, Vec::new());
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

/// Starts a call that waits behind the holder. Dropping the result cancels the call.
async fn waiter<'a>(gateway: &'a Gateway, clients: &Clients) -> impl Future + use<'a> {
    let caller = gateway.trusted_caller();
    let mut call = Box::pin(async move { gateway.wait_in_queue(&caller, b"l", 2, Bytes::new()).await });
    tokio::select! {
        result = &mut call => panic!("the call does not wait: {result:?}"),
        () = until_queue(clients, &[1, 2]) => {}
    }
    call
}

#[tokio::test]
async fn withdrawal_outlasts_a_freeze_a_leader_change_and_a_lost_permission() {
    let (mut group, channels) = group_with_holder().await;
    let leader = group.leader().await;
    let follower = (leader + 1) % 3;
    let (node, mut clients) = (group.nodes[&follower].primitives(), Clients::new(channels[follower].clone()));
    let gateway = Gateway::new(node.clone(), "etcd".to_owned(), 2379);
    let call = waiter(&gateway, &clients).await;
    freeze(&node, true).await;
    drop(call);
    group.stop(leader).await;
    group.leader().await;
    assert_eq!(queue(&clients).await, [1, 2]);
    freeze(&node, false).await;
    until_queue(&clients, &[1]).await;

    let (call, root) = (waiter(&gateway, &clients).await, || "root".to_owned());
    let options = Some(UserAddOptions { no_password: true });
    clients.auth.user_add(AuthUserAddRequest { name: root(), options, ..Default::default() }).await.unwrap();
    clients.auth.role_add(AuthRoleAddRequest { name: root() }).await.unwrap();
    clients.auth.user_grant_role(AuthUserGrantRoleRequest { user: root(), role: root() }).await.unwrap();
    clients.auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    drop(call);
    eventually("only the holder has a key", async || {
        gateway.stored_state().await.is_ok_and(|it| it.keys == 1 && it.revision == 6)
    })
    .await;
}

#[tokio::test]
async fn withdrawal_after_an_unknown_outcome_spares_the_holder_and_a_key_that_was_taken_over() {
    let server = Server::start().await;
    let mut clients = server.clients();
    grant_leases(&mut clients).await;
    for lease in [1, 2, 3, 3] {
        let put = PutRequest { key: format!("l/{lease}").into(), lease, ..Default::default() };
        clients.kv.put(put).await.unwrap();
    }
    let caller = Gateway::new(server.primitives.clone(), "etcd".to_owned(), 2379).trusted_caller();
    for lease in 1..=4 {
        let withdrawal =
            Withdrawal::Uncertain { name: "l".into(), key: format!("l/{lease}").into(), writes: 1 };
        withdrawal.run(&caller, &server.primitives).await;
    }
    assert_eq!(queue(&clients).await, [1, 3]);
}
