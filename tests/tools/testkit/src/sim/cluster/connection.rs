//! The connection of a scripted client to the leader. It has many requests in flight, and keeps their order.

use std::time::Duration;

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create, Query, query};
use synod_proto::session::v1::{CancelWatch, Request, Watch, reply, request};
use synod_replica::{ClientId, Input, Tag};
use synod_types::{PrimitiveId, PrimitiveKind};

use crate::sim::direct::{Received, read};
use crate::sim::node::Mail;
use crate::sim::operations::creation;
use crate::sim::world::{Event, World};

const DELAY: Duration = Duration::from_micros(200);

/// A primitive of a scripted client: its application and its type.
#[derive(Clone, Copy)]
pub(super) struct Owned(pub(super) &'static str, pub(super) PrimitiveKind);

impl Owned {
    fn id(self) -> u64 {
        PrimitiveId::of(self.0, self.1, self.1.as_str()).get()
    }

    /// A command that creates the primitive if it does not exist.
    pub(super) fn command(self, operation: Operation) -> Command {
        let create = Create { application: self.0.into(), ..creation(self.1, self.1.as_str().to_owned()) };
        Command {
            primitive: self.id(),
            first_use: Some(create),
            operation: Some(operation),
            ..Command::default()
        }
    }

    pub(super) fn read(self, operation: query::Operation) -> request::Body {
        read(&Query { primitive: self.id(), operation: Some(operation), ..Query::default() })
    }

    pub(super) fn watch(self) -> request::Body {
        request::Body::Watch(Watch { primitive: self.id(), ..Watch::default() })
    }
}

pub(super) struct Connection {
    client: ClientId,
    node: usize,
    incarnation: u64,
    last_tag: Tag,
}

impl Connection {
    /// Connects to the leader, if there is one.
    pub(super) fn open(world: &mut World) -> Option<Self> {
        let node = world.leader()?;
        world.last_stream += 1;
        world.direct_streams.insert(world.last_stream, Received::default());
        Some(Self {
            client: world.last_stream,
            node,
            incarnation: world.nodes[node].incarnation,
            last_tag: 0,
        })
    }

    /// Whether its process still runs and leads.
    pub(super) fn reaches_leader(&self, world: &World) -> bool {
        world.leader() == Some(self.node) && world.nodes[self.node].incarnation == self.incarnation
    }

    pub(super) fn send(&mut self, world: &mut World, body: request::Body) -> Tag {
        self.last_tag += 1;
        self.post(world, Mail::Request(self.client, Request { tag: self.last_tag, body: Some(body) }));
        self.last_tag
    }

    /// Ends a watch, or gives up a request.
    pub(super) fn cancel(&mut self, world: &mut World, tag: Tag) {
        self.send(world, request::Body::CancelWatch(CancelWatch { watch: tag }));
    }

    pub(super) fn take_replies(&self, world: &mut World) -> Vec<(Tag, reply::Body)> {
        world
            .direct_streams
            .get_mut(&self.client)
            .map(|it| std::mem::take(&mut it.replies))
            .unwrap_or_default()
    }

    /// The number of events that its watches have received since the previous call.
    pub(super) fn take_events(&self, world: &mut World) -> usize {
        world.direct_streams.get_mut(&self.client).map_or(0, |it| std::mem::take(&mut it.events))
    }

    pub(super) fn close(self, world: &mut World) {
        world.direct_streams.remove(&self.client);
        self.post(world, Mail::Input(Input::Disconnected(self.client)));
    }

    fn post(&self, world: &mut World, mail: Mail) {
        let arrival = Event::Arrival { node: self.node, incarnation: Some(self.incarnation), mail };
        world.schedule.at(world.now + DELAY, arrival);
    }
}
