//! Format of every key and value that this crate persists. Keep this page complete.
//!
//! Integers in keys are big-endian, so byte order is numeric order. Every value starts with a format byte. Every format
//! that was ever written stays readable.
//!
//! A *subkey* is the part of a key that the primitive type defines.
//!
//! | table | key | value | written by |
//! |---|---|---|---|
//! | `Meta` | `gaps` | {gaps, whether the next leader restarts all leases}; a gap is {from ms, to ms} | leader changes, from feature level 4 on |
//! | `Meta` | `epoch` | 1, the number of the epoch(8) | bootstrap, restore, recovery and imports, from feature level 4 on |
//! | `Registry` | `i` primitive(8) | 1, kind(1), whether it is a cache(1), `Description` message | create, delete |
//! | `Registry` | `n` application `\0` name | 1, primitive(8) | create, delete |
//! | `Registry` | `c` primitive(8) | {limits, entries, bytes, evictions, expirations, first uncounted key?, timer?, next key} | caches |
//! | `Registry` | `e` primitive(8) | 1 | caches that exceed a limit |
//! | `Registry` | `p` primitive(8) | {cleared before version, next subkey, primitive type} | maps and sets, during a clear |
//! | `Registry` | `f` | 1, the number after which the counters of new primitives start(8) | recovery |
//! | `Registry` | `r` | 1, the number that replaces `f` for keyspaces(8) | restore and recovery, from feature level 4 on |
//! | `Registry` | `m` | 1, the limit of the messages in bytes(8) | changes of the limits |
//! | `Registry` | `a` | 1, the limit of each application in bytes(8) | changes of the limits |
//! | `Registry` | `u` application | {bytes, time ms of the next count, next key of a count in progress?, its bytes, its work} | commands of an application with a limit and many primitives |
//! | `Ownership` | session(8) primitive(8) subkey | 1 | locks and elections, for requests and candidates of a session |
//! | `Ownership` | session(8) 0(8) sequence(8) primitive(8) request ID | 1 | lock commands that a session has not acknowledged |
//! | `Timers` | deadline ms(8) index(8) primitive(8) subkey | 1 | TTLs, leases, waits |
//! | `Data` | primitive(8) record(1) subkey | see below | all primitive types |
//! | `Data` | contents(8) record(1) subkey | see below | types that can be cleared at once, see `contents.rs` |
//! | `Chunks` | contents(8) content(8) number(8) | the bytes of the chunk, without a format byte | objects |
//! | `Archive` | contents(8) 1, then revision(8) number(4) of the last change | 2, then for each change: distance from that revision, bytes shared with the previous key, other bytes (3 varints), these bytes | keyspaces |
//! | `Archive` | contents(8) 2 key, escaped, revision(8) | as the `Item` of a keyspace; empty if the key was deleted in this revision | keyspaces |
//! | `Payloads` | contents(8) record(1) subkey | `Item` and `Subject` of a stream, as in `Data`, from feature level 2 on | streams |
//! | `Payloads` | contents(8) 1 sequence(8), then the message {subject, size, time ms, log time minus that} | `Item` of a stream, from feature level 3 on; from level 4 on, a 0 byte precedes the message | streams |
//! | `Payloads` | contents(8) 1 payload(8) | a value above 256 bytes, without a format byte | queues |
//!
//! Contents of `Data` for each primitive type and [`Record`]. A value in braces is a format byte of 1, then a protobuf
//! message with these fields in this order. `?` marks an optional field. A timer is the message {deadline ms, index, postponed ms}.
//!
//! | type | record | subkey | value |
//! |---|---|---|---|
//! | counter | `Item` | none | 1, value (i64, little-endian) |
//! | value | `Item` | none | item |
//! | map | `Header` | none | 1, entries (u64, little-endian) |
//! | map | `Item` | key | item |
//! | map | `Transaction` | partition(4) index(8) | {version, deadline ms, changes}; a change is {key, value to write?, whether it removes the entry} |
//! | map | `Decision` | index(8) | {participants, timer} |
//! | set | `Header` | none | 1, elements (u64, little-endian) |
//! | set | `Item` | element | item, without bytes |
//! | lock, semaphore | `Header` | none, while in use | {last fence, holders, whether they are readers, waiters, timer of the lock delay?, permits, its length ms} |
//! | lock, semaphore | `Holder` | fence(8) | {requests, session, user, time ms of the grant?}; a request is {request ID, reads, lease?, metadata, delay ms, permits, whether it outlives its session} |
//! | lock, semaphore | `Queue` | index(8) | {request ID, session, reads, lease ms?, timer of the wait?, metadata, delay ms, permits, limit, user, whether it outlives its session, unary calls, time ms of its arrival?} |
//! | lock, semaphore | `Request` | request ID | {held: fence, or waiting: index} |
//! | election | `Header` | none, with a leader | {term, leader {candidate, session}?} |
//! | election | `Queue` | order(8) | {candidate, session} |
//! | multimap, hash | `Header` | none | {contents, keys} |
//! | list | `Item` | none, with values or gaps | {tree, version, gaps}; a gap is {index, position} |
//! | indexed-map | `Header` | none | {contents, last index, entries} |
//! | queue | `Header` | none, while in use | {contents, messages at the front and at the end, ready, delayed, received, dead, waiting, version, postponed, retrying, duplicate windows, time ms of the first write at feature level 4, `DeliveryCounts`?, controls?, separation?}; see `queue/controls.rs` and `queue/suspects.rs` |
//! | queue | `Queue` | index(8) | {request ID, session, count, visibility ms, maximum of deliveries, timer of the wait, whether from the end, fence guard?, worker} |
//! | stream | `Header` | none, while in use | {contents, last sequence, messages, bytes, subjects, consumers, waiting, timers, first unchecked sequence, contents of the messages, removals, timer of the cleanup?, log time ms of the last restore, sequence that all consumers have passed} |
//! | stream | `Item` | none | `synod.stream.v1.Options` |
//! | stream | `Queue` | consumer(8) index(8) | as of a queue, with the name of the consumer |
//! | queue, stream | `Request` | request ID | subkey of `Queue` |
//! | keyspace | `Header` | none | {contents, revision, compacted revision, timer of the compaction?, history, three numbers about users, revision of the last step of the compaction, maximum age ms, its timer?, trimmed changes, time ms of the last restart of all leases, changes of a long write, whether it is frozen, cluster ID of the moved etcd} |
//! | keyspace | `Header` | `w`, during a long write | {index, session, sequence, lease?, {operations that are left, response of the first}, response} |
//! | keyspace | `Header` | `i`, during an import | {contents, revision, compacted revision, revision of the last version, its changes, timer} |
//! | keyspace | `Header` | `m`, during a move | {as `i` without a timer, `synod.keyspace.v1.Move`, timer of the compaction?, whether data was lost} |
//! | keyspace | `Queue` | none | {revisions}, see `keyspace/age.rs` |
//! | bloom | `Header` | none | {contents, capacity, errors per million, parts}; see `bloom/size.rs` |
//! | hyperloglog | `Header` | none, with options | {precision} |
//! | hyperloglog | `Item` | number(8) | block of registers, see `sketch/blocks.rs` |
//! | count-min | `Header` | none | {contents, width, depth, sum of all counts} |
//! | top-k | `Header` | none | {contents, k, width, depth, thresholds, length of the list} |
//! | t-digest | `Header` | none | {compression, new values} |
//! | t-digest | `Item` | none | `synod.t_digest.v1.Digest` |
//! | objects | `Header` | none, while in use | {contents, objects, uploads, replaced contents} |
//! | bloom, hyperloglog, count-min, top-k, t-digest | `Version` | none, with data | {version} |
//! | list | `Node` | tree(8) 0(8) node(8) | 1, for a node that a trim has detached |
//! | counter, list, bloom, hyperloglog, count-min, top-k, t-digest | `Alarm` | none, if the data expires | {timer} |
//! | all | `Node` | tree(8) node(8) | {elements, children}, see `tree.rs` |
//! | none: primitive 0 | `Unused` | contents(8), or contents(8) content(8) | 1, for the chunks with this prefix |
//! | none: primitive 4 | `Transaction` | partition(4) index(8) | {list or queue, timer, partition of the source?, value in escrow?, whether it is from the end, its gap or receipt?} |
//! | none: number 2^62 | `Header` | index(8) | {index, session, `Create`, `Undo.Begin`, `UndoResponse`, {next place, moved parts, greatest version to replace?, last place, index of the creation, whether it only removes keys, whether it holds the maximum length}?}; its copy has the contents index and index + 2^62, see `undo/staging.rs` |
//! | all | `Fence` | lock(8) | 1, fence (u64, little-endian) |
//! | all | `Fence` | none, with more than 1,000 locks | {contents, floor, previous and current generation: {index, tokens, greatest}}; the contents have further tokens, by index(8) lock(8) |
//!
//! In the contents of a primitive:
//!
//! | type | record | subkey | value |
//! |---|---|---|---|
//! | multimap, hash | `Item` | key | {tree, deadline ms of the key?, timer?, version of a multimap} |
//! | indexed-map | `Item` | index(8) | {key, value, version, timer?} |
//! | indexed-map | `Request` | key | index(8) |
//! | queue | `Item` | 255 - priority(1) order(8) | {value, deliveries, priority, order, visibility ms, timer?, deadline ms?, maximum of deliveries, payload instead of the value, `DeliveryFailure`?, order minus 2^63 instead of the order, time ms of the push, time of the state minus that, tag of the request, worker, ID, headers, excused, last error, whether it has a locator, blame?}; the order of a suspect is 2^62 greater |
//! | queue | `Holder` | receipt(8) | as `Item` |
//! | queue | `Dead` | number(8) | as `Item` |
//! | queue | `Queue`, `Retired` | as `Item` | as `Item`, for a postponed and a retrying message |
//! | queue | `Delivered` | as `Item` | locator: {subkey of `Holder` or `Dead`, whether it is dead} |
//! | queue | `Request` | message ID | {subkey of `Item` while the message exists, timer of the duplicate window?} |
//! | queue | `Consumer` | none | {trials}, see `features/blame` |
//! | keyspace | `Item` | key | `mvccpb.KeyValue` without the key |
//! | keyspace | `Change` | revision(8) number(4) | 1, key; from feature level 3 on, also packed as in `Archive` |
//! | keyspace | `Holder` | lease(8) | {TTL ms, time ms of the last renewal, whether it has ended, timer} |
//! | keyspace | `Request` | lease(8) key | 1 |
//! | keyspace | `User` | name | {hash of the password, index of its last change, roles}; a role is {name, ID} |
//! | keyspace | `User` | none | {key that signs tokens, ID of the role "root"} |
//! | keyspace | `Role` | name | {ID, permissions}; a permission is an `authpb.Permission` |
//! | stream | `Item` | sequence(8) | `synod.stream.v1.Message` without the sequence number; field 15 is its log time, if that is not its time |
//! | stream | `Subject` | subject `\0` sequence(8) | {messages of the subject, if this is the last one} |
//! | stream | `Consumer` | name | {name, number, options, next sequence, pending, waiting, timers, removals, timer of failures?, first unchecked `Holder`, whether it keeps removed messages, failures, `DeliveryCounts`?, parked messages, trials?, log time ms of the last shared timeout, parkings} |
//! | stream | `Dead` | consumer(8) sequence(8) | {deliveries, `DeliveryFailure`?, excused, error} |
//! | stream | `Holder` | consumer(8) deadline ms(8) sequence(8) | {deliveries, acknowledgment wait ms, excused, {log time ms of the state, tag of the request, index of the delivery, worker, error, whether it is retrying}?, blame?, turn}; a parked message has a deadline from 2^63 on |
//! | stream | `Delivered` | sequence(8) consumer(8) | {deadline ms, name of the consumer} |
//! | stream | `Removed` | first sequence(8) | {last sequence} |
//! | stream | `Retired` | consumer(8) | 1 |
//! | stream | `Interest` | sequence(8) consumer(8) | 1 |
//! | stream | `Request` | message ID | {sequence, time ms} |
//! | stream | `Change` | sequence(8) | 1, message ID |
//! | bloom, count-min, top-k | `Item` | number(8) | block of bits or cells, see `sketch/blocks.rs` |
//! | top-k | `Holder` | item | 1, count (u32, little-endian) |
//! | top-k | `Queue` | u32::MAX - count(4) item | 1 |
//! | objects | `Item` | name | {content, chunks, size, SHA-256, version, modified ms, upload ID, metadata, timer?} |
//! | objects | `Request` | upload ID | {content, chunks, size, state of SHA-256, time ms of the last chunk, timer} |
//! | all | `Deadline` | deadline ms(8) index(8) subkey | 1 |
//! | all | `Alarm` | none | {timer} |
//!
//! An item is 1, flags, version (u64, little-endian), deadline ms (u64, little-endian) with flag 1, lock with flag 2, bytes. A
//! lock is the ID of a transaction: partition (u32, little-endian), index (u64, little-endian). Flag 4: the transaction changes
//! the item. Flag 8: the item does not exist. A lease is the message {length ms, deadline ms, index, postponed ms}.
//!
//! The timer of primitive 0 ends the session in its subkey. The timer of primitive 1 removes the records with the prefix in its
//! subkey, that of primitive 2 the chunks, that of primitive 3 the records of `Archive`, and that of primitive 5 those of `Payloads`. That of primitive 4 has the subkey of a transfer.
//! Primitive 6 has the subkey of an undo, in `Timers` and in `Ownership`.
//! The subkeys of deadlines of objects are `u` upload ID, `o` name and `c` content(8).
//! Those of a queue are a receipt(8), a subkey of `Item` for a TTL, record(1) and that subkey for a delay, `window of` ID, and `w` for its controls.
//!
//! Subkeys in `Ownership` are request IDs, candidates, and the subkeys of requests that wait for a queue or stream. Subkeys in `Timers` depend on the primitive type:
//! - value: none
//! - map and set: the key or element; none to continue a clear
//! - map: 255 partition(4) index(8) reports(1) for a transaction
//! - lock: `l` request ID for a lease, `w` index(8) for a wait, `d` for the lock delay
//! - queue: index(8) for a wait, `c` to continue to deliver, `l` and a subkey of `Item` to apply a lower maximum of deliveries
//! - keyspace: `c` to continue a compaction, `a` to compact by age, `i` to discard an idle import, `w` to continue a long write, `m` to compact a move
//! - list: `c` to continue a trim
//! - stream: consumer(8) index(8) for a wait; `d` or `e` and the name of a consumer for its next delivery or its expiry; `s`
//!   consumer(8) to continue to deliver; `r` to remove messages; `f` to forget message IDs; `x` and the name of a
//!   consumer for its failures; `c` to continue the cleanup
//! - all: none for the alarm
//! - caches: byte 255 to continue to count
//!
//! What must not go here: the meaning of the data. This module only defines the byte layout.

