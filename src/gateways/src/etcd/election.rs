//! The service `Election`.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::{PutRequest, TxnRequest, TxnResponse};
use synod_proto::etcd::v3electionpb::election_server::Election;
use synod_proto::etcd::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use tonic::{Request, Response, Status};

use super::caller::{Caller, Gateway};
use super::queue::{deletion, is_created_at, operation, raw};

impl Caller {
    /// Executes an operation if a leader still leads.
    async fn as_leader(&self, leader: &LeaderKey, request: Operation) -> Result<TxnResponse, Status> {
        let (compare, success) = (vec![is_created_at(&leader.key, leader.rev)], operation(request));
        self.transact(TxnRequest { compare, success, ..Default::default() }).await.map_err(raw)
    }
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

/// A stream of the leaders of an election.
struct Observer {
    gateway: Arc<Gateway>,
    caller: Caller,
    name: bytes::Bytes,
    /// The revision of the last leader and value that was reported.
    reported: i64,
}

impl Observer {
    /// The next leader, or the next value of the same one.
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        // A new feed has missed the writes since the read, so each of them would cause another read.
        let _feed = self.gateway.feed()?;
        loop {
            let (leader, revision) = self.caller.leader(&self.name).await.map_err(raw)?;
            if let Some(kv) = leader.filter(|leader| leader.mod_revision != self.reported) {
                self.reported = kv.mod_revision;
                return Ok(LeaderResponse { header: self.caller.header(revision), kv: Some(kv) });
            }
            let name = self.name.clone();
            self.gateway.event_after(&self.caller, revision, |event| event.key.starts_with(&name)).await?;
        }
    }
}

/// The service, which needs a shared gateway for its streams.
pub(super) struct Elections(pub(super) Arc<Gateway>);

#[synod_proto::service]
impl Election for Elections {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let caller = self.0.caller(&request)?;
        let CampaignRequest { name, lease, value } = request.into_inner();
        let (place, header) = self.0.wait_in_queue(&caller, &name, lease, value).await.map_err(raw)?;
        let leader = LeaderKey { name, key: place.key, rev: place.revision, lease: place.lease };
        Ok(Response::new(CampaignResponse { header, leader: Some(leader) }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let caller = self.0.caller(&request)?;
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = required(leader)?;
        let put = PutRequest { key: leader.key.clone(), value, lease: leader.lease, ..Default::default() };
        let done = caller.as_leader(&leader, Operation::RequestPut(put)).await?;
        if !done.succeeded {
            return Err(Status::unknown("election: not leader"));
        }
        Ok(Response::new(ProclaimResponse { header: done.header }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let caller = self.0.caller(&request)?;
        let (leader, revision) = caller.leader(&request.into_inner().name).await.map_err(raw)?;
        let kv = leader.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(LeaderResponse { header: caller.header(revision), kv: Some(kv) }))
    }

    type ObserveStream = BoxStream<'static, Result<LeaderResponse, Status>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let caller = self.0.caller(&request)?;
        let name = request.into_inner().name;
        let observer = Observer { gateway: self.0.clone(), caller, name, reported: 0 };
        let leaders = stream::unfold(Some(observer), |observer| async {
            let mut observer = observer?;
            let next = observer.next().await;
            let continues = next.is_ok();
            Some((next, continues.then_some(observer)))
        });
        Ok(Response::new(leaders.boxed()))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let caller = self.0.caller(&request)?;
        let leader = required(request.into_inner().leader)?;
        let done = caller.as_leader(&leader, deletion(&leader.key)).await?;
        Ok(Response::new(ResignResponse { header: done.header }))
    }
}
