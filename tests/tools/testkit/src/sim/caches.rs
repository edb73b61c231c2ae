//! The workload of caches: bursts of writes and reads that make the leader evict entries.

use synod_proto::primitive::v1::Eviction;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::eviction::Policy;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::{hash, map};
use synod_types::PrimitiveKind;

use super::direct::{Purpose, Target, read, write};
use super::world::World;

pub(super) const MAP: Target = Target { kind: PrimitiveKind::Map, purpose: Purpose::Cache };
pub(super) const HASH: Target = Target { kind: PrimitiveKind::Hash, purpose: Purpose::Cache };

/// The limit of each cache.
pub(super) const ENTRIES_MAX: u64 = 3;

/// Number of different keys.
const KEYS: u64 = 12;

impl World {
    /// Sends the leader a burst of requests for one cache. The first burst that arrives determines its policy.
    pub(super) fn fill_cache(&mut self) {
        let Some(leader) = self.leader() else { return };
        let policies = [Policy::LeastRecentlyUsed, Policy::LeastFrequentlyUsed, Policy::Oldest];
        let policy = self.random.pick(&policies).unwrap_or_default().into();
        let eviction = Some(Eviction { max_entries: ENTRIES_MAX, policy, ..Eviction::default() });
        let is_map = self.random.one_in(2);
        let create = if is_map {
            MAP.create(OfType::Map(map::v1::Options { eviction }))
        } else {
            HASH.create(OfType::Hash(hash::v1::Options { eviction }))
        };
        self.send_direct(leader, write(&create));
        for _ in 0..self.random.between(4, 12) {
            let key = self.random.below(KEYS).to_string();
            let request = match (is_map, self.random.one_in(4)) {
                (true, true) => {
                    read(&MAP.query(Read::MapGet(map::v1::GetRequest { key, ..Default::default() })))
                }
                (false, true) => {
                    read(&HASH.query(Read::HashGet(hash::v1::GetRequest { key, ..Default::default() })))
                }
                (true, false) => {
                    write(&MAP.command(Operation::MapPut(map::v1::PutRequest { key, ..Default::default() })))
                }
                (false, false) => {
                    let fields = vec![hash::v1::Field { name: "field".to_owned(), ..Default::default() }];
                    let set = hash::v1::SetRequest { key, fields, ..Default::default() };
                    write(&HASH.command(Operation::HashSet(set)))
                }
            };
            self.send_direct(leader, request);
        }
    }
}