use smallvec::SmallVec;
use synod_storage::state::KeyRange;
use synod_types::{Index, LogTime, PrimitiveId, SessionId};

/// The key of the limit of the messages.
pub(crate) const REGISTRY_MESSAGE_LIMIT: &[u8] = b"m";

/// The key of the limit of each application.
pub(crate) const REGISTRY_APPLICATION_LIMIT: &[u8] = b"a";

/// The key of `Meta` for the times that leases do not count.
pub(crate) const META_GAPS: &[u8] = b"gaps";

/// The kind of record under a key of the table `Data`. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Record {
    /// Metadata of the primitive on this partition, for example counts.
    Header = 0,
    /// User data: the counter, the value, a map entry, a set element.
    Item = 1,
    /// Waiting requests of a lock or candidates of an election, in order.
    Queue = 2,
    /// The state of a lock request, by request ID.
    Request = 3,
    /// The grants of a lock, by fencing token.
    Holder = 4,
    /// The nodes of a tree that does not fit into one record.
    Node = 6,
    /// Deadlines of other records, in their order.
    Deadline = 7,
    /// The timer for the first deadline.
    Alarm = 8,
    /// The greatest fencing token that the primitive has seen from each lock.
    Fence = 9,
    /// Messages that were delivered too often.
    Dead = 10,
    /// The version of a sketch.
    Version = 11,
    /// The changes of a keyspace, by revision. The message IDs of a stream, by sequence number.
    Change = 12,
    /// The messages of a stream, by subject.
    Subject = 13,
    /// The consumers of a stream.
    Consumer = 14,
    /// The messages that a consumer of a stream has not acknowledged.
    Interest = 15,
    /// Changes of a map that wait for the decision about their transaction.
    Transaction = 16,
    /// Transactions that have committed and have not ended on all partitions.
    Decision = 17,
    /// The users of a keyspace, by name.
    User = 18,
    /// The roles of the users of a keyspace, by name.
    Role = 19,
    /// The pending messages of the consumers of a stream, by sequence number.
    Delivered = 24,
    /// The messages that a stream has removed, and that consumers might still have pending.
    Removed = 25,
    /// The deleted consumers of a stream that still have pending messages.
    Retired = 26,
    /// The chunks that belong to no object and no upload.
    Unused = 27,
}

