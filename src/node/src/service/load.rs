//! The service `Load`: the accounts of the replicas on this node.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use synod_proto::admin::v1::load_server::Load;
use synod_proto::admin::v1::{TopRequest, TopResponse};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::access::Caller;
use super::group_client::GroupClient;
use super::status;
use crate::host::Host;

pub(crate) struct LoadService {
    host: Arc<Host>,
    /// Many accounts take a while, so one thread adds them for one call at a time.
    turn: Arc<Semaphore>,
}

impl LoadService {
    pub(crate) fn new(host: Arc<Host>) -> Self {
        Self { host, turn: Arc::new(Semaphore::new(1)) }
    }

    /// The client addresses of the members of the partitions on this node. With a finder, also of the other leaders.
    async fn nodes(&self, group: &str, finder: Option<GroupClient>) -> Vec<String> {
        let of_partition = async |partition| match (self.host.running(group, partition), &finder) {
            (Ok(replica), _) => {
                replica.summary().borrow().members.iter().map(|it| it.client_address.clone()).collect()
            }
            (Err(_), Some(finder)) => Vec::from_iter(finder.find_leader(partition).await),
            (Err(_), None) => Vec::new(),
        };
        let partitions = self.host.placement(group).map_or(0, |slots| slots.partitions());
        let nodes: BTreeSet<_> =
            join_all((0..partitions).map(of_partition)).await.into_iter().flatten().collect();
        nodes.into_iter().collect()
    }
}

#[synod_proto::service]
impl Load for LoadService {
    async fn top(&self, request: Request<TopRequest>) -> Result<Response<TopResponse>, Status> {
        let caller = Caller::of(request.extensions());
        let (metadata, extensions, TopRequest { group, application: only, finds_leaders }) =
            request.into_parts();
        let group = self.host.resolve_for_client(&group).map_err(status)?;
        let finder = finds_leaders.then(|| GroupClient::new(&self.host, &group, &metadata, &extensions).ok());
        let nodes = self.nodes(&group, finder.flatten()).await;
        let ledger = self.host.metrics.ledger.clone();
        let turn = self.turn.clone().acquire_owned().await;
        let top = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let has_application = |name: &str| {
                (only.is_empty() || name == only)
                    && caller.has_level(synod_types::AccessLevel::Read, Some(name))
            };
            ledger.top(&group, |partition| caller.check(&group, partition).is_ok(), has_application)
        });
        let top = top.await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(TopResponse { nodes, ..top }))
    }
}
