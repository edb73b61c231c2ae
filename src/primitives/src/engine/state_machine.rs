//! The interface of a primitive type, and the list of all types.

use std::borrow::Cow;

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::Usage;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_types::{AccessLevel, ErrorCode, LogTime, PrimitiveKind};

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::files::WithFiles;
use crate::engine::scan::Listing;
use crate::features::cache::CacheEntries;
use crate::features::moves::Move;
use crate::records::deadlines;
use crate::records::item::Item;
use crate::records::keys::Timer;

/// The state machine of a primitive type. A new type needs a folder with a [`StateMachine`], and a line here.
pub(crate) const fn state_machine(kind: PrimitiveKind) -> &'static dyn StateMachine {
    match kind {
        PrimitiveKind::Counter => &crate::kinds::counter::Counter,
        PrimitiveKind::Value => &crate::kinds::value::Value,
        PrimitiveKind::Map => &crate::kinds::map::Map,
        PrimitiveKind::Set => &crate::kinds::set::Set,
        PrimitiveKind::Lock => &crate::kinds::lock::Lock,
        PrimitiveKind::Election => &crate::kinds::election::LeaderElection,
        PrimitiveKind::MultiMap => &crate::kinds::multimap::MultiMap,
        PrimitiveKind::Hash => &crate::kinds::hash::Hash,
        PrimitiveKind::List => &crate::kinds::list::List,
        PrimitiveKind::IndexedMap => &crate::kinds::indexed_map::IndexedMap,
        PrimitiveKind::Queue => &crate::kinds::queue::Queue,
        PrimitiveKind::Semaphore => &crate::kinds::semaphore::Semaphore,
        PrimitiveKind::Keyspace => &crate::kinds::keyspace::Keyspace,
        PrimitiveKind::Stream => &crate::kinds::stream::Stream,
        PrimitiveKind::Bloom => &crate::kinds::bloom::Bloom,
        PrimitiveKind::HyperLogLog => &crate::kinds::hyperloglog::HyperLogLog,
        PrimitiveKind::CountMin => &crate::kinds::count_min::CountMin,
        PrimitiveKind::TopK => &crate::kinds::top_k::TopK,
        PrimitiveKind::TDigest => &crate::kinds::t_digest::TDigest,
        PrimitiveKind::Objects => &crate::kinds::objects::Objects,
    }
}

/// A primitive type. Every call is about one primitive of this type.
pub(crate) trait StateMachine: Sync {
    /// Executes a command of this type.
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes>;

    /// Executes a query of this type. A primitive that does not exist has no records.
    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes>;

    /// Checks options of this type, and applies them. The registry stores them. By default, the type has none.
    fn configure(&self, _: &mut Context<'_>, _previous: Option<&Options>, _: &Options) -> Outcome<()> {
        Err(not_supported())
    }

    /// The version of a [key](Self::key_of), or of the whole primitive. 0 if there is no data. See [`crate::features::versions`].
    fn version(&self, _: &View<'_>, _key: &str) -> Outcome<u64> {
        Err(crate::features::versions::unversioned())
    }

    /// Gives existing data the version of this command, and changes nothing else. By default, every command does that itself.
    fn renew_version(&self, _: &mut Context<'_>, _key: &str) -> Outcome<()> {
        Ok(())
    }

    /// Whether a command repeats the one that wrote the current version, and so changes nothing. By default, this is unknown.
    fn is_retry(&self, _: &View<'_>, _: &Command) -> Outcome<bool> {
        Ok(false)
    }

    /// How to move a value to another primitive, or `None` if there is no value. See [`crate::features::moves`].
    fn plan_move(&self, _: &View<'_>, _from_back: bool) -> Outcome<Option<Move>> {
        Err(not_supported())
    }

    /// The permission that a command requires. By default, it writes. Scans and watches only read.
    fn required_level(&self, _: &Command) -> AccessLevel {
        AccessLevel::Write
    }

    /// The permission that a query requires. By default, it reads.
    fn required_level_of_query(&self, _: &Query) -> AccessLevel {
        AccessLevel::Read
    }

    /// Whether a command can store data of clients. By default, it can. Other commands can use the reserve of a full
    /// partition: see [`crate::engine::quota`].
    fn adds_data(&self, _: &Command) -> bool {
        true
    }

    /// Whether a command that adds no data must succeed even if the reserve is used up. It must end something, so that it
    /// cannot grow the state again and again. By default, no command is like this.
    fn ends_something(&self, _: &Command) -> bool {
        false
    }