/// The key of `Registry` for the floor of the counters of primitives.
pub(crate) const REGISTRY_FLOOR: &[u8] = b"f";

/// The key of `Registry` for the floor of the revisions of keyspaces.
pub(crate) const REGISTRY_REVISION_FLOOR: &[u8] = b"r";

/// The key of `Meta` for the number of the epoch.
pub(crate) const META_EPOCH: &[u8] = b"epoch";

/// A key of `Registry` by primitive ID.
pub(crate) fn registry_id(primitive: PrimitiveId) -> [u8; 9] {
    tagged(b'i', primitive.get())
}

/// The keys of all primitives by ID.
pub(crate) fn registry_ids() -> KeyRange {
    KeyRange::prefix(*b"i")
}

/// The keys of all primitives by application and name.
pub(crate) fn registry_names() -> KeyRange {
    KeyRange::prefix(*b"n")
}

/// A key of `Registry` for the account of an application.
pub(crate) fn registry_account(application: &str) -> InlineKey {
    join([b"u", application.as_bytes()])
}

/// A key of `Registry` for the state of a cache.
pub(crate) fn registry_cache(primitive: PrimitiveId) -> [u8; 9] {
    tagged(b'c', primitive.get())
}

/// The keys of all caches by ID.
pub(crate) fn registry_caches() -> KeyRange {
    KeyRange::prefix(*b"c")
}

