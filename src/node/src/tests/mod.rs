//! Tests with groups of complete nodes in one process, with real sockets and disks.

mod accounts;
mod backlogs;
mod backup;
mod budgets;
mod copies;
mod deliveries;
mod discard;
mod drain;
mod fitness;
mod group;
mod http;
mod leader_loss;
mod lock;
mod old_programs;
mod partitioned;
mod peers;
mod ports;
mod protocol;
mod queue;
mod recovery;
mod replication;
mod rounds;
mod services;
mod sessions;
mod short_history;
mod tls;
mod transactions;
mod unary;
mod volume;
mod watches;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use synod_harness::{DEADLINE, GROUP, check, endpoint, eventually, soon};
use synod_proto::admin::v1::admin_client::AdminClient;
use synod_proto::admin::v1::{
    BootstrapRequest, Phase, PrepareRequest, PromoteRequest, RemoveRequest, Replica, StatusRequest,
};
use synod_proto::counter::v1::counter_client::CounterClient;
use synod_proto::counter::v1::{GetRequest, IncrementRequest};
use synod_proto::primitive::v1::PrimitiveReference;
use synod_proto::types::v1::{Error as WireError, Limits};
use synod_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::transport::Channel;

use crate::{Config, Node};

/// The URI of a certificate with all permissions for the group.
const WHOLE_GROUP: &str = "synod://default/sample";

synod_harness::implement_test_node!();

type Cluster = synod_harness::GroupOf<Node>;

/// Bootstraps partition 0 on node 0, and partition 1 on node 1.
async fn bootstrap_separately(cluster: &mut Cluster) {
    // Now it gets the address of the other node.
    cluster.stop(0).await;
    cluster.start(0).await;
    cluster.settings.partitions = 2;
    for (number, partition) in [(0, 0), (1, 1)] {
        cluster.settings.run(&[cluster.contact(number)], partition).await;
        cluster.leader_of(partition).await;
    }
}

/// A reference to a primitive of the only group.
fn named(name: &str) -> Option<PrimitiveReference> {
    Some(PrimitiveReference { name: name.into(), ..PrimitiveReference::default() })
}

/// The error code of a failed call.
fn code(status: &Status) -> ErrorCode {
    ErrorCode::from_number(WireError::from_status(status).code)
}

/// A request that does not end at the default deadline of a node, which a busy host can reach.
fn with_deadline<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(DEADLINE);
    request
}

/// Removes a member. The leader accepts that only while the other voters have caught up and respond.
async fn remove_member(admin: &mut AdminClient<Channel>, member_id: u64) {
    let request = RemoveRequest { group: GROUP.into(), partition: 0, member_id };
    eventually("the member is removed", async || admin.remove(request.clone()).await).await;
}

/// Promotes a learner. The leader accepts that only while the learner has caught up and responds.
async fn promote_learner(admin: &mut AdminClient<Channel>, member_id: u64) {
    let request = PromoteRequest { group: GROUP.into(), partition: 0, member_id };
    eventually("the learner is promoted", async || admin.promote(request.clone()).await).await;
}

async fn increment(client: &mut CounterClient<Channel>, name: &str) -> Result<i64, Status> {
    let request = IncrementRequest { primitive: named(name), delta: 1, wrap: false };
    client.increment(with_deadline(request)).await.map(|response| response.into_inner().value)
}

async fn count(client: &mut CounterClient<Channel>, name: &str) -> i64 {
    client.get(with_deadline(GetRequest { primitive: named(name) })).await.unwrap().into_inner().value
}

/// Runs the calling test in a new process, so that no other test changes the memory that it measures.
async fn in_own_process(test: impl Future<Output = ()>) {
    const MARK: &str = "SYNOD_TEST_IS_ALONE";
    if std::env::var_os(MARK).is_some() {
        return test.await;
    }
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap()]).env(MARK, "1");
    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}{}", String::from_utf8_lossy(&output.stderr));
}
