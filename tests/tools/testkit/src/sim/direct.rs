//! Requests that go straight to a replica, without a client or a session, and the primitives that only they use.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Delete, Options, Query};
use synod_proto::session::v1::{self as session, Consistency, Request, reply, request};
use synod_replica::{ClientId, Input, Tag};
use synod_types::{Error, PrimitiveId, PrimitiveKind};

use super::invariants::Violation;
use super::node::Mail;
use super::operations::creation;
use super::workload::APPLICATION;
use super::world::{Event, World};

/// Maximum time to wait for the result of a command.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Interval at which a reply is looked for.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Far above the numbers of the operator's requests.
const FIRST_ADMIN_REQUEST: u64 = 1 << 60;

/// What a connection with many direct requests has received.
#[derive(Debug, Default)]
pub(super) struct Received {
    /// The replies that have not been taken.
    pub(super) replies: Vec<(Tag, reply::Body)>,
    pub(super) events: usize,
}

/// A primitive that no client uses. No model covers it: the module that uses it checks it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) kind: PrimitiveKind,
    pub(super) purpose: Purpose,
}

/// What a [`Target`] is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Cache,
    Work,
    Transactions,
    /// It exists on the survivor of a recovery.
    Surviving,
    /// A recovery loses its creation.
    Lost,
}

impl Target {
    /// Whether a primitive is a target.
    pub(super) fn has_id(kind: PrimitiveKind, id: u64) -> bool {
        use Purpose::{Cache, Lost, Surviving, Transactions, Work};
        [Cache, Work, Transactions, Surviving, Lost]
            .into_iter()
            .any(|purpose| Self { kind, purpose }.id() == id)
    }

    pub(super) fn name(self) -> String {
        format!("{}-{:?}", self.kind.as_str(), self.purpose)
    }

    pub(super) fn id(self) -> u64 {
        PrimitiveId::of(APPLICATION, self.kind, &self.name()).get()
    }

    /// The command that creates the primitive with options.
    pub(super) fn create(self, options: OfType) -> Command {
        let options = Some(Options { of_type: Some(options) });
        self.command(Operation::Create(Create { options, ..creation(self.kind, self.name()) }))
    }

    /// A command for the existing primitive.
    pub(super) fn command(self, operation: Operation) -> Command {
        Command { primitive: self.id(), operation: Some(operation), ..Command::default() }
    }

    /// A command that creates the primitive if it does not exist.
    pub(super) fn first_use(self, operation: Operation) -> Command {
        Command { first_use: Some(creation(self.kind, self.name())), ..self.command(operation) }
    }

    pub(super) fn query(self, operation: Read) -> Query {
        Query { primitive: self.id(), operation: Some(operation), ..Query::default() }
    }
}

/// A command that changes nothing, so that even a full volume accepts it.
pub(super) fn pulse() -> Command {
    Target { kind: PrimitiveKind::Counter, purpose: Purpose::Work }.command(Operation::Delete(Delete {}))
}

/// The request for a command without a session.
pub(super) fn write(command: &Command) -> request::Body {
    request::Body::Propose(session::Propose { command: command.encode_to_vec().into(), ..Default::default() })
}

/// The request for a linearizable query.
pub(super) fn read(query: &Query) -> request::Body {
    let (consistency, query) = (Consistency::Linearizable as i32, query.encode_to_vec().into());
    request::Body::Query(session::Query { consistency, seen_index: 0, query })
}

impl World {
    /// Sends a request to a node. [`World::take_reply`] returns its reply.
    pub(super) fn send_direct(&mut self, node: usize, body: request::Body) -> ClientId {
        self.last_stream += 1;
        let client = self.last_stream;
        self.direct_replies.insert(client, None);
        let mail = Mail::Request(client, Request { tag: 1, body: Some(body) });
        let at = self.now + self.network.delay();
        self.schedule.at(at, Event::Arrival { node, incarnation: None, mail });
        client
    }

    /// Sends an administrative request to a node. [`World::take_admin_reply`] returns its reply.
    pub(super) fn send_direct_admin(&mut self, node: usize, input: impl FnOnce(u64) -> Input) -> u64 {
        let request = FIRST_ADMIN_REQUEST + self.admin_replies.len() as u64;
        self.admin_replies.insert(request, None);
        self.arrive(node, None, Mail::Input(input(request)));
        request
    }

    pub(super) fn take_admin_reply(&mut self, request: u64) -> Option<Result<u64, Error>> {
        self.admin_replies.get_mut(&request)?.take()
    }

    /// Keeps a reply if it belongs to a direct request.
    pub(super) fn keep_direct_reply(&mut self, client: ClientId, tag: Tag, body: &reply::Body) {
        if let Some(received) = self.direct_streams.get_mut(&client) {
            received.replies.push((tag, body.clone()));
        }
        if let Some(reply) = self.direct_replies.get_mut(&client) {
            *reply = Some(body.clone());
        }
    }

    /// The reply to a direct request, if it has arrived.
    pub(super) fn take_reply(&mut self, client: ClientId) -> Option<reply::Body> {
        self.direct_replies.get_mut(&client)?.take()
    }

    /// Sends a command to the leader until it has a result, and advances time. Returns `None` after a timeout. The command can
    /// be executed more than once.
    pub(super) fn execute(&mut self, command: &Command) -> Result<Option<Result<Bytes, Error>>, Violation> {
        let (deadline, mut sent) = (self.now + TIMEOUT, None);
        while self.now < deadline {
            if sent.is_none() {
                sent = self.leader().map(|leader| self.send_direct(leader, write(command)));
            }
            self.run_until(self.now + POLL_INTERVAL)?;
            match sent.and_then(|client| self.take_reply(client)) {
                Some(reply::Body::Result(response)) => return Ok(Some(Ok(response))),
                Some(reply::Body::Error(error)) if error.is_final => return Ok(Some(Err(error.into()))),
                Some(_) => sent = None,
                None => {}
            }
        }
        Ok(None)
    }
}