/// A key of `Registry` for a cache that exceeds a limit.
pub(crate) fn registry_crowded(primitive: PrimitiveId) -> [u8; 9] {
    tagged(b'e', primitive.get())
}

/// The keys of all caches that exceed a limit, by ID.
pub(crate) fn registry_all_crowded() -> KeyRange {
    KeyRange::prefix(*b"e")
}

/// A key of `Registry` for the progress of a clear.
pub(crate) fn registry_purge(primitive: PrimitiveId) -> [u8; 9] {
    tagged(b'p', primitive.get())
}

const INLINE_BYTES: usize = 96;

/// A key that usually needs no allocation.
pub(crate) type InlineKey = SmallVec<u8, INLINE_BYTES>;

/// Concatenates the parts of a key. Inlining turns the copy of a part with a fixed length into one instruction.
#[inline(always)]
pub(crate) fn join<const N: usize>(parts: [&[u8]; N]) -> InlineKey {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut key = if length <= INLINE_BYTES {
        InlineKey::inline_with_length([0; INLINE_BYTES], length)
    } else {
        InlineKey::from_vec(vec![0; length])
    };
    let mut rest = key.as_mut_slice();
    for part in &parts {
        let (target, after) = rest.split_at_mut(part.len());
        target.copy_from_slice(part);
        rest = after;
    }
    key
}

