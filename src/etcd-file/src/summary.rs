//! Compares two keyspaces without keeping them in memory.

use prost::Message as _;
use synod_proto::keyspace::v1::record::Item;
use xxhash_rust::xxh3::xxh3_64;

/// The current keys, the leases, the users and the roles of a keyspace, in any order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The keys with their values, revisions, version numbers and leases.
    pub keys: Part,
    /// The leases with their TTLs.
    pub leases: Part,
    /// The users with their passwords and roles.
    pub users: Part,
    /// The roles with their permissions.
    pub roles: Part,
}

/// The items of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Their number.
    pub count: u64,
    /// The sum of their hashes.
    sum: u64,
}

impl Part {
    pub(crate) const fn add(&mut self, hash: u64) {
        self.count += 1;
        self.sum = self.sum.wrapping_add(hash);
    }
}

impl Summary {
    /// Adds an item. Add only the current version of each key.
    pub fn add(&mut self, item: &Item) {
        let part = match item {
            Item::Version(_) => &mut self.keys,
            Item::Lease(_) => &mut self.leases,
            Item::User(_) => &mut self.users,
            Item::Role(_) => &mut self.roles,
        };
        part.add(hash(item));
    }

    /// The parts with their names.
    pub const fn parts(&self) -> [(&'static str, Part); 4] {
        [("keys", self.keys), ("leases", self.leases), ("users", self.users), ("roles", self.roles)]
    }
}

pub(crate) fn hash(item: &Item) -> u64 {
    xxh3_64(&match item {
        Item::Version(version) => version.encode_to_vec(),
        Item::Lease(lease) => lease.encode_to_vec(),
        Item::User(user) => user.encode_to_vec(),
        Item::Role(role) => role.encode_to_vec(),
    })
}
