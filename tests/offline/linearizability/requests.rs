//! Random requests with few keys, values and sessions, so that operations conflict.

use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::samples::{self, Draft, Samples, SeededRandom};
use synod_types::{PrimitiveKind, SessionId};

use crate::machine::{Request, primitive};

/// The composition of the requests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Mix {
    /// Whether TTLs and leases expire.
    pub(crate) ends: bool,
    /// Whether some requests affect all keys.
    pub(crate) joins: bool,
    /// Number of keys, 1 or 2.
    pub(crate) keys: usize,
    /// Whether a stream gets only valid commands for few consumers. Among all commands, two fetches of one consumer are rare.
    pub(crate) delivers: bool,
}

/// Generates requests for one primitive type.
pub(crate) struct Requests {
    kind: PrimitiveKind,
    delivers: bool,
    pub(crate) samples: Samples,
}

impl Requests {
    /// Histories are short, so they have more writes and shorter times than those of the simulator.
    pub(crate) fn new(kind: PrimitiveKind, mix: Mix) -> Self {
        let samples = Samples::new(samples::Mix {
            keys: if mix.keys == 1 { &["a"] } else { &["a", "b"] },
            map_weights: if mix.joins { [24, 4, 4, 1, 2, 1] } else { [6, 1, 1, 0, 0, 0] },
            set_weights: if mix.joins { [12, 8, 8, 1, 1, 1] } else { [3, 2, 2, 0, 0, 0] },
            parts_min: 0,
            ttl_one_in: if mix.ends { 2 } else { 0 },
            ttl_ms: (1, 20),
            lease_ms: (100, 100),
            wait_ms: 30,
            lock_delay_ms: 10,
            shares_request_ids: true,
            ..Default::default()
        });
        Self { kind, delivers: mix.delivers, samples }
    }

    pub(crate) fn next(&mut self, random: &mut SeededRandom) -> Request {
        let (kind, id) = (self.kind, primitive(self.kind));
        let session = SessionId(match kind {
            PrimitiveKind::Counter | PrimitiveKind::Value | PrimitiveKind::Map | PrimitiveKind::Set => 0,
            PrimitiveKind::Lock | PrimitiveKind::Election => random.between(901, 903),
            PrimitiveKind::Stream if self.delivers => {
                return Request::Command(SessionId(0), id, self.samples.stream_command(random));
            }
            _ => return self.sample(random),
        });
        let end = Request::EndSession(id, kind, session);
        match self.samples.request(random, session.get(), kind, false) {
            Draft::Query(QueryOperation::LockCheckFence(_)) if random.one_in(2) => end,
            Draft::Query(QueryOperation::ElectionGet(_)) if random.one_in(3) => end,
            Draft::Command(operation) => Request::Command(session, id, operation),
            Draft::Query(operation) => Request::Query(id, operation),
            Draft::Scan(operation) => Request::Scan(id, operation),
        }
    }

    /// A random request that the model covers. Every third one adds data.
    fn sample(&self, random: &mut SeededRandom) -> Request {
        let (kind, index, choice) = (self.kind, 9, random.below(3));
        loop {
            let mut number = |bound| if bound == 0 { 0 } else { random.below(bound) };
            let request = if choice == 0 {
                Request::Query(primitive(kind), self.samples.query(kind, index, &mut number).unwrap())
            } else {
                Request::Command(
                    SessionId(0),
                    primitive(kind),
                    self.samples.command(kind, index, &mut number).unwrap(),
                )
            };
            if request.is_modeled() && (choice != 1 || request.adds_data()) {
                return request;
            }
        }
    }
}