/// A key of `Registry` by name. The application and the name contain no NUL byte.
pub(crate) fn registry_name(application: &str, name: &str) -> InlineKey {
    join([b"n", application.as_bytes(), b"\0", name.as_bytes()])
}

/// A key of `Ownership`.
pub(crate) fn ownership(session: SessionId, primitive: PrimitiveId, subkey: &[u8]) -> InlineKey {
    join([&session.get().to_be_bytes(), &primitive.get().to_be_bytes(), subkey])
}

/// Everything that a session owns.
pub(crate) fn ownership_of(session: SessionId) -> KeyRange {
    KeyRange::prefix(session.get().to_be_bytes())
}

/// Everything that a session owns in one primitive.
pub(crate) fn ownership_in(session: SessionId, primitive: PrimitiveId) -> KeyRange {
    KeyRange::prefix(ownership(session, primitive, b""))
}

/// The primitive and the subkey in a key of `Ownership`.
pub(crate) fn parse_ownership(key: &[u8]) -> Option<(PrimitiveId, &[u8])> {
    let (_, rest) = key.split_first_chunk::<8>()?;
    let (primitive, subkey) = rest.split_first_chunk::<8>()?;
    Some((PrimitiveId(u64::from_be_bytes(*primitive)), subkey))
}

/// A key of `Ownership` for a command that names a lock request. No primitive has the ID 0.
pub(crate) fn command(
    session: SessionId,
    sequence: u64,
    primitive: PrimitiveId,
    request_id: &str,
) -> InlineKey {
    let (sequence, primitive) = (sequence.to_be_bytes(), primitive.get().to_be_bytes());
    join([&session.get().to_be_bytes(), &[0; 8], &sequence, &primitive, request_id.as_bytes()])
}

