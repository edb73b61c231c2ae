//! The service `LeaderElectionService`.
//!
//! All clients on a host use the same candidate ID. So the candidates of the partition have the session as a suffix:
//! `ID#SESSION`. Otherwise, a program that restarts before its old session has expired would leave the election with it.
//!
//! A client leads if the leader has its ID. So it gets the names of other candidates with its own ID with their suffix.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use synod_proto::atomix_2019::election::leader_election_service_server::LeaderElectionService;
use synod_proto::atomix_2019::election::*;
use synod_proto::atomix_2019::headers::ResponseHeader;
use synod_proto::election::v1 as synod;
use synod_proto::election::v1::Term;
use synod_proto::election::v1::election_server::Election;
use synod_proto::map::v1 as map;
use synod_proto::map::v1::map_server::Map;
use synod_proto::primitive::v1::PrimitiveReference;
use synod_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::events::{Events, Watch, until_available, until_closed};
use super::headers::unless;
use super::service::service;
use super::session::Call;
use crate::atomix::terms::{self, LastTerm};

/// The ID that a client has given to a candidate.
fn id_of(candidate: &str) -> &str {
    match candidate.rsplit_once('#') {
        Some((id, session)) if session.parse::<u64>().is_ok() => id,
        _ => candidate,
    }
}

/// The name of a session's candidate.
fn candidate_of(session: u64, id: &str) -> String {
    format!("{id}#{session}")
}

/// All candidates, starting with the leader.
fn candidates(term: &Term) -> impl Iterator<Item = &str> {
    let leader = Some(term.leader.as_str()).filter(|leader| !leader.is_empty());
    leader.into_iter().chain(term.queue.iter().map(String::as_str))
}

/// The name of a candidate for the client with a session: its ID, unless it is another candidate with the client's own ID.
fn name_for<'a>(session: u64, term: &Term, candidate: &'a str) -> &'a str {
    let id = id_of(candidate);
    let own = candidate_of(session, id);
    if candidate != own && candidates(term).any(|other| other == own) { candidate } else { id }
}

/// The leader and all candidates, with their names for the client with a session.
fn names_for(session: u64, term: &Term) -> (String, Vec<String>) {
    let mut names: Vec<String> = Vec::new();
    for name in candidates(term).map(|candidate| name_for(session, term, candidate)) {
        if !names.iter().any(|known| known == name) {
            names.push(name.to_owned());
        }
    }
    (name_for(session, term, &term.leader).to_owned(), names)
}

/// The first candidate with this name for the client with a session.
fn first(session: u64, term: &Term, name: &str) -> Option<String> {
    let has_name = |candidate: &&str| *candidate == name || name_for(session, term, candidate) == name;
    candidates(term).find(has_name).map(str::to_owned)
}

impl terms::Entry for Call {
    async fn get(&self) -> Result<Option<(Bytes, u64)>, Status> {
        let (primitive, key) = self.stored_term();
        let get = map::GetRequest { primitive, key, ignore_transactions: false };
        let found = unless(Map::get(&self.services, self.request(get)).await, &[ErrorCode::NotFound])?;
        Ok(found.map(Response::into_inner).map(|found| (found.value, found.version)))
    }

    async fn put(&self, value: Bytes, version: Option<u64>) -> Result<(), Status> {
        let (primitive, key) = self.stored_term();
        let Some(expected_version) = version else {
            let insert = map::InsertRequest { primitive, key, value, ttl_ms: None };
            return Map::insert(&self.services, self.request(insert)).await.map(drop);
        };
        let put = map::PutRequest { primitive, key, value, expected_version, ..Default::default() };
        Map::put(&self.services, self.request(put)).await.map(drop)
    }
}

impl Call {
    /// The map and the key with the last term.
    fn stored_term(&self) -> (Option<PrimitiveReference>, String) {
        let mut map = self.reference();
        let key = std::mem::replace(&mut map.name, terms::MAP.to_owned());
        (Some(map), key)
    }