    /// How the type uses the tables with files. By default, it does not.
    fn files(&self) -> Option<&'static dyn WithFiles> {
        None
    }

    /// The work for each byte that a command or query reads, if the type computes with all of them. See [`crate::Meter`].
    fn work_per_byte(&self) -> u64 {
        0
    }

    /// The key that a command changes, for the audit log; several are separated by commas. By default, a command changes
    /// the whole primitive.
    fn key_of<'a>(&self, _: &'a Command) -> Cow<'a, str> {
        "".into()
    }

    /// The key that a query reads, for the audit log. By default, a query reads the whole primitive.
    fn key_of_query<'a>(&self, _: &'a Query) -> &'a str {
        ""
    }

    /// Returns what a scan of this type must read. By default, the type has no scans.
    fn scan(&self, _: &View<'_>, _: &Scan) -> Outcome<Listing> {
        Err(not_supported())
    }

    /// Whether the primitive holds data or requests of clients. A primitive that its first use has created is removed
    /// when this ends. A keyed type is always in use: no partition can tell whether it is empty on all others.
    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool>;

    /// Whether a command can end the use of the primitive. By default, it can.
    fn can_end_use(&self, _: &Command) -> bool {
        true
    }

    /// The counts of the type, and the size of its contents. See [`crate::features::usage`]. By default, it has neither.
    fn usage(&self, _: &View<'_>) -> Outcome<Usage> {
        Ok(Usage::default())
    }

    /// When the TTL of a key ends. By default, only the whole primitive can [expire](crate::features::expiry).
    fn deadline(&self, view: &View<'_>, key: &str) -> Outcome<Option<LogTime>> {
        Ok(deadlines::alarm(view)?.filter(|_| key.is_empty()).map(|timer| timer.deadline))
    }

    /// When the TTL of a field of a key ends. By default, keys have no fields.
    fn deadline_of_field(&self, _: &View<'_>, _key: &str, _field: &str) -> Outcome<Option<LogTime>> {
        Ok(None)
    }

    /// Deletes everything that the primitive stores, and emits the events of the removals.
    fn delete(&self, context: &mut Context<'_>) -> Outcome<()>;

    /// Runs the action of a timer that the primitive has set. By default, the type sets no timers.
    fn timer_fired(&self, _: &mut Context<'_>, _: Timer, _: Vec<u8>) -> Outcome<()> {
        Ok(())
    }

    /// Removes the subkeys that an ended session owned. By default, sessions own nothing.
    fn session_ended(&self, _: &mut Context<'_>, _: Vec<Vec<u8>>) -> Outcome<()> {
        Ok(())
    }

    /// The entries from a key on. Reads at most `max` records. Only for types that can be caches.
    fn entries(&self, _: &View<'_>, _from: &[u8], _max: usize) -> Outcome<CacheEntries> {
        Err(not_supported())
    }

    /// Removes an entry if it has this version, and emits the event of the eviction. Returns whether it was removed. Only for
    /// types that can be caches.
    fn evict(&self, _: &mut Context<'_>, _key: &[u8], _version: u64) -> Outcome<bool> {
        Err(not_supported())
    }

    /// Emits the event of an item that a clear has removed. Only for types that clear with [`crate::records::purge`].
    fn cleared(&self, _: &mut Context<'_>, _: Vec<u8>, _: Item) -> Outcome<()> {
        Err(Failure::unreadable("progress of a clear"))
    }
}

/// The rejection of an operation that this version does not know.
pub(crate) fn not_supported() -> Failure {
    Failure::rejected(ErrorCode::NotSupported, "this version of Synod does not support the operation")
}

/// Encodes a response, as it is stored and sent.
pub(crate) fn encode(response: Outcome<impl Message>) -> Outcome<Bytes> {
    response.map(|response| response.encode_to_vec().into())
}

#[cfg(test)]
mod tests {
    use prost::encoding::{WireType, encode_key};
    use synod_proto::primitive::v1 as wire;
    use synod_storage::state::StateStore as _;

    use super::*;
    use crate::testing::Machine;

    /// An encoded message with one empty field.
    fn empty(field: u32) -> Vec<u8> {
        let mut encoded = Vec::new();
        encode_key(field, WireType::LengthDelimited, &mut encoded);
        encoded.push(0);
        encoded
    }

    /// Field numbers in `command.proto` are 100 x primitive type + operation.
    #[test]
    fn each_type_supports_all_of_its_operations() {
        for kind in PrimitiveKind::ALL {
            let mut supported = 0;
            for field in 100 * kind.number()..100 * (kind.number() + 1) {
                let mut machine = Machine::new();
                let primitive = machine.create(kind, kind.as_str());
                let mut codes = Vec::new();
                if let Some(command) = wire::Command::decode(&*empty(field)).unwrap().operation {
                    assert_eq!(command.kind(), Some(kind));
                    codes.push(machine.apply::<()>(primitive, command).err());
                }
                if let Some(query) = wire::Query::decode(&*empty(field)).unwrap().operation {
                    assert_eq!(query.kind(), Some(kind));
                    codes.push(machine.query::<()>(primitive, query).err());
                }
                let scan =
                    wire::Scan { primitive: primitive.get(), ..wire::Scan::decode(&*empty(field)).unwrap() };
                if scan.operation.is_some() {
                    let started =
                        crate::scan(machine.store.snapshot(), machine.environment(), &scan).unwrap();
                    codes.push(started.err().map(|error| error.code()));
                }
                assert!(!codes.contains(&Some(ErrorCode::NotSupported)), "{kind}: field {field}");
                supported += codes.len();
            }
            assert!(supported > 1, "{kind} has no operations");
        }
    }
}