/// The commands of a session whose sequence numbers are greater than `after` and at most `last`.
pub(crate) fn commands(session: SessionId, after: u64, last: u64) -> KeyRange {
    let above = |sequence: u64| match sequence.checked_add(1) {
        Some(next) => ownership(session, PrimitiveId(0), &next.to_be_bytes()),
        None => ownership(session, PrimitiveId(1), b""),
    };
    KeyRange::between(above(after), above(last))
}

/// A key for a command, with a sequence number that is greater by `distance`.
pub(crate) fn later_command(key: &[u8], distance: u64) -> Option<Vec<u8>> {
    let (session, rest) = key.split_first_chunk::<16>()?;
    let (sequence, rest) = rest.split_first_chunk::<8>()?;
    let sequence = u64::from_be_bytes(*sequence).saturating_add(distance).to_be_bytes();
    Some([session.as_slice(), &sequence, rest].concat())
}

/// The primitive and the request ID in a key for a command.
pub(crate) fn parse_command(key: &[u8]) -> Option<(PrimitiveId, &[u8])> {
    let (_, rest) = key.split_first_chunk::<24>()?;
    let (primitive, request_id) = rest.split_first_chunk::<8>()?;
    Some((PrimitiveId(u64::from_be_bytes(*primitive)), request_id))
}

/// A timer: its deadline, and the command that set it. For one subkey, a primitive has at most one timer with the same
/// deadline and index, so the key of a timer is unique. Timers fire in the order of their keys (by deadline, then
/// by creation).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    /// The log time at which the timer fires.
    pub deadline: LogTime,
    /// The index of the command that set the timer.
    pub index: Index,
}

impl Timer {
    /// The timer at the start of a key, and the rest.
    pub(crate) fn split(key: &[u8]) -> Option<(Self, &[u8])> {
        let (deadline, rest) = key.split_first_chunk::<8>()?;
        let (index, rest) = rest.split_first_chunk::<8>()?;
        let (deadline, index) = (u64::from_be_bytes(*deadline), u64::from_be_bytes(*index));
        Some((Self { deadline: LogTime(deadline), index: Index(index) }, rest))
    }
}

/// A key of `Timers`.
pub(crate) fn timer(timer: Timer, primitive: PrimitiveId, subkey: &[u8]) -> Vec<u8> {
    let (deadline, index) = (timer.deadline.get().to_be_bytes(), timer.index.get().to_be_bytes());
    [&deadline, &index, &primitive.get().to_be_bytes(), subkey].concat()
}

/// The timer, the primitive and the subkey in a key of `Timers`.
pub(crate) fn parse_timer(key: &[u8]) -> Option<(Timer, PrimitiveId, &[u8])> {
    let (timer, rest) = Timer::split(key)?;
    let (primitive, subkey) = rest.split_first_chunk::<8>()?;
    Some((timer, PrimitiveId(u64::from_be_bytes(*primitive)), subkey))
}

/// As [`data`], for a key that is only borrowed. It usually needs no allocation.
pub(crate) fn data_inline(primitive: PrimitiveId, record: Record, subkey: &[u8]) -> InlineKey {
    join([&primitive.get().to_be_bytes(), &[record as u8], subkey])
}

/// A key of `Data`.
pub(crate) fn data(primitive: PrimitiveId, record: Record, subkey: &[u8]) -> Vec<u8> {
    data_inline(primitive, record, subkey).to_vec()
}

