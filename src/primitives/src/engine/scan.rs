//! Scans: listings of many items from one snapshot, in chunks.

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::Scan;
use synod_storage::state::{Fault, KeyRange, StateRead, StateSnapshot, Table};
use synod_types::{Error, Position, PrimitiveId, PrimitiveKind};

use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::engine::registry;
use crate::engine::state_machine::{not_supported, state_machine};
use crate::kinds::keyspace::Reading;
use crate::records::item::Item;
use crate::records::keys::{self, Record};
use crate::records::purge;

/// Maximum number of items in a chunk.
const CHUNK_ITEMS: usize = 1_000;
/// Maximum size of a chunk in bytes. A single larger item gets a chunk of its own.
const CHUNK_BYTES: usize = 65_536;

/// A scan of one primitive type, implemented by its request message.
pub(crate) trait List {
    /// The response message of each chunk.
    type Chunk: Message;

    /// The items to return.
    fn selection(&self) -> Selection;

    /// An empty chunk.
    fn start(position: Position) -> Self::Chunk;

    /// Adds an item to a chunk.
    fn push(chunk: &mut Self::Chunk, key: Vec<u8>, item: Item) -> Outcome<()>;
}

/// The items that a scan returns.
pub(crate) struct Selection {
    pub(crate) prefix: String,
    /// The smallest key to return.
    pub(crate) start: String,
    /// The smallest key after the range.
    pub(crate) end: Option<String>,
    /// Maximum number of items; 0 means no limit.
    pub(crate) limit: u32,
}

/// A scan that its primitive type has accepted.
pub(crate) struct Listing {
    selection: Selection,
    read: ReadChunk,
}

impl Listing {
    pub(crate) fn of<L: List>(request: &L) -> Self {
        Self { selection: request.selection(), read: read::<L> }
    }
}

/// Validates a scan and prepares to read it from a snapshot, chunk by chunk. The chunks can be read on any thread.
///
/// `environment` must be that of the moment when the snapshot was taken. An item whose TTL has ended stays visible
/// until its timer has fired, as for all other reads.
///
/// # Errors
/// The inner error is the result of the scan: the primitive does not exist or has another type, or the scan is not
/// supported. [`Fault`] if the snapshot cannot be read.
pub fn scan(
    snapshot: Box<dyn StateSnapshot>,
    environment: Environment<'_>,
    scan: &Scan,
) -> Result<Result<ScanChunks, Error>, Fault> {
    let started = start(snapshot, &environment, scan);
    match started {
        Ok(chunks) => Ok(Ok(chunks)),
        Err(Failure::Rejected(error)) => Ok(Err(error)),
        Err(Failure::Fault(fault)) => Err(fault),
    }
}

fn start(
    snapshot: Box<dyn StateSnapshot>,
    environment: &Environment<'_>,
    Scan { primitive, must_exist, operation }: &Scan,
) -> Outcome<ScanChunks> {
    let operation = operation.as_ref().ok_or_else(not_supported)?;
    let kind = operation.kind().ok_or_else(not_supported)?;
    registry::check(&*snapshot, PrimitiveId(*primitive), kind, *must_exist)?;
    let primitive = registry::records_of(PrimitiveId(*primitive), kind);
    let view = View::new(&*snapshot, *environment, primitive);
    if kind == PrimitiveKind::Keyspace {
        let reading = Box::new(Reading::start(&view, operation)?);
        return Ok(ScanChunks { snapshot, source: Source::Keyspace(reading) });
    }
    let listing = state_machine(kind).scan(&view, operation)?;
    let cleared_before = purge::cleared_before(&view)?;
    let Selection { prefix, start, end, limit } = listing.selection;
    let key = |key: &str| keys::data(primitive, Record::Item, key.as_bytes());
    let mut range = keys::data_range(primitive, Record::Item, prefix.as_bytes()).starting_at(key(&start));
    if let Some(end) = end {
        range = range.ending_before(&key(&end));
    }
    let source = Source::Items {
        cleared_before,
        rest: Some(Rest { range, limit: if limit == 0 { u64::MAX } else { limit.into() } }),
        position: environment.position,
        read: listing.read,
    };
    Ok(ScanChunks { snapshot, source })
}

/// The part of a scan that is still to be read.
struct Rest {
    range: KeyRange,
    /// Maximum number of items, at least 1.
    limit: u64,
}

/// An encoded chunk, and the rest of the scan.
type Chunk = (Bytes, Option<Rest>);

/// Reads one chunk of a range. The last argument is the version before which items were cleared.
type ReadChunk = fn(&dyn StateRead, Rest, Position, u64) -> Outcome<Chunk>;

/// A scan in progress. It keeps its snapshot in memory.
pub struct ScanChunks {
    snapshot: Box<dyn StateSnapshot>,
    source: Source,
}

