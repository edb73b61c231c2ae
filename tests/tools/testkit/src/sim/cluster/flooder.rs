//! An application that makes calls at a fixed rate, however the partition answers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::map::v1::{GetRequest, PutRequest};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, query};
use synod_proto::session::v1::{Propose, reply, request};
use synod_replica::Tag;
use synod_types::{Error, ErrorCode, Monotonic, PrimitiveKind, Reason};

use super::connection::{Connection, Owned};
use crate::sim::world::World;

pub(super) const NAME: &str = "flooder";

const MAP: Owned = Owned(NAME, PrimitiveKind::Map);

/// How often a call is sent before it is given up, if it has a session.
const ATTEMPTS_MAX: u32 = 3;

/// The calls of a flood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    SmallWrites,
    LargeWrites,
    Reads,
    Watches,
    /// Puts of new keys, beyond the limit of the application.
    FillsApplication,
    /// Puts of new keys, beyond the limit of the partition.
    FillsPartition,
}

impl Load {
    pub(super) const fn of(seed: u64) -> Self {
        use Load::{FillsApplication, FillsPartition, LargeWrites, Reads, SmallWrites, Watches};
        [SmallWrites, LargeWrites, Reads, Watches, FillsApplication, FillsPartition][(seed % 6) as usize]
    }

    pub(super) const fn is_write(self) -> bool {
        !matches!(self, Self::Reads | Self::Watches)
    }

    /// The error of the puts that no longer fit.
    pub(super) const fn limit(self) -> Option<Reason> {
        match self {
            Self::FillsApplication => Some(Reason::ApplicationFull),
            Self::FillsPartition => Some(Reason::PartitionFull),
            _ => None,
        }
    }

    /// The put with this number. The one with number 0 has the key that is read.
    pub(super) fn put(self, number: u64) -> Command {
        let bytes = match self {
            Self::Reads | Self::Watches => 100,
            // The capacity omits the headers of entries. Beside a smaller value, they take a sixth of the disk's time.
            Self::SmallWrites => 400,
            Self::FillsApplication | Self::FillsPartition => 1_000,
            Self::LargeWrites => 8_000,
        };
        let key = if self.limit().is_some() { number } else { 0 }.to_string();
        let value = Bytes::from(vec![b'v'; bytes]);
        MAP.command(Operation::MapPut(PutRequest { key, value, ..Default::default() }))
    }
}

/// What a caller does after its timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Temper {
    Waits,
    Cancels,
    /// Each call has its own connection, as a unary call.
    Disconnects,
    /// The call is sent again, a write with the same number in its session.
    Retries,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Manner {
    pub(super) load: Load,
    pub(super) temper: Temper,
    pub(super) timeout: Duration,
    pub(super) calls_per_tick: u64,
    /// 0 for none.
    pub(super) session_id: u64,
}

/// How the calls have ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) succeeded: u64,
    /// They were executed in time, but did not fit below the limit.
    pub(super) over_limit: u64,
    pub(super) pushed_back: u64,
    pub(super) given_up: u64,
    /// The first error that neither the load nor a new leader explains.
    pub(super) unexpected: Option<Error>,
}

struct Call {
    /// The key of its connection, and the tag of its last attempt.
    attempt: (u64, Tag),
    attempts: u32,
    deadline: Monotonic,
}

pub(super) struct Flooder {
    pub(super) manner: Manner,
    pub(super) tally: Tally,
    /// By the number of their call, or 0 for the one that all calls share.
    connections: BTreeMap<u64, Connection>,
    calls: BTreeMap<u64, Call>,
    numbers: BTreeMap<(u64, Tag), u64>,
    last_number: u64,
}

