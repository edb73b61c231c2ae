//! Clients that use the client library: its sessions, retries and its search for the leader. The other simulated clients have
//! their own, simpler implementation, which reaches states that the library avoids.
//!
//! The library reports the outcome of every request: the result, "not executed", or "might have been executed". The history
//! checker finds wrong reports.

use std::collections::BTreeMap;

use prost::Message as _;
use synod_client::resolver::PartitionTopology;
use synod_client::simulation::{Response, SimulatedClient};
use synod_proto::session::v1::{Reply, ServerFrame};
use synod_replica::ClientId;
use synod_storage::state::Table;
use synod_types::{Error, Monotonic, PrimitiveKind, SessionId};

use super::invariants::{Check, Violation};
use super::network::Endpoint;
use super::plan::Fault;
use super::random::SeededRandom;
use super::workload::{ClientRequest, Workload};
use super::world::{Event, Incoming, World, address, node_at};
use crate::linearizability::models::primitives::Input;
use crate::linearizability::{Completion, Operation, wire};
use crate::oracle::session::{Answered, Kind};

/// Number of these clients.
pub(super) const LIBRARY_CLIENTS: usize = 2;

/// Maximum number of requests in flight for each client.
const IN_FLIGHT_MAX: usize = 4;

/// The primitive types that the clients use. Locks and elections need to know the session of each request.
const KINDS: [PrimitiveKind; 4] =
    [PrimitiveKind::Counter, PrimitiveKind::Value, PrimitiveKind::Map, PrimitiveKind::Set];

/// A client that uses the client library.
pub(super) struct LibraryClient {
    random: SeededRandom,
    library: SimulatedClient,
    workload: Workload,
    stream: Option<ClientId>,
    /// The stream of the latest question for the leader, by node.
    questions: BTreeMap<usize, ClientId>,
    pending: BTreeMap<u64, Pending>,
    pub(super) paused_until: Monotonic,
    /// Messages in the socket of a paused client.
    unread: Vec<Incoming>,
}

struct Pending {
    input: Input,
    is_write: bool,
    invoked_at: Monotonic,
}

impl LibraryClient {
    /// `number` is its number among all clients.
    pub(super) fn new(number: usize, limits: &synod_types::Limits, mut random: SeededRandom) -> Self {
        let library = SimulatedClient::new(random.ms(2_000, 4_000), random.below(u64::MAX));
        Self {
            library,
            workload: Workload::new(number, limits),
            random,
            stream: None,
            questions: BTreeMap::new(),
            pending: BTreeMap::new(),
            paused_until: Monotonic::default(),
            unread: Vec::new(),
        }
    }

    /// Whether no request is in flight.
    pub(super) fn is_done(&self) -> bool {
        self.pending.is_empty()
    }
}

impl World {
    /// The index of a client among those that use the library, if it is one.
    pub(super) fn library_client(&self, client: usize) -> Option<usize> {
        client.checked_sub(self.clients.len())
    }

    /// Wakes a client up and performs everything that is due.
    pub(super) fn run_library_client(&mut self, client: usize) -> Check {
        let again = self.now + self.random.ms(2, 20);
        self.schedule.at(again, Event::Client { client: self.clients.len() + client });
        if self.library_clients[client].paused_until > self.now {
            return Ok(());
        }
        for incoming in std::mem::take(&mut self.library_clients[client].unread) {
            self.library_receives(client, incoming);
        }
        if self.is_set_up && !self.faults_ended {
            self.use_library(client);
        }
        let endpoints = (0..self.nodes.len()).map(address).collect();
        let replicas = PartitionTopology { endpoints, ..PartitionTopology::default() };
        let (now, state) = (self.now, &mut self.library_clients[client]);
        let connects_to = state.library.tick(now, &replicas);
        if connects_to.is_some() || !state.library.is_connected() {
            let old = state.stream.take();
            old.into_iter().for_each(|old| self.break_stream(old));
        }
        if let Some(node) = connects_to.as_deref().and_then(node_at) {
            self.library_clients[client].stream = Some(self.connect(self.clients.len() + client, node));
        }
        while let Some(stream) = self.library_clients[client].stream
            && let Some(frame) = self.library_clients[client].library.next_frame(now)
        {
            self.send_requests(stream, frame.requests);
        }
        self.poll_leader(client, &replicas);
        self.take_library_answers(client)?;
        self.check_library_session(client)
    }

    /// Sends the question for the leader that the library has while its replica is silent.
    fn poll_leader(&mut self, client: usize, replicas: &PartitionTopology) {
        let question = self.library_clients[client].library.poll_leader(self.now, replicas);
        let Some((node, frame)) = question.and_then(|(to, frame)| Some((node_at(&to)?, frame))) else {
            return;
        };
        let stream = self.connect(self.clients.len() + client, node);
        if let Some(earlier) = self.library_clients[client].questions.insert(node, stream) {
            self.break_stream(earlier);
        }
        self.send_requests(stream, frame.requests);
    }