    /// Removes the last term of a deleted election.
    pub(super) async fn remove_term(&self) -> Result<(), Status> {
        let (primitive, key) = self.stored_term();
        let remove = map::RemoveRequest { primitive, key, expected_version: 0 };
        let removed = Map::remove(&self.services, self.request(remove)).await;
        unless(removed, &[ErrorCode::NotFound, ErrorCode::UnknownPrimitive]).map(drop)
    }

    async fn term(&self) -> Result<(Option<ResponseHeader>, Term), Status> {
        let get = synod::GetRequest { primitive: Some(self.reference()) };
        let found = Election::get(&self.services, self.request(get)).await?;
        Ok((self.header_of(&found), found.into_inner().term.unwrap_or_default()))
    }

    async fn promote(&mut self, candidate: String) -> Result<Term, Status> {
        let promote = synod::PromoteRequest { primitive: Some(self.reference()), candidate };
        let done = self.write(promote, |services, request| Election::promote(services, request)).await?;
        Ok(done.into_inner().term.unwrap_or_default())
    }
}

/// The next change of an election. `last` is 0 before the first one.
async fn next_event(
    watch: &mut Watch<synod::WatchRequest, synod::WatchResponse>,
    last: &mut LastTerm,
) -> Result<EventResponse, Status> {
    let (index, event) = watch.next().await?;
    let (call, term) = (watch.call(), event.term.unwrap_or_default());
    if term.id == 0 && last.0 == 0 {
        // A later leader might have been stored since. Its term is greater than the index of this change.
        *last = LastTerm(until_available(call, || LastTerm::read(call)).await?.0.min(index));
    }
    let (leader, candidates) = names_for(call.session_id(), &term);
    let (r#type, term) = (event_response::Type::Changed.into(), last.report(call, term.id).await);
    Ok(EventResponse { header: call.header(index), r#type, term, timestamp: 0, leader, candidates })
}

fn into_events(watch: Watch<synod::WatchRequest, synod::WatchResponse>) -> Events<EventResponse> {
    let events = stream::try_unfold((watch, LastTerm::default()), |(mut watch, mut last)| async move {
        Ok(Some((next_event(&mut watch, &mut last).await?, (watch, last))))
    });
    events.boxed()
}

service! { LeaderElectionService for Election;
    async fn enter(&self, request: Request<EnterRequest>) -> Result<Response<EnterResponse>, Status> {
        let (mut call, EnterRequest { candidate_id, .. }) = self.command(request).await?;
        call.require_session()?;
        let (primitive, candidate) = (Some(call.reference()), candidate_of(call.session_id(), &candidate_id));
        let enter = synod::EnterRequest { primitive, candidate };
        let done = call.write(enter, |services, request| Election::enter(services, request)).await?;
        let header = call.header_of(&done);
        let term = done.into_inner().term.unwrap_or_default();
        let (leader, candidates) = names_for(call.session_id(), &term);
        let term = LastTerm::default().report(&call, term.id).await;
        Ok(Response::new(EnterResponse { header, term, timestamp: 0, leader, candidates }))
    }

    async fn withdraw(&self, request: Request<WithdrawRequest>) -> Result<Response<WithdrawResponse>, Status> {
        let (mut call, WithdrawRequest { candidate_id, .. }) = self.command(request).await?;
        call.require_session()?;
        let (_, term) = call.term().await?;
        let candidate = candidate_of(call.session_id(), &candidate_id);
        let succeeded = candidates(&term).any(|other| other == candidate);
        let withdraw = synod::WithdrawRequest { primitive: Some(call.reference()), candidate };
        let done = call.write(withdraw, |services, request| Election::withdraw(services, request)).await?;
        Ok(Response::new(WithdrawResponse { header: call.header_of(&done), succeeded }))
    }

    async fn anoint(&self, request: Request<AnointRequest>) -> Result<Response<AnointResponse>, Status> {
        let (mut call, AnointRequest { candidate_id, .. }) = self.command(request).await?;
        let (header, term) = call.term().await?;
        let Some(candidate) = first(call.session_id(), &term, &candidate_id) else {
            return Ok(Response::new(AnointResponse { header, succeeded: false }));
        };
        if term.leader == candidate {
            return Ok(Response::new(AnointResponse { header, succeeded: true }));
        }
        let anoint = synod::AnointRequest { primitive: Some(call.reference()), candidate: candidate.clone() };
        let done = call.write(anoint, |services, request| Election::anoint(services, request)).await?;
        let header = call.header_of(&done);
        let succeeded = done.into_inner().term.is_some_and(|term| term.leader == candidate);
        Ok(Response::new(AnointResponse { header, succeeded }))
    }

    async fn promote(&self, request: Request<PromoteRequest>) -> Result<Response<PromoteResponse>, Status> {
        let (mut call, PromoteRequest { candidate_id, .. }) = self.command(request).await?;
        let (header, mut term) = call.term().await?;
        let candidate = first(call.session_id(), &term, &candidate_id);
        if let Some(candidate) = &candidate {
            // One place at a time, up to the first one after the leader.
            while term.queue.iter().position(|other| other == candidate).is_some_and(|place| place > 0) {
                term = call.promote(candidate.clone()).await?;
            }
        }
        Ok(Response::new(PromoteResponse { header, succeeded: candidate.is_some() }))
    }

    async fn evict(&self, request: Request<EvictRequest>) -> Result<Response<EvictResponse>, Status> {
        let (mut call, EvictRequest { candidate_id, .. }) = self.command(request).await?;
        let (mut header, mut term) = call.term().await?;
        let mut succeeded = false;
        while let Some(candidate) = first(call.session_id(), &term, &candidate_id) {
            let evict = synod::EvictRequest { primitive: Some(call.reference()), candidate };
            let done = call.write(evict, |services, request| Election::evict(services, request)).await?;
            header = call.header_of(&done);
            term = done.into_inner().term.unwrap_or_default();
            succeeded = true;
        }
        Ok(Response::new(EvictResponse { header, succeeded }))
    }

    async fn get_leadership(
        &self,
        request: Request<GetLeadershipRequest>,
    ) -> Result<Response<GetLeadershipResponse>, Status> {
        let (call, _) = self.query(request).await?;
        let mut last = LastTerm::read(&call).await?;
        let (header, term) = call.term().await?;
        let (leader, candidates) = names_for(call.session_id(), &term);
        let term = last.report(&call, term.id).await;
        Ok(Response::new(GetLeadershipResponse { header, term, timestamp: 0, leader, candidates }))
    }

    type EventsStream = Events<EventResponse>;

    async fn events(&self, request: Request<EventRequest>) -> Result<Response<Self::EventsStream>, Status> {
        let (call, _) = self.first_command(request).await?;
        let after = |call: &Call, after_position| {
            synod::WatchRequest { primitive: Some(call.reference()), after_position }
        };
        let closed = call.closed();
        let start = Watch::start(call, after, |services, request| Election::watch(services, request));
        until_closed(closed, async { start.await.map(into_events) }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_have_the_ids_of_clients() {
        let term = Term {
            id: 7,
            leader: "host=#5".to_owned(),
            queue: ["host=#6", "other#7", "native", "a#b"].map(str::to_owned).to_vec(),
        };
        let names = |session| names_for(session, &term);
        assert_eq!(
            names(7),
            ("host=".to_owned(), ["host=", "other", "native", "a#b"].map(str::to_owned).to_vec())
        );
        assert_eq!(first(7, &term, "other").as_deref(), Some("other#7"));
        assert_eq!(first(7, &term, "missing"), None);
        assert_eq!(names_for(7, &Term::default()), (String::new(), Vec::new()));
        // Only one of the clients with the same ID leads.
        assert_eq!(names(5).0, "host=");
        assert_eq!((names(6).0.as_str(), names(6).1[1].as_str()), ("host=#5", "host="));
        assert_eq!(first(6, &term, "host=").as_deref(), Some("host=#6"));
        assert_eq!(first(6, &term, "host=#5").as_deref(), Some("host=#5"));
    }
}
