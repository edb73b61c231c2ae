//! Client connections: they deliver in order and without loss until they break.

use synod_proto::session::v1::{Request, request};
use synod_replica::{ClientId, Input};
use synod_types::Monotonic;

use super::network::Endpoint;
use super::node::Mail;
use super::plan::Fault;
use super::world::{Event, Incoming, Stream, World};

/// The direction of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    ToNode,
    ToClient,
}

impl World {
    /// Opens a connection from a client to a node. Whether the node is running shows later.
    pub(super) fn connect(&mut self, client: usize, node: usize) -> ClientId {
        self.last_stream += 1;
        let incarnation = self.nodes[node].incarnation;
        let (last_arrival, read_until, is_broken) = ([self.now; 2], self.now, false);
        let stream = Stream { client, node, incarnation, is_broken, last_arrival, read_until };
        self.streams.insert(self.last_stream, stream);
        self.last_stream
    }

    /// The arrival time of a message sent now; `None` if the connection is broken or breaks because of it.
    fn arrival(&mut self, id: ClientId, way: Way) -> Option<Monotonic> {
        let stream = self.streams.get(&id)?;
        let (client, node, is_broken) = (stream.client, stream.node, stream.is_broken);
        if is_broken {
            return None;
        }
        let (client, node) = (Endpoint::Client(client), Endpoint::Node(node));
        let [delay, _] = match way {
            Way::ToNode => self.network.send(client, node),
            Way::ToClient => self.network.send(node, client),
        };
        let Some(delay) = delay else {
            self.break_stream(id);
            return None;
        };
        let last = self.streams.get_mut(&id)?.last_arrival.get_mut(way as usize)?;
        *last = (self.now + delay).max(Monotonic::from_nanos(last.as_nanos() + 1));
        Some(*last)
    }

    /// Schedules the report that events were sent. A client takes events off the wire in order, and some clients are so
    /// slow that new events have to wait.
    pub(super) fn read_events(&mut self, node: usize, id: ClientId, bytes: usize) {
        let slowest_ms = if self.random.one_in(8) { 4_000 } else { 20 };
        let wait = self.random.ms(0, slowest_ms);
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.read_until = stream.read_until.max(self.now) + wait;
        let (at, incarnation) = (stream.read_until, Some(self.nodes[node].incarnation));
        let mail = Mail::Input(Input::EventsSent(id, bytes));
        self.schedule.at(at, Event::Arrival { node, incarnation, mail });
    }

    /// Schedules the report that a reply was sent.
    pub(super) fn read_reply(&mut self, node: usize, id: ClientId, bytes: usize) {
        let (at, incarnation) = (self.now + self.random.ms(0, 20), Some(self.nodes[node].incarnation));
        let mail = Mail::Input(Input::RepliesSent(id, bytes));
        self.schedule.at(at, Event::Arrival { node, incarnation, mail });
    }

    /// Sends requests from a client.
    pub(super) fn send_requests(&mut self, id: ClientId, requests: Vec<Request>) {
        let Some(at) = self.arrival(id, Way::ToNode) else { return };
        let Some(Stream { node, incarnation, .. }) = self.streams.get(&id) else { return };
        let (node, incarnation) = (*node, *incarnation);
        let late = self.plan.has(Fault::LateDuplicate) && !self.faults_ended && self.random.one_in(10);
        if late && !requests.iter().any(is_without_session) {
            self.send_again(&requests);
        }
        for request in requests {
            let mail = Mail::Request(id, request);
            self.schedule.at(at, Event::Arrival { node, incarnation: Some(incarnation), mail });
        }
    }

    /// Delivers requests again, much later and to any node, without a client that waits for the reply.
    fn send_again(&mut self, requests: &[Request]) {
        self.count_fault(Fault::LateDuplicate);
        let node = self.random.below(self.nodes.len() as u64) as usize;
        let at = self.now + self.random.ms(10, 15_000);
        self.last_duplicate_at = at.max(self.last_duplicate_at);
        self.last_stream += 1;
        for request in requests {
            let mail = Mail::Request(self.last_stream, request.clone());
            self.schedule.at(at, Event::Arrival { node, incarnation: None, mail });
        }
    }

    pub(super) fn send_to_client(&mut self, id: ClientId, incoming: Incoming) {
        let Some(at) = self.arrival(id, Way::ToClient) else { return };
        let Some(client) = self.streams.get(&id).map(|stream| stream.client) else { return };
        self.schedule.at(at, Event::ToClient { client, incoming });
    }

    /// Breaks a connection. Each end notices it some time later.
    pub(super) fn break_stream(&mut self, id: ClientId) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_broken) else { return };
        stream.is_broken = true;
        let (client, node, incarnation) = (stream.client, stream.node, stream.incarnation);
        let noticed = [self.now + self.random.ms(1, 1_500), self.now + self.random.ms(1, 1_500)];
        let incoming = Incoming::Broken { stream: id };
        self.schedule.at(noticed[0], Event::ToClient { client, incoming });
        let mail = Mail::Input(Input::Disconnected(id));
        self.schedule.at(noticed[1], Event::Arrival { node, incarnation: Some(incarnation), mail });
    }

    /// Breaks all connections to a process that has ended.
    pub(super) fn break_streams_of(&mut self, node: usize) {
        let of_node = |stream: &&ClientId| self.streams[*stream].node == node;
        let broken: Vec<_> = self.streams.keys().filter(of_node).copied().collect();
        for id in broken {
            self.break_stream(id);
            self.streams.remove(&id);
        }
    }
}

/// Whether a request is a write without a session, which is executed each time it arrives.
fn is_without_session(request: &Request) -> bool {
    matches!(&request.body, Some(request::Body::Propose(propose)) if propose.session_id == 0)
}