enum Source {
    Items {
        /// None at the end.
        rest: Option<Rest>,
        position: Position,
        /// Items with an earlier version were cleared.
        cleared_before: u64,
        read: ReadChunk,
    },
    Keyspace(Box<Reading>),
    Done,
}

impl ScanChunks {
    /// Returns the next chunk as an encoded response message, or none after the last chunk. There is at least one
    /// chunk. Chunks can be empty. A chunk has at most 64 KiB of keys and values, except if it
    /// contains a single larger item.
    ///
    /// # Errors
    /// [`Fault`] if the snapshot cannot be read.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, Fault> {
        let (chunk, is_last) = match &mut self.source {
            Source::Items { rest, position, cleared_before, read } => {
                let Some(unread) = rest.take() else { return Ok(None) };
                let (chunk, next) =
                    read(&*self.snapshot, unread, *position, *cleared_before).map_err(fault)?;
                *rest = next;
                (chunk, rest.is_none())
            }
            Source::Keyspace(reading) => (reading.next_chunk(&*self.snapshot), reading.is_done()),
            Source::Done => return Ok(None),
        };
        if is_last {
            self.source = Source::Done;
        }
        Ok(Some(chunk))
    }

    /// Whether the last chunk was returned.
    pub const fn is_done(&self) -> bool {
        matches!(self.source, Source::Done | Source::Items { rest: None, .. })
    }
}

fn fault(failure: Failure) -> Fault {
    match failure {
        Failure::Fault(fault) => fault,
        Failure::Rejected(error) => Fault::new(format!("a scan in progress was rejected: {error}")),
    }
}

/// Reads one chunk.
fn read<L: List>(
    store: &dyn StateRead,
    Rest { range, mut limit }: Rest,
    position: Position,
    cleared_before: u64,
) -> Outcome<Chunk> {
    let mut chunk = L::start(position);
    let (mut items, mut bytes) = (0, 0);
    let mut rest = None;
    for pair in store.scan(Table::Data, range.clone()) {
        let (key, stored) = pair?;
        bytes += key.len() + stored.len();
        if items == CHUNK_ITEMS || (items > 0 && bytes > CHUNK_BYTES) {
            rest = Some(Rest { range: range.starting_at(&*key), limit });
            break;
        }
        items += 1;
        let item = Item::decode(Bytes::from_owner(stored))?;
        if item.version.get() >= cleared_before && !item.is_missing() {
            L::push(&mut chunk, keys::subkey(&key).to_vec(), item)?;
            limit -= 1;
        }
        if limit == 0 {
            break;
        }
    }
    Ok((chunk.encode_to_vec().into(), rest))
}

#[cfg(test)]
mod tests {
    use synod_proto::map::v1::{ListRequest, ListResponse, PutRequest, PutResponse};
    use synod_proto::primitive::v1::command::Operation as Command;
    use synod_proto::primitive::v1::scan::Operation;
    use synod_storage::state::StateStore as _;
    use synod_types::ErrorCode;

    use super::*;
    use crate::testing::Machine;

    fn filled(keys: impl IntoIterator<Item = String>, value_bytes: usize) -> (Machine, PrimitiveId) {
        let mut machine = Machine::new();
        let map = machine.create(PrimitiveKind::Map, "m");
        for key in keys {
            let request = PutRequest { key, value: vec![7; value_bytes].into(), ..Default::default() };
            let _: PutResponse = machine.apply(map, Command::MapPut(request)).unwrap();
        }
        (machine, map)
    }

    fn start(machine: &Machine, map: PrimitiveId, prefix: &str) -> ScanChunks {
        let request = Scan {
            primitive: map.get(),
            must_exist: false,
            operation: Some(Operation::MapList(ListRequest { prefix: prefix.into(), ..Default::default() })),
        };
        scan(machine.store.snapshot(), machine.environment(), &request).unwrap().unwrap()
    }

    fn read_all(mut chunks: ScanChunks) -> Vec<ListResponse> {
        let mut read = Vec::new();
        while let Some(chunk) = chunks.next_chunk().unwrap() {
            read.push(ListResponse::decode(chunk).unwrap());
        }
        read
    }

    fn keys(chunks: &[ListResponse]) -> Vec<&str> {
        let entries = chunks.iter().flat_map(|chunk| &chunk.entries);
        entries.map(|entry| entry.key.as_str()).collect()
    }

    #[test]
    fn scan_returns_each_item_once_in_key_order_in_bounded_chunks() {
        let mut expected: Vec<_> = (0..2_500).map(|number| format!("k{number}")).collect();
        let (machine, map) = filled(expected.clone(), 10);
        expected.sort();
        let chunks = read_all(start(&machine, map, ""));
        assert_eq!(keys(&chunks), expected);
        let sizes: Vec<_> = chunks.iter().map(|chunk| chunk.entries.len()).collect();
        assert_eq!(sizes, [1_000, 1_000, 500]);
        let position = machine.environment().position.get();
        assert!(position == 2_500 && chunks.iter().all(|chunk| chunk.position == position));
    }

