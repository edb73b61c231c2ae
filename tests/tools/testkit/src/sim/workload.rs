//! The random workload of the clients: all primitive types, with few keys, so that operations conflict.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Query, Scan};
use synod_proto::samples::{Draft, Mix, Samples};
use synod_types::{Limits, PrimitiveId, PrimitiveKind, SessionId};

use super::kinds::profile;
use super::operations::{KEYS, RETAINING_STREAMS, create, reads_of_all};
use super::random::SeededRandom;
use crate::linearizability::models::primitives::Output;
use crate::oracle::watch::{Filter, Keys};

pub(super) const APPLICATION: &str = "simulated";

/// The end of every value that has a TTL, and the metadata of every lock request with a maximum wait time.
pub(super) const EXPIRES: &str = " expires";

/// Size of a request with the largest values, in addition to the three values that a transaction can have.
const REQUEST_OVERHEAD_BYTES: u64 = 1_000;

/// Number of primitives of each type.
const PRIMITIVES_PER_TYPE: u64 = 2;

/// The number of the primitive with a restricted workload, for each type.
const RESTRICTED: u64 = 1;

/// Whether the workload of a primitive is restricted, so that more guarantees can be checked: a counter that is only
/// incremented and decremented, or a lock without forced releases.
pub(super) fn is_restricted(id: PrimitiveId) -> bool {
    PrimitiveKind::ALL.into_iter().any(|kind| primitive(kind, RESTRICTED).0 == id)
}

/// A client request.
#[derive(Clone, Debug)]
pub(super) enum ClientRequest {
    /// Creates a primitive.
    Create(Command),
    /// A write.
    Command(Command),
    /// A linearizable read.
    Query(Query),
    /// A sequential read.
    Sequential(Query),
    /// A linearizable listing.
    Scan(Scan),
    /// A listing that reflects everything that the client has seen.
    SequentialScan(Scan),
    /// A write without a session. It is executed each time it arrives.
    WithoutSession(Command),
    /// A write to a primitive that is often deleted. The models do not cover it.
    Deleted(Command),
}

impl ClientRequest {
    pub(super) const fn is_write(&self) -> bool {
        matches!(self, Self::Create(_) | Self::Command(_) | Self::WithoutSession(_) | Self::Deleted(_))
    }

    /// Whether the session makes sure that the request is executed once.
    pub(super) const fn is_in_session(&self) -> bool {
        self.is_write() && !matches!(self, Self::WithoutSession(_))
    }

    pub(super) const fn is_sequential(&self) -> bool {
        matches!(self, Self::Sequential(_) | Self::SequentialScan(_))
    }
}

/// Generates requests for one client, and reuses versions and fencing tokens from replies.
#[derive(Debug)]
pub(super) struct Workload {
    client: usize,
    created: BTreeSet<u64>,
    /// The remaining reads after the faults have ended.
    final_reads: Vec<Query>,
    is_reading_back: bool,
    /// Whether the client sends sequential reads after the final reads.
    pub(super) keeps_reading: bool,
    /// Whether many requests push and move messages. A move reads its payload, so damage to that blocks its entry.
    pub(super) moves_messages: bool,
    /// The command that continues an earlier one.
    pub(super) follow_up: Option<Command>,
    samples: Samples,
}

pub(super) fn primitive(kind: PrimitiveKind, number: u64) -> (PrimitiveId, String) {
    let name = format!("{}-{number}", kind.as_str());
    (PrimitiveId::of(APPLICATION, kind, &name), name)
}

/// All primitives of the simulation.
pub(super) fn primitives() -> Vec<(PrimitiveKind, PrimitiveId, String)> {
    let numbered = |kind| {
        (0..PRIMITIVES_PER_TYPE).map(move |number| {
            let (id, name) = primitive(kind, number);
            (kind, id, name)
        })
    };
    PrimitiveKind::ALL.into_iter().flat_map(numbered).collect()
}

/// The streams that remove messages. They are not among [`primitives`].
pub(super) fn retaining_streams() -> [(PrimitiveKind, PrimitiveId, String); 3] {
    let kind = PrimitiveKind::Stream;
    RETAINING_STREAMS.map(|name| (kind, PrimitiveId::of(APPLICATION, kind, name), name.to_owned()))
}

/// The primitives that are created before they are used. The first use creates the others. Some of them disappear when
/// they are no longer in use.
fn created_early() -> impl Iterator<Item = (PrimitiveKind, PrimitiveId, String)> {
    let is_first = |kind, id| primitive(kind, 0).0 == id;
    primitives()
        .into_iter()
        .filter(move |(kind, id, _)| kind.is_keyed() || is_first(*kind, *id))
        .chain(retaining_streams())
}

impl Workload {
    pub(super) fn new(client: usize, limits: &Limits) -> Self {
        Self {
            client,
            created: BTreeSet::new(),
            final_reads: Vec::new(),
            is_reading_back: false,
            keeps_reading: false,
            moves_messages: false,
            follow_up: None,
            samples: Samples::new(Mix {
                keys: &KEYS,
                value_prefix: format!("{client}/"),
                value_bytes_max: Some((limits.request_bytes - REQUEST_OVERHEAD_BYTES) / 3),
                expiry_mark: EXPIRES,
                ..Mix::default()
            }),
        }
    }

    /// Records that a primitive was created. Returns whether all that must be created early exist.
    pub(super) fn created(&mut self, command: &Command) -> bool {
        self.created.insert(command.primitive);
        self.created.len() >= created_early().count()
    }

