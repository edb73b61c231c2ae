//! The service `Load`: the accounts of the replicas on this node.

use std::sync::Arc;

use synod_proto::admin::v1::load_server::Load;
use synod_proto::admin::v1::{TopRequest, TopResponse};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::access::Caller;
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
}

#[synod_proto::internal::service]
impl Load for LoadService {
    async fn top(&self, request: Request<TopRequest>) -> Result<Response<TopResponse>, Status> {
        let caller = Caller::of(request.extensions());
        let TopRequest { group, application: only } = request.into_inner();
        let group = self.host.resolve_for_client(&group).map_err(status)?;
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
        top.await.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }
}