    #[test]
    fn chunk_size_is_bounded_except_for_a_single_large_item() {
        for (value_bytes, items_a_chunk) in [(30_000, 2), (100_000, 1)] {
            let (machine, map) = filled((0..4).map(|number| number.to_string()), value_bytes);
            let chunks = read_all(start(&machine, map, ""));
            assert_eq!(keys(&chunks), ["0", "1", "2", "3"]);
            assert!(chunks.iter().all(|chunk| chunk.entries.len() == items_a_chunk));
        }
    }

    #[test]
    fn is_done_is_true_after_the_last_chunk() {
        let (machine, map) = filled((0..1_000).map(|number| number.to_string()), 1);
        let mut chunks = start(&machine, map, "");
        assert!(!chunks.is_done());
        chunks.next_chunk().unwrap().unwrap();
        assert!(chunks.is_done());
    }

    #[test]
    fn scan_filters_by_prefix_and_returns_one_empty_chunk_without_items() {
        let (machine, map) = filled(["a", "ab", "abc", "b"].map(String::from), 1);
        assert_eq!(keys(&read_all(start(&machine, map, "ab"))), ["ab", "abc"]);
        let nothing = read_all(start(&machine, map, "x"));
        assert_eq!((nothing.len(), keys(&nothing).len()), (1, 0));
    }

    #[test]
    fn scan_begins_at_the_start_key_within_the_prefix() {
        let (machine, map) = filled(["a", "b", "ba", "bb", "c"].map(String::from), 1);
        let cases: [(&str, &[&str]); 3] = [("a", &["b", "ba", "bb"]), ("ba", &["ba", "bb"]), ("d", &[])];
        for (start, expected) in cases {
            let list = ListRequest { prefix: "b".into(), start: start.into(), ..Default::default() };
            assert_eq!(keys(&listed(&machine, map, list)), expected, "{start}");
        }
    }

    fn listed(machine: &Machine, map: PrimitiveId, list: ListRequest) -> Vec<ListResponse> {
        let request =
            Scan { primitive: map.get(), must_exist: false, operation: Some(Operation::MapList(list)) };
        read_all(scan(machine.store.snapshot(), machine.environment(), &request).unwrap().unwrap())
    }

    #[test]
    fn scan_stops_before_the_end_key_within_the_prefix() {
        let (machine, map) = filled(["a", "b", "ba", "bb", "c"].map(String::from), 1);
        let cases: [(&str, &[&str]); 3] = [("d", &["b", "ba", "bb"]), ("bb", &["b", "ba"]), ("", &[])];
        for (end, expected) in cases {
            let list = ListRequest { prefix: "b".into(), end: Some(end.into()), ..Default::default() };
            assert_eq!(keys(&listed(&machine, map, list)), expected, "{end}");
        }
    }

    #[test]
    fn scan_stops_at_its_limit_across_chunks() {
        let (machine, map) = filled((0..6).map(|number| number.to_string()), 30_000);
        let cases: [(u32, &[usize]); 3] = [(2, &[2]), (3, &[2, 1]), (9, &[2, 2, 2])];
        for (limit, expected) in cases {
            let chunks = listed(&machine, map, ListRequest { limit, ..Default::default() });
            let sizes: Vec<_> = chunks.iter().map(|chunk| chunk.entries.len()).collect();
            assert_eq!(sizes, expected, "{limit}");
        }
    }

    #[test]
    fn scan_reads_the_state_at_its_start_and_is_send() {
        let (mut machine, map) = filled(["a", "b"].map(String::from), 1);
        let chunks = start(&machine, map, "");
        let clear = Command::MapClear(synod_proto::map::v1::ClearRequest::default());
        let _: synod_proto::map::v1::ClearResponse = machine.apply(map, clear).unwrap();
        fn sent<T: Send>(value: T) -> T {
            value
        }
        assert_eq!(keys(&read_all(sent(chunks))), ["a", "b"]);
    }

    #[test]
    fn scan_rejects_missing_primitive_wrong_type_and_unknown_operation() {
        let mut machine = Machine::new();
        let set = machine.create(PrimitiveKind::Set, "s");
        for (primitive, code) in [(set, ErrorCode::Invalid), (PrimitiveId(1), ErrorCode::UnknownPrimitive)] {
            let request = Scan {
                primitive: primitive.get(),
                must_exist: true,
                operation: Some(Operation::MapList(ListRequest::default())),
            };
            let rejected = scan(machine.store.snapshot(), machine.environment(), &request).unwrap();
            assert_eq!(rejected.err().map(|error| error.code()), Some(code));
        }
        let unknown = scan(machine.store.snapshot(), machine.environment(), &Scan::default()).unwrap();
        assert_eq!(unknown.err().map(|error| error.code()), Some(ErrorCode::NotSupported));
    }
}
