//! The services `LeaderElection` and `LeaderElections`.

use std::future::ready;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_client::election::Term as Found;
use synod_client::internal::leave_election;
use synod_client::{Election as Handle, Map, PrimitiveKind, Version};
use synod_proto::atomix_v4::election::v1::leader_election_server::LeaderElection;
use synod_proto::atomix_v4::election::v1::leader_elections_server::LeaderElections;
use synod_proto::atomix_v4::election::v1::*;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tonic::{Request, Response, Status};

use super::errors::status;
use super::ownership::Caller;
use super::streams::Responses;
use super::{Answer, Gateway};
use crate::atomix::terms::{self, LastTerm};

/// The entry of an election in the map of terms.
struct StoredTerm {
    map: Map,
    key: String,
}

impl terms::Entry for StoredTerm {
    async fn get(&self) -> Result<Option<(Bytes, u64)>, Status> {
        let found = self.map.get(&self.key).await.map_err(status)?;
        Ok(found.map(|found| (found.value, found.version.get())))
    }

    async fn put(&self, value: Bytes, version: Option<u64>) -> Result<(), Status> {
        let written = match version {
            Some(version) => self.map.put(&self.key, value).if_version(Version(version)).await.map(drop),
            None => self.map.insert(&self.key, value).await.map(drop),
        };
        written.map_err(status)
    }
}

/// An election, as one call of a client sees it.
struct View {
    election: Handle,
    /// The name of the client's candidate if the program has set none. The client knows this candidate by an empty name.
    unnamed: String,
    stored: StoredTerm,
    last: LastTerm,
}

impl View {
    fn to_group(&self, candidate: String) -> String {
        if candidate.is_empty() { self.unnamed.clone() } else { candidate }
    }

    fn to_client(&self, candidate: String) -> String {
        if candidate == self.unnamed { String::new() } else { candidate }
    }

    async fn term(&mut self, Found { id, leader, queue, .. }: Found) -> Option<Term> {
        let leader = self.to_client(leader.unwrap_or_default());
        let candidates = queue.into_iter().map(|candidate| self.to_client(candidate)).collect();
        Some(Term { term: self.last.report(&self.stored, id.get()).await, leader, candidates })
    }
}

impl Gateway {
    async fn election(&self, id: Option<PrimitiveId>) -> Result<Handle, Status> {
        Ok(self.group.election(self.name(PrimitiveKind::Election, id).await?))
    }

    async fn view(&self, caller: Caller, id: Option<PrimitiveId>) -> Result<View, Status> {
        let election = self.election(id).await?;
        let stored = StoredTerm { map: self.group.map(terms::MAP), key: election.name().to_owned() };
        let last = LastTerm::read(&stored).await?;
        Ok(View {
            unnamed: self.ownership.unnamed_candidate(caller, election.name()),
            election,
            stored,
            last,
        })
    }
}

#[synod_proto::service]
impl LeaderElections for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        let caller = self.caller(&request)?;
        let election = self.election(request.into_inner().id).await?;
        election.get().await.map_err(status)?;
        self.ownership.opened(caller, &format!("election/{}", election.name()))?;
        Ok(Response::new(CreateResponse { config: Some(Config::default()) }))
    }

    /// Withdraws the candidates of this connection, if the client has closed the election as often as it has opened it.
    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        let caller = self.caller(&request)?;
        let election = self.name(PrimitiveKind::Election, request.into_inner().id).await?;
        if self.ownership.closed(caller, &format!("election/{election}")) {
            for candidacy in self.ownership.take_candidates(caller, &election, None) {
                leave_election(candidacy).await.map_err(status)?;
            }
        }
        Ok(Response::new(CloseResponse {}))
    }
}

/// Implements calls that change the place of a candidate.
macro_rules! changes {
    ($self:ident, $request:ident, $change:ident, $Response:ident) => {{
        let (caller, request) = ($self.caller(&$request)?, $request.into_inner());
        let mut view = $self.view(caller, request.id).await?;
        let term = view.election.$change(view.to_group(request.candidate)).await.map_err(status)?;
        Ok(Response::new($Response { term: view.term(term).await }))
    }};
}

#[synod_proto::service]
impl LeaderElection for Gateway {
    async fn create(&self, request: Request<CreateRequest>) -> Answer<CreateResponse> {
        LeaderElections::create(self, request).await
    }

    async fn close(&self, request: Request<CloseRequest>) -> Answer<CloseResponse> {
        LeaderElections::close(self, request).await
    }

    /// Waits while another client has a candidate with this name.
    async fn enter(&self, request: Request<EnterRequest>) -> Answer<EnterResponse> {
        let caller = self.caller(&request)?;
        let EnterRequest { id, candidate } = request.into_inner();
        let mut view = self.view(caller, id).await?;
        let (election, candidate) = (&view.election, view.to_group(candidate));
        let term = if self.ownership.has_candidate(caller, election.name(), &candidate).await {
            election.get().await.map_err(status)?
        } else {
            let candidacy = election.enter(candidate).await.map_err(status)?;
            let term = candidacy.term();
            self.ownership.add_candidate(caller, election.name(), candidacy)?;
            term
        };
        Ok(Response::new(EnterResponse { term: view.term(term).await }))
    }

    async fn withdraw(&self, request: Request<WithdrawRequest>) -> Answer<WithdrawResponse> {
        let caller = self.caller(&request)?;
        let WithdrawRequest { id, candidate } = request.into_inner();
        let mut view = self.view(caller, id).await?;
        let (election, candidate) = (&view.election, view.to_group(candidate));
        for candidacy in self.ownership.take_candidates(caller, election.name(), Some(&candidate)) {
            leave_election(candidacy).await.map_err(status)?;
        }
        let term = election.get().await.map_err(status)?;
        Ok(Response::new(WithdrawResponse { term: view.term(term).await }))
    }

    async fn anoint(&self, request: Request<AnointRequest>) -> Answer<AnointResponse> {
        changes!(self, request, anoint, AnointResponse)
    }

    async fn promote(&self, request: Request<PromoteRequest>) -> Answer<PromoteResponse> {
        changes!(self, request, promote, PromoteResponse)
    }

    async fn demote(&self, request: Request<DemoteRequest>) -> Answer<DemoteResponse> {
        changes!(self, request, demote, DemoteResponse)
    }

    async fn evict(&self, request: Request<EvictRequest>) -> Answer<EvictResponse> {
        changes!(self, request, evict, EvictResponse)
    }

    async fn get_term(&self, request: Request<GetTermRequest>) -> Answer<GetTermResponse> {
        let caller = self.caller(&request)?;
        let mut view = self.view(caller, request.into_inner().id).await?;
        let term = view.election.get().await.map_err(status)?;
        Ok(Response::new(GetTermResponse { term: view.term(term).await }))
    }

    type WatchStream = Responses<WatchResponse>;

    async fn watch(&self, request: Request<WatchRequest>) -> Answer<Self::WatchStream> {
        let caller = self.caller(&request)?;
        let view = self.view(caller, request.into_inner().id).await?;
        // Before the first leader, there is nothing to report.
        let terms = view.election.watch().try_skip_while(|term| ready(Ok(term.leader.is_none()))).boxed();
        self.stream(stream::try_unfold((terms, view), |(mut terms, mut view)| async move {
            let Some(term) = terms.try_next().await.map_err(status)? else { return Ok(None) };
            Ok(Some((WatchResponse { term: view.term(term).await }, (terms, view))))
        }))
    }
}