/// The records of one kind in one primitive whose subkey starts with `prefix`.
pub(crate) fn data_range(primitive: PrimitiveId, record: Record, prefix: &[u8]) -> KeyRange {
    KeyRange::prefix(data_inline(primitive, record, prefix))
}

/// The records of one kind in one primitive whose subkey is at least `from`.
pub(crate) fn data_from(primitive: PrimitiveId, record: Record, from: &[u8]) -> KeyRange {
    let mut end = [record as u8 + 1; 9];
    end[..8].copy_from_slice(&primitive.get().to_be_bytes());
    KeyRange::between(data_inline(primitive, record, from), end)
}

/// A key of `Chunks`.
pub(crate) fn chunk(contents: PrimitiveId, content: u64, number: u64) -> Vec<u8> {
    [chunks_of(contents, content), number.to_be_bytes().to_vec()].concat()
}

/// What the keys of all chunks of a content start with.
pub(crate) fn chunks_of(contents: PrimitiveId, content: u64) -> Vec<u8> {
    [contents.get().to_be_bytes(), content.to_be_bytes()].concat()
}

/// The subkey in a key of `Data`.
pub(crate) fn subkey(key: &[u8]) -> &[u8] {
    key.get(9..).unwrap_or_default()
}

/// The number that a subkey encodes.
pub(crate) fn subkey_number(subkey: &[u8]) -> Option<u64> {
    subkey.try_into().ok().map(u64::from_be_bytes)
}

/// A byte, and a number after it.
pub(crate) fn tagged(tag: u8, number: u64) -> [u8; 9] {
    let mut key = [tag; 9];
    let (_, rest) = key.split_at_mut(1);
    rest.copy_from_slice(&number.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_concatenates_parts_of_any_length() {
        let bytes = Vec::from_iter(1..=u8::MAX);
        for length in 0..bytes.len() {
            let (first, second) = bytes[..length].split_at(length / 3);
            assert_eq!(join([first, b"", second]).as_slice(), &bytes[..length]);
        }
    }

    /// The layout is persisted: this test changes only together with a new format.
    #[test]
    fn key_layout_is_stable() {
        let primitive = PrimitiveId(0x0102_0304_0506_0708);
        assert_eq!(registry_id(primitive), *b"i\x01\x02\x03\x04\x05\x06\x07\x08");
        assert_eq!(registry_name("app", "users").as_slice(), b"napp\0users");
        assert_eq!(
            ownership(SessionId(9), primitive, b"r").as_slice(),
            b"\0\0\0\0\0\0\0\x09\x01\x02\x03\x04\x05\x06\x07\x08r"
        );
        assert_eq!(data(primitive, Record::Item, b"k"), b"\x01\x02\x03\x04\x05\x06\x07\x08\x01k");
        let stored = timer(Timer { deadline: LogTime(1), index: Index(2) }, primitive, b"k");
        assert_eq!(stored, b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\x01\x02\x03\x04\x05\x06\x07\x08k");
    }

    proptest::proptest! {
        #[test]
        fn data_from_is_the_rest_of_the_records(id: u64, from: Vec<u8>) {
            for primitive in [PrimitiveId(id), PrimitiveId(u64::MAX)] {
                for record in [Record::Header, Record::Item, Record::Unused] {
                    let all = data_range(primitive, record, b"");
                    assert_eq!(data_from(primitive, record, b""), all);
                    assert_eq!(data_from(primitive, record, &from), all.starting_at(data(primitive, record, &from)));
                }
            }
        }
    }

    #[test]
    fn parsing_restores_encoded_keys() {
        let primitive = PrimitiveId(7);
        let stored = ownership(SessionId(9), primitive, b"request");
        assert_eq!(parse_ownership(&stored), Some((primitive, &b"request"[..])));
        assert_eq!(subkey(&data(primitive, Record::Item, b"alice")), b"alice");
        let stored = command(SessionId(9), 5, primitive, "request");
        assert_eq!(parse_command(&stored), Some((primitive, &b"request"[..])));
        let lease = Timer { deadline: LogTime(10), index: Index(20) };
        let stored = timer(lease, primitive, b"subkey");
        assert_eq!(parse_timer(&stored), Some((lease, primitive, &b"subkey"[..])));
        assert_eq!(parse_timer(b"short"), None);
    }
}
