//! The client of one partition without tasks, sockets and clocks, for the simulator of Synod.
//!
//! It consists of the parts that decide what to send, when and where: the pipeline (sessions, sequence numbers, retries) and
//! the route to the leader. The caller does what the task of a connection does otherwise.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use synod_proto::session::v1::{ClientFrame, Consistency, Reply, ServerFrame};
use synod_types::{Monotonic, SessionId};
use tokio::sync::oneshot;

use crate::connection::resolver::PartitionTopology;
use crate::error::Result;
use crate::partition::leader_poll::{self, Schedule};
use crate::partition::pipeline::{Answer, Pipeline, Request, SessionScope, Settings, Work};
use crate::partition::route::{Route, Target};

/// The response to a request.
#[derive(Clone, Debug)]
pub struct Response {
    /// The encoded response.
    pub result: Bytes,
    /// The index of the last command that the response reflects.
    pub index: u64,
}

/// The connection of a client.
#[derive(Debug)]
enum Connection {
    None { until: Monotonic },
    To(String),
}

/// A client of one partition.
#[derive(Debug)]
pub struct SimulatedClient {
    pipeline: Pipeline,
    route: Route,
    connection: Connection,
    poll: Option<Schedule>,
    answers: BTreeMap<u64, oneshot::Receiver<Result<Answer>>>,
    last_id: u64,
}

impl SimulatedClient {
    /// A client without a session. `seed` determines its random delays.
    pub fn new(session_timeout: Duration, seed: u64) -> Self {
        let settings = Settings::new(session_timeout, session_timeout / 4, "simulated".to_owned());
        Self {
            pipeline: Pipeline::new(settings, Arc::new(AtomicU64::new(0)), seed),
            route: Route::new(Target::Leader, seed),
            connection: Connection::None { until: Monotonic::default() },
            poll: None,
            answers: BTreeMap::new(),
            last_id: 0,
        }
    }

    /// Starts to execute an encoded command. Returns the ID of the request.
    pub fn write(&mut self, command: Bytes, deadline: Monotonic) -> u64 {
        self.submit(Work::Write { command, scope: SessionScope::Any }, deadline)
    }

    /// Starts a linearizable read with an encoded query. Returns the ID of the request.
    pub fn read(&mut self, query: Bytes, deadline: Monotonic) -> u64 {
        self.submit(Work::Read { query, consistency: Consistency::Linearizable }, deadline)
    }

    fn submit(&mut self, work: Work, deadline: Monotonic) -> u64 {
        self.last_id += 1;
        let (answer, answered) = oneshot::channel();
        let (id, deadline) = (self.last_id, Some(deadline));
        self.pipeline.submit(Request { id, work, deadline, answer: Some(answer), trace_id: None });
        self.answers.insert(id, answered);
        id
    }

    /// The requests that have an outcome now, in the order of their IDs.
    pub fn take_answers(&mut self) -> Vec<(u64, Result<Response>)> {
        let mut taken = Vec::new();
        self.answers.retain(|id, answered| {
            let Ok(answer) = answered.try_recv() else { return true };
            taken.push((*id, answer.map(|Answer { result, index, .. }| Response { result, index })));
            false
        });
        taken
    }

    /// The session that the client treats as alive, if any.
    pub fn live_session(&self, now: Monotonic) -> Option<SessionId> {
        let liveness = self.pipeline.live_session()?;
        (!liveness.has_ended() && liveness.validity().lost_at() > now).then(|| liveness.session())
    }

    /// Does what is due. Returns the address of the replica to connect to, if the client needs a new connection.
    pub fn tick(&mut self, now: Monotonic, replicas: &PartitionTopology) -> Option<String> {
        self.pipeline.tick(now);
        if self.pipeline.is_stalled(now) {
            self.connection_lost(now);
        }
        let Connection::None { until } = self.connection else { return None };
        if until > now || !self.pipeline.needs_connection() {
            return None;
        }
        let address = self.route.next(replicas)?;
        self.connection = Connection::To(address.clone());
        self.pipeline.connected(now);
        Some(address)
    }

    /// Whether the client uses a connection.
    pub const fn is_connected(&self) -> bool {
        matches!(self.connection, Connection::To(_))
    }

    /// The next frame to send on the connection.
    pub fn next_frame(&mut self, now: Monotonic) -> Option<ClientFrame> {
        self.pipeline.next_frame(now)
    }

    /// Handles a frame from the replica. The client can drop the connection because of it.
    pub fn receive(&mut self, now: Monotonic, frame: ServerFrame) {
        self.pipeline.receive(now, frame);
        let Connection::To(address) = &self.connection else { return };
        match self.pipeline.redirect() {
            None => self.route.succeeded(),
            Some(redirect) => {
                let wait = self.route.redirected(address, redirect.leader);
                self.disconnect(now + wait);
            }
        }
    }

    /// While its replica is silent, the client asks the others for the leader. Returns the address to ask now, and the frame for a
    /// new stream to it.
    pub fn poll_leader(
        &mut self,
        now: Monotonic,
        replicas: &PartitionTopology,
    ) -> Option<(String, ClientFrame)> {
        let Connection::To(silent) = &self.connection else { return None };
        let since = self.pipeline.silent_since()?;
        self.poll.take_if(|poll| poll.since() != since);
        let poll = self.poll.get_or_insert_with(|| Schedule::new(silent, since, self.last_id));
        Some((poll.next(now, &replicas.endpoints)?.address, leader_poll::question()))
    }

    /// Handles the reply of a replica to such a frame. The client can drop the connection because of it.
    pub fn leader_polled(&mut self, now: Monotonic, asked: &str, reply: Reply) {
        let since = self.pipeline.silent_since();
        let Some(poll) = self.poll.as_mut().filter(|poll| Some(poll.since()) == since) else { return };
        if poll.responded(now, asked)
            && let Connection::To(silent) = &self.connection
            && leader_poll::leader_in(reply).is_some_and(|leader| self.route.is_replaced(silent, leader))
        {
            self.disconnect(now);
        }
    }

    /// The connection has failed.
    pub fn connection_lost(&mut self, now: Monotonic) {
        if let Connection::To(address) = &self.connection {
            let wait = self.route.failed(address);
            self.disconnect(now + wait);
        }
    }

    fn disconnect(&mut self, until: Monotonic) {
        self.pipeline.disconnected(None);
        self.connection = Connection::None { until };
    }
}