impl Flooder {
    pub(super) fn new(manner: Manner) -> Self {
        Self {
            manner,
            tally: Tally::default(),
            connections: BTreeMap::new(),
            calls: BTreeMap::new(),
            numbers: BTreeMap::new(),
            last_number: 0,
        }
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Takes replies, handles timeouts, and makes the calls of one tick.
    pub(super) fn act(&mut self, world: &mut World) {
        let mut replies = Vec::new();
        for (key, connection) in &self.connections {
            replies.extend(connection.take_replies(world).into_iter().map(|(tag, body)| ((*key, tag), body)));
        }
        for (attempt, body) in replies {
            if let Some(&number) = self.numbers.get(&attempt) {
                let is_watching = matches!(body, reply::Body::Watching(_));
                self.count(body);
                self.end(world, number, is_watching);
            }
        }
        if self.connections.values().any(|it| !it.reaches_leader(world)) {
            self.disconnect(world);
        }
        let is_late = |call: &Call| self.manner.temper != Temper::Waits && call.deadline <= world.now;
        let late: Vec<_> =
            self.calls.iter().filter(|(_, it)| is_late(it)).map(|(number, _)| *number).collect();
        for number in late {
            self.time_out(world, number);
        }
        for _ in 0..self.manner.calls_per_tick {
            self.last_number += 1;
            self.send(world, self.last_number, 1);
        }
    }

    /// Ends all calls and watches.
    pub(super) fn disconnect(&mut self, world: &mut World) {
        self.calls.clear();
        self.numbers.clear();
        for connection in std::mem::take(&mut self.connections).into_values() {
            connection.close(world);
        }
    }

    fn count(&mut self, body: reply::Body) {
        let reply::Body::Error(error) = body else {
            self.tally.succeeded += 1;
            return;
        };
        // The stored result that answers a retry has the code of an error, but not its reason.
        let is_stored = error.is_final && ErrorCode::from_number(error.code) == ErrorCode::ResourceExhausted;
        let error = Error::from(error);
        match error.reason() {
            Some(Reason::TooManyRequests) => self.tally.pushed_back += 1,
            Some(reason) if Some(reason) == self.manner.load.limit() => self.tally.over_limit += 1,
            None if is_stored && self.manner.load.limit().is_some() => self.tally.over_limit += 1,
            _ if matches!(error.code(), ErrorCode::NotLeader | ErrorCode::Unavailable) => {}
            _ => drop(self.tally.unexpected.get_or_insert(error)),
        }
    }

    fn time_out(&mut self, world: &mut World, number: u64) {
        let Call { attempt, attempts, .. } = self.calls[&number];
        let retries = self.manner.temper == Temper::Retries && attempts < ATTEMPTS_MAX;
        // Only the retry of a write can take the place of its original.
        let joins = retries && self.manner.load.is_write();
        if let Some(shared) = self.connections.get_mut(&0).filter(|_| !joins) {
            shared.cancel(world, attempt.1);
        }
        if retries {
            self.numbers.remove(&attempt);
            return self.send(world, number, attempts + 1);
        }
        self.tally.given_up += 1;
        self.end(world, number, false);
    }

    fn end(&mut self, world: &mut World, number: u64, keeps_connection: bool) {
        if let Some(call) = self.calls.remove(&number) {
            self.numbers.remove(&call.attempt);
        }
        if !keeps_connection && let Some(own) = self.connections.remove(&number) {
            own.close(world);
        }
    }

    fn send(&mut self, world: &mut World, number: u64, attempts: u32) {
        let key = if self.manner.temper == Temper::Disconnects { number } else { 0 };
        let Some(mut connection) = self.connections.remove(&key).or_else(|| Connection::open(world)) else {
            return;
        };
        let attempt = (key, connection.send(world, self.request(number)));
        self.connections.insert(key, connection);
        self.numbers.insert(attempt, number);
        self.calls.insert(number, Call { attempt, attempts, deadline: world.now + self.manner.timeout });
    }

    fn request(&self, number: u64) -> request::Body {
        let Manner { load, session_id, .. } = self.manner;
        match load {
            Load::Reads => {
                MAP.read(query::Operation::MapGet(GetRequest { key: "0".into(), ..Default::default() }))
            }
            Load::Watches => MAP.watch(),
            _ => {
                let oldest = self.calls.keys().next().map_or(number, |it| number.min(*it));
                let (sequence, acknowledged) = if session_id == 0 { (0, 0) } else { (number, oldest - 1) };
                let command = load.put(number).encode_to_vec().into();
                request::Body::Propose(Propose { session_id, sequence, acknowledged, command })
            }
        }
    }
}