    /// Starts a random request.
    fn use_library(&mut self, client: usize) {
        let (now, think_ms) = (self.now, self.plan.think_ms);
        let state = &mut self.library_clients[client];
        if state.pending.len() >= IN_FLIGHT_MAX || !state.random.one_in(1 + think_ms / 20) {
            return;
        }
        let Some(kind) = state.random.pick(&KINDS) else { return };
        let request = state.workload.request(&mut state.random, SessionId(0), kind);
        let Some(input) = request.input(SessionId(0), 0) else { return };
        let deadline = now + state.random.ms(50, 12_000);
        let (id, is_write) = match request {
            ClientRequest::Command(command) => {
                (state.library.write(command.encode_to_vec().into(), deadline), true)
            }
            ClientRequest::Query(query) => {
                (state.library.read(query.encode_to_vec().into(), deadline), false)
            }
            _ => return,
        };
        state.pending.insert(id, Pending { input, is_write, invoked_at: now });
    }

    /// Delivers a message. A paused client reads it later.
    pub(super) fn deliver_to_library(&mut self, client: usize, incoming: Incoming) -> Check {
        if self.library_clients[client].paused_until > self.now {
            self.library_clients[client].unread.push(incoming);
            return Ok(());
        }
        self.library_receives(client, incoming);
        self.take_library_answers(client)
    }

    fn library_receives(&mut self, client: usize, incoming: Incoming) {
        let (now, state) = (self.now, &mut self.library_clients[client]);
        match incoming {
            Incoming::Reply { stream, tag, index, body, .. } if state.stream == Some(stream) => {
                let reply = Reply { tag, index: index.get(), body: Some(body) };
                state.library.receive(now, ServerFrame { replies: vec![reply], deliveries: Vec::new() });
            }
            Incoming::Reply { stream, tag, index, body, .. } => {
                if let Some((node, _)) = state.questions.iter().find(|(_, asked_on)| **asked_on == stream) {
                    let reply = Reply { tag, index: index.get(), body: Some(body) };
                    state.library.leader_polled(now, &address(*node), reply);
                }
            }
            Incoming::Broken { stream } if state.stream == Some(stream) => {
                state.stream = None;
                state.library.connection_lost(now);
            }
            _ => {}
        }
    }

    /// Records the outcomes that the library has reported.
    fn take_library_answers(&mut self, client: usize) -> Check {
        for (id, answer) in self.library_clients[client].library.take_answers() {
            let Some(pending) = self.library_clients[client].pending.remove(&id) else { continue };
            let (now, number) = (self.now, (self.clients.len() + client) as u64);
            let text = answer.as_ref().map(|response| response.index).map_err(ToString::to_string);
            self.trace.line(
                now,
                Endpoint::Client(self.clients.len() + client),
                format_args!("the library answers {:?} with {text:?}", pending.input),
            );
            if let Ok(Response { index, .. }) = &answer {
                // The index in a reply is that of the state, which can include later writes.
                let (invoked_at, index) = (pending.invoked_at, *index);
                self.recorder.answered.push(Answered {
                    session: number,
                    kind: Kind::Linearizable,
                    invoked_at,
                    returned_at: now,
                    index,
                });
            }
            let answer = answer.map(|response| response.result).map_err(Error::from);
            // A late duplicate of a rejected write is executed if its session is still open.
            let is_repeated = pending.is_write && self.plan.has(Fault::LateDuplicate);
            let returned = match Completion::of(answer.as_ref().cloned(), false) {
                Completion::NotExecuted if is_repeated => None,
                Completion::Returned(result) => Some(result),
                Completion::Unknown if pending.is_write => None,
                Completion::Unknown | Completion::NotExecuted => continue,
            };
            self.record_library_request(client, pending, returned)?;
        }
        Ok(())
    }

    fn record_library_request(
        &mut self,
        client: usize,
        pending: Pending,
        returned: Option<Result<bytes::Bytes, synod_types::ErrorCode>>,
    ) -> Check {
        let output = returned.map(|result| wire::answer(&pending.input, result)).transpose();
        let output = output.map_err(|error| Violation::new("replies", error.to_string()))?;
        if let Some(output) = &output {
            self.library_clients[client].workload.learn(output);
        }
        let Pending { input, invoked_at, .. } = pending;
        let (client, returned) =
            ((self.clients.len() + client) as u64, output.map(|output| (self.now, output)));
        self.recorder.operations.push(Operation { client, input, invoked_at, returned });
        Ok(())
    }

    /// While the library treats a session as alive, the session exists. Otherwise, a lock could have two holders.
    fn check_library_session(&self, client: usize) -> Check {
        let live = self.library_clients[client].library.live_session(self.now);
        let Some(session) = live.filter(|_| !self.plan.has(Fault::ClockJump)) else { return Ok(()) };
        let machine = self.checker.committed_log.machine();
        if machine.store().get(Table::Sessions, &session.get().to_be_bytes())?.is_some() {
            return Ok(());
        }
        let what = format!("the library treats session {session} as alive, which has ended");
        Err(Violation::new("sessions of the library", what))
    }

    /// Completes the recording: the outcome of the last requests stays unknown.
    pub(super) fn finish_library_recording(&mut self) -> Check {
        for client in 0..self.library_clients.len() {
            for pending in std::mem::take(&mut self.library_clients[client].pending).into_values() {
                if pending.is_write {
                    self.record_library_request(client, pending, None)?;
                }
            }
        }
        Ok(())
    }
}