    /// Records versions and fencing tokens from a reply.
    pub(super) fn learn(&mut self, output: &Output) {
        self.samples.learn(output.version());
    }

    /// The next request. After the faults have ended, the first client reads everything back, and no client writes.
    pub(super) fn next(
        &mut self,
        random: &mut SeededRandom,
        session: SessionId,
        is_set_up: bool,
        faults_ended: bool,
    ) -> Option<ClientRequest> {
        if !is_set_up {
            return self.create(random);
        }
        if self.keeps_reading {
            let (kind, id, _) = random.pick(&primitives())?;
            return random.pick(&reads_of_all(kind, id)).map(ClientRequest::Sequential);
        }
        if faults_ended {
            return self.next_final_read();
        }
        if let Some(command) = self.follow_up.take_if(|_| random.one_in(2)) {
            return Some(ClientRequest::Command(command));
        }
        if self.moves_messages && random.one_in(3) {
            return Some(self.push_or_move(random, session));
        }
        if random.one_in(12) {
            let (_, id, _) = random.pick(&retaining_streams())?;
            let operation = Some(self.samples.stream_command(random));
            let command = Command { primitive: id.get(), operation, ..Default::default() };
            return Some(self.guarded(random, ClientRequest::Command(command)));
        }
        let kind = random.pick(&PrimitiveKind::ALL)?;
        if random.one_in(12) {
            let request = self.request_to_deleted(random, session, kind);
            return Some(self.guarded(random, request));
        }
        let request = self.request(random, session, kind);
        Some(match self.guarded(random, request) {
            ClientRequest::Command(command) if random.one_in(8) && !profile(kind).needs_session => {
                ClientRequest::WithoutSession(command)
            }
            request => request,
        })
    }

    /// Adds a fence guard to some writes. A guarded primitive never disappears, so those that can get fewer guards.
    fn guarded(&mut self, random: &mut SeededRandom, mut request: ClientRequest) -> ClientRequest {
        if let ClientRequest::Command(command) | ClientRequest::Deleted(command) = &mut request
            && random.one_in(if is_restricted(PrimitiveId(command.primitive)) { 16 } else { 4 })
        {
            command.guard = Some(self.samples.guard(random));
        }
        request
    }

    /// A random request to a primitive of this type.
    pub(super) fn request(
        &mut self,
        random: &mut SeededRandom,
        session: SessionId,
        kind: PrimitiveKind,
    ) -> ClientRequest {
        let number = random.below(PRIMITIVES_PER_TYPE);
        let draft = self.samples.request(random, session.get(), kind, number == RESTRICTED);
        ClientRequest::of(draft, kind, number, random)
    }

    /// A random push to a queue, or a move between two.
    fn push_or_move(&mut self, random: &mut SeededRandom, session: SessionId) -> ClientRequest {
        loop {
            let request = self.request(random, session, PrimitiveKind::Queue);
            if let ClientRequest::Command(command) = &request
                && matches!(command.operation, Some(Operation::QueuePush(_) | Operation::QueueMove(_)))
            {
                return request;
            }
        }
    }

    /// Creates, uses or deletes a primitive that no other request uses.
    fn request_to_deleted(
        &mut self,
        random: &mut SeededRandom,
        session: SessionId,
        kind: PrimitiveKind,
    ) -> ClientRequest {
        let (id, name) = primitive(kind, PRIMITIVES_PER_TYPE);
        let operation = match self.samples.request(random, session.get(), kind, false) {
            Draft::Command(operation) if random.one_in(2) => operation,
            _ if random.one_in(3) => Operation::Delete(Default::default()),
            _ => create(kind, name),
        };
        ClientRequest::Deleted(Command {
            primitive: id.get(),
            operation: Some(operation),
            ..Default::default()
        })
    }

    /// Creation is idempotent, so primitives are requested again until they are known to exist.
    fn create(&self, random: &mut SeededRandom) -> Option<ClientRequest> {
        let missing = created_early().filter(|(_, id, _)| !self.created.contains(&id.get()));
        let (kind, id, name) = random.pick(&missing.collect::<Vec<_>>())?;
        let operation = Some(create(kind, name));
        Some(ClientRequest::Create(Command { primitive: id.get(), operation, ..Default::default() }))
    }

    /// Reads everything. The last reads resolve writes with unknown outcomes.
    fn next_final_read(&mut self) -> Option<ClientRequest> {
        if self.client != 0 {
            return None;
        }
        if !self.is_reading_back {
            self.is_reading_back = true;
            self.final_reads =
                primitives().into_iter().flat_map(|(kind, id, _)| reads_of_all(kind, id)).collect();
        }
        self.final_reads.pop().map(ClientRequest::Query)
    }

    /// Whether all final reads have been sent.
    pub(super) fn has_read_everything(&self) -> bool {
        self.client != 0 || (self.is_reading_back && self.final_reads.is_empty())
    }

    /// The filter for a client's watch.
    pub(super) fn filter(&self, random: &mut SeededRandom) -> Filter {
        let all = primitives();
        let place = random.below(all.len() as u64) as usize;
        let primitive = all.get(place).map_or(0, |(_, id, _)| id.get());
        let key = Bytes::from_static(random.pick(&KEYS).unwrap_or("a").as_bytes());
        let keys = match random.below(4) {
            0 => Keys::Exactly(key),
            1 => Keys::Prefix(key),
            _ => Keys::All,
        };
        Filter { primitive, keys }
    }
}
