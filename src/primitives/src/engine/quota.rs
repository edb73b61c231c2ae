//! The limit on the size of a partition's state.
//!
//! A command is charged for its effect. It runs, and is undone if it has grown the state beyond its ceiling. So a full partition
//! accepts every command that adds nothing.
//!
//! | command | ceiling |
//! |---|---|
//! | [adds data](crate::engine::state_machine::StateMachine::adds_data) | the limit |
//! | adds a lock, a permit or a candidate | the limit and [half of its reserve](with_coordination) |
//! | needs some space to empty the partition, such as the fetch of a message | the limit and its reserve |
//! | [ends something](crate::engine::state_machine::StateMachine::ends_something), such as a lock or a transaction | none |
//!
//! The messages of streams and queues have [their own limit](message_limit), for all commands that have a ceiling.
//!
//! On a full volume, a command [with data](VolumeUse::Data) is undone if it has added anything.
//!
//! At the first feature level, only commands that add data are checked: before they run, and by the size of their request.

use prost::Message as _;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::primitive::v1::{Command, undo};
use synod_storage::state::{Fault, StateRead, StateStore, Table};
use synod_types::{Error, ErrorCode, Limits, PastFeature, PrimitiveKind, REDUCE_STATE, Reason, SessionId};

use crate::engine::context::{Environment, Outcome, View};
use crate::engine::state_machine::state_machine;
use crate::kinds::keyspace;
use crate::records::keys;

/// The reserve is one part in this number of the limit. The results of sessions use it, too.
const RESERVE_SHARE: u64 = 8;

/// How much a command and its stored result can add beyond the reserve. There, each session has only one result.
const SMALL_RESULT_BYTES: u64 = 1_024;

/// The size of the state at which its reserve is used up.
pub const fn state_bytes_with_reserve(limits: &Limits) -> u64 {
    limits.state_bytes.saturating_add(limits.state_bytes / RESERVE_SHARE)
}

/// The size up to which locks, semaphores and elections can grow what has this limit. The rest of the reserve stays for the commands
/// that empty a partition.
pub(crate) const fn with_coordination(limit: u64) -> u64 {
    limit.saturating_add(limit / (2 * RESERVE_SHARE))
}

/// Whether a command can use the room of locks, semaphores and elections.
pub(crate) fn is_coordination(environment: &Environment<'_>, operation: &Operation) -> bool {
    if environment.replays_before(PastFeature::CoordinationReserve) {
        return false;
    }
    let kind = match operation {
        Operation::Create(create) => PrimitiveKind::from_number(create.kind),
        _ => operation.kind(),
    };
    matches!(kind, Some(PrimitiveKind::Lock | PrimitiveKind::Semaphore | PrimitiveKind::Election))
}

/// The maximum size of the messages on disk, unless they have a limit of their own. At the first feature level, they are part of the state, so it is never less than that.
pub fn message_bytes_max(limits: &Limits) -> u64 {
    limits.object_bytes.max(limits.state_bytes)
}

/// The limit of the messages on disk, if they have one of their own.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn message_limit(store: &dyn StateRead) -> Result<Option<u64>, Fault> {
    let stored = store.get(Table::Registry, keys::REGISTRY_MESSAGE_LIMIT)?;
    Ok(stored.and_then(|stored| stored.last_chunk().copied().map(u64::from_be_bytes)))
}

/// Sets the limit of the messages on disk. 0 removes it.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn set_message_limit(store: &mut dyn StateStore, bytes: u64) -> Result<(), Fault> {
    let stored = [&[1][..], &bytes.to_be_bytes()].concat();
    store.replace(Table::Registry, keys::REGISTRY_MESSAGE_LIMIT, (bytes > 0).then_some(&stored)).map(drop)
}

/// Whether a timer can add records. Otherwise, it must try again later.
pub(crate) fn has_reserve(view: &View<'_>) -> bool {
    view.environment.replays_before(PastFeature::QuotaByEffect)
        || view.store.bytes() < state_bytes_with_reserve(view.limits())
}

/// Whether optional data, such as the error of a message, fits into the state without its reserve.
pub(crate) fn has_space(view: &View<'_>, bytes: usize) -> bool {
    let used = view.store.bytes().saturating_add(view.environment.meter.neighbor_bytes());
    used.saturating_add(bytes as u64) <= view.limits().state_bytes
}

/// What a running command can add to the state.
pub(crate) struct Quota {
    /// The size of the state before the command.
    before: u64,
    messages_before: u64,
    /// The size of the objects before the command, if the volume is full and the command is not exempt.
    objects_before: Option<u64>,
    ceiling: u64,
}

impl Quota {
    /// The quota of a command that is about to run.
    pub(crate) fn admit(
        store: &dyn StateRead,
        environment: &Environment<'_>,
        command: &Command,
    ) -> Outcome<Self> {
        let limits = environment.limits;
        let ceiling = match &command.operation {
            Some(operation) if environment.replays_before(PastFeature::QuotaByEffect) => {
                if adds_data(operation) || matches!(operation, Operation::MapPrepare(_)) {
                    check_space(store, environment, || command.encoded_len())?;
                }
                u64::MAX
            }
            Some(operation)
                if !environment.replays_before(PastFeature::ExactReturns) && ends_transfer(operation) =>
            {
                u64::MAX
            }
            // It adds a few bytes to each message, and no text if the partition is full.
            Some(Operation::QueueReject(_)) if !environment.replays_before(PastFeature::MessageRecords) => {
                u64::MAX
            }
            Some(operation) if adds_data(operation) => match is_coordination(environment, operation) {
                true => with_coordination(limits.state_bytes),
                false => limits.state_bytes,
            },
            Some(operation) if ends_something(operation) => u64::MAX,
            _ => state_bytes_with_reserve(limits),
        };
        let is_guarded = environment.meter.is_volume_full()
            && !environment.replays_before(PastFeature::VolumeGuard)
            && command.operation.as_ref().is_some_and(|operation| volume_use(operation) == VolumeUse::Data);
        let objects_before = is_guarded.then(|| store.disk_bytes());
        Ok(Self { before: store.bytes(), messages_before: store.payload_bytes(), objects_before, ceiling })
    }

    /// The size up to which the command that has run can grow an application with this limit. One that needs the reserve of a
    /// partition has no such bound, because it serves to empty the application.
    pub(crate) fn ceiling_of_application(&self, environment: &Environment<'_>, limit: u64) -> u64 {
        let state_bytes = environment.limits.state_bytes;
        match self.ceiling {
            ceiling if ceiling == state_bytes || environment.meter.has_added_data() => limit,
            ceiling if ceiling == with_coordination(state_bytes) => with_coordination(limit),
            _ => u64::MAX,
        }
    }

    /// Rejects a command that has added too much, or whose session has no space for its result.
    pub(crate) fn check_effect(
        &self,
        store: &dyn StateRead,
        environment: &Environment<'_>,
        response_bytes: usize,
    ) -> Outcome<()> {
        let (limits, after) = (environment.limits, store.bytes());
        let stored = if environment.session == SessionId::default() { 0 } else { response_bytes as u64 };
        let ceiling = if environment.meter.has_added_data() { limits.state_bytes } else { self.ceiling };
        if self.objects_before.is_some_and(|objects| {
            after + store.payload_bytes() + store.disk_bytes() > self.before + self.messages_before + objects
        }) {
            return Err(volume_full().into());
        }
        if ceiling != u64::MAX && store.payload_bytes() > self.messages_before {
            check_messages(store, environment, self.messages_before)?;
        }
        let neighbors = environment.meter.neighbor_bytes();
        let exceeds_ceiling = after > self.before.max(ceiling.saturating_sub(neighbors));
        let exceeds_reserve = stored > SMALL_RESULT_BYTES
            && self.before >= state_bytes_with_reserve(limits)
            && after + stored > self.before + SMALL_RESULT_BYTES;
        if environment.replays_before(PastFeature::QuotaByEffect) || !(exceeds_ceiling || exceeds_reserve) {
            return Ok(());
        }
        let added = if exceeds_ceiling { after } else { after + stored } - self.before;
        if neighbors > 0 && exceeds_ceiling && after <= ceiling {
            let message = format!(
                "its state has {} bytes and the other partitions of its set {neighbors}, and {added} more exceed their common \
                 limit of {}: raise spec.sets, or {REDUCE_STATE}",
                self.before, limits.state_bytes
            );
            return Err(Reason::PartitionFull.error(message).into());
        }
        Err(full(self.before, added, limits).into())
    }
}

/// Rejects a command that has grown the messages beyond their limit.
fn check_messages(store: &dyn StateRead, environment: &Environment<'_>, before: u64) -> Outcome<()> {
    let own =
        if environment.replays_before(PastFeature::MessageLimit) { None } else { message_limit(store)? };
    let max = own.unwrap_or_else(|| message_bytes_max(environment.limits));
    if store.payload_bytes() <= max {
        return Ok(());
    }
    let setting = match (environment.replays_before(PastFeature::NamedMessageLimit), own) {
        (false, _) => {
            "spec.limits.messageBytes, whose default follows spec.storage.size or spec.limits.objectBytes"
        }
        (true, Some(_)) => "spec.storage.size or spec.limits.objectBytes",
        (true, None) => "spec.limits.objectBytes",
    };
    let message = format!(
        "its streams and queues have {before} bytes, and {} more exceed the limit of {max}: \
         consume or purge messages, or raise {setting}",
        store.payload_bytes() - before
    );
    Err(Reason::PartitionFull.error(message).into())
}

fn full(bytes: u64, added_bytes: u64, limits: &Limits) -> Error {
    let message = format!(
        "its state has {bytes} bytes, and {added_bytes} more exceed the limit of {}: {REDUCE_STATE}",
        limits.state_bytes
    );
    Reason::PartitionFull.error(message)
}

/// Makes the limit the ceiling of a command that is about to add data, such as a waiter or a fencing token. It can still free as
/// much. At the first feature level, rejects the command if the state has no space for `added_bytes`.
///
/// # Errors
/// [`ErrorCode::ResourceExhausted`]. The message names the limit.
pub(crate) fn check_space(
    store: &dyn StateRead,
    environment: &Environment<'_>,
    added_bytes: impl FnOnce() -> usize,
) -> Result<(), Error> {
    if environment.replays_before(PastFeature::QuotaByEffect) {
        return check_request_size(store, environment, added_bytes);
    }
    environment.meter.note_added_data();
    Ok(())
}

/// The check of the first feature level: rejects a request that does not fit into the state.
fn check_request_size(
    store: &dyn StateRead,
    environment: &Environment<'_>,
    added_bytes: impl FnOnce() -> usize,
) -> Result<(), Error> {
    let limits = environment.limits;
    let (bytes, max) = (store.bytes(), limits.state_bytes);
    if bytes.saturating_add(limits.request_bytes) <= max {
        return Ok(());
    }
    let added_bytes = added_bytes() as u64;
    if bytes.saturating_add(added_bytes) <= max { Ok(()) } else { Err(full(bytes, added_bytes, limits)) }
}

/// Rejects a chunk of `added_bytes` if the objects of the partition have no space for it.
///
/// # Errors
/// [`ErrorCode::ResourceExhausted`]. The message names the limit.
pub(crate) fn check_disk_space(
    store: &dyn StateRead,
    limits: &Limits,
    added_bytes: usize,
) -> Result<(), Error> {
    let (bytes, max) = (store.disk_bytes(), limits.object_bytes);
    if bytes.saturating_add(added_bytes as u64) <= max {
        return Ok(());
    }
    let message = format!(
        "the objects of the partition have {bytes} bytes, and {added_bytes} more exceed the limit of {max}: delete objects, \
         or raise spec.limits.objectBytes"
    );
    Err(Error::new(ErrorCode::ResourceExhausted, message))
}

/// Whether a command ends something: now, or with a TTL.
pub(crate) fn ends_something(operation: &Operation) -> bool {
    use Operation::{
        BloomExpire, CountMinExpire, HashExpire, HyperloglogExpire, ListExpire, MapExpire, MultimapExpire,
        TDigestExpire, TopKExpire,
    };
    let sets_ttl = matches!(
        operation,
        BloomExpire(_)
            | CountMinExpire(_)
            | HashExpire(_)
            | HyperloglogExpire(_)
            | ListExpire(_)
            | MapExpire(_)
            | MultimapExpire(_)
            | TDigestExpire(_)
            | TopKExpire(_)
    );
    sets_ttl || operation.kind().is_none_or(|kind| state_machine(kind).ends_something(operation))
}

/// What a command means for a full volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeUse {
    /// It adds nothing that lasts. Locks, permits, candidates and leases are small and end by themselves, and programs need them
    /// to keep running. A consumer is needed to empty a stream.
    None,
    /// A lock of an etcd client. It stays in the history until a compaction, so it can use only a part of the reserve.
    History,
    /// It is rejected if it adds anything.
    Data,
}

/// What a command means for a full volume.
pub fn volume_use(operation: &Operation) -> VolumeUse {
    let adds = match (operation, operation.kind()) {
        (_, Some(PrimitiveKind::Lock | PrimitiveKind::Semaphore | PrimitiveKind::Election))
        | (Operation::KeyspaceGrantLease(_) | Operation::StreamCreateConsumer(_), _) => false,
        (Operation::MapPrepare(prepare), _) => prepare
            .operations
            .iter()
            .any(|it| matches!(it.operation, Some(Part::Put(_) | Part::Insert(_) | Part::Update(_)))),
        _ => adds_data(operation) && !ends_transfer(operation),
    };
    match adds {
        false => VolumeUse::None,
        true if keyspace::is_for_lock(operation) => VolumeUse::History,
        true => VolumeUse::Data,
    }
}

/// Whether a command is one of the last steps of a move between partitions. The source has kept the place of its value.
const fn ends_transfer(operation: &Operation) -> bool {
    let (Operation::ListTransfer(request) | Operation::QueueTransfer(request)) = operation else {
        return false;
    };
    matches!(request.step, Some(Step::Resolve(_) | Step::End(_)))
}

/// The rejection of a command for which the volume has no space.
pub fn volume_full() -> Error {
    Reason::VolumeFull.error(
        "the volume of the partition's leader is full, or those of most replicas are: delete data, purge messages, or raise \
         spec.storage.size",
    )
}

/// Whether a command can store data of clients.
fn adds_data(operation: &Operation) -> bool {
    match (operation, operation.kind()) {
        (Operation::Create(_), _) => true,
        (Operation::Undo(undo), _) => matches!(undo.step, Some(undo::Step::Add(_))),
        (_, Some(kind)) => state_machine(kind).adds_data(operation),
        (_, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_proto::counter::v1::{IncrementRequest, IncrementResponse};
    use synod_proto::lock::v1::{AcquireRequest, AcquireResponse, Mode, ReleaseRequest, ReleaseResponse};
    use synod_proto::map::v1::{
        ClearRequest, ClearResponse, PutRequest, PutResponse, RemoveRequest, RemoveResponse,
    };
    use synod_proto::multimap::v1::ReplaceRequest;
    use synod_proto::primitive::v1::{Delete, DeleteResponse};
    use synod_types::{PrimitiveId, PrimitiveKind, SessionId};

    use super::*;
    use crate::testing::Machine;

    fn put(
        machine: &mut Machine,
        map: PrimitiveId,
        key: usize,
        bytes: usize,
    ) -> Result<PutResponse, ErrorCode> {
        let value = Bytes::from(vec![0; bytes]);
        let request = PutRequest { key: key.to_string(), value, ..Default::default() };
        machine.apply(map, Operation::MapPut(request))
    }

    /// A machine whose state has reached its limit, with a map of many entries.
    fn full() -> (Machine, PrimitiveId) {
        let mut machine = Machine::new();
        machine.limits.state_bytes = 100_000;
        let map = machine.create(PrimitiveKind::Map, "m");
        let stored = (0..).take_while(|key| put(&mut machine, map, *key, 1_000).is_ok()).count();
        assert!((80..100).contains(&stored), "{stored} entries");
        assert!(machine.last_error().ends_with(REDUCE_STATE), "{}", machine.last_error());
        (machine, map)
    }

    #[test]
    fn full_partition_rejects_only_data_that_does_not_fit() {
        let (mut machine, map) = full();
        assert_eq!(put(&mut machine, map, 0, 5_000), Err(ErrorCode::ResourceExhausted));
        assert!(machine.store.bytes() <= 100_000);
        let request = RemoveRequest { key: "0".into(), ..Default::default() };
        let _: RemoveResponse = machine.apply(map, Operation::MapRemove(request)).unwrap();
        put(&mut machine, map, 0, 900).unwrap();
    }

    #[test]
    fn full_partition_can_be_emptied_and_releases_locks() {
        let mut machine = Machine::new();
        let hits = machine.create(PrimitiveKind::Counter, "hits");
        let lock = machine.create(PrimitiveKind::Lock, "l");
        let acquire = |id: &str| {
            let mode = Mode::Write.into();
            Operation::LockAcquire(AcquireRequest { request_id: id.into(), mode, ..Default::default() })
        };
        machine.session = SessionId(7);
        let _: AcquireResponse = machine.apply(lock, acquire("a")).unwrap();
        let map = machine.create(PrimitiveKind::Map, "m");
        put(&mut machine, map, 0, 1_000).unwrap();
        let lost = machine.create_on_first_use(PrimitiveKind::Lock, "lost");
        machine.limits.state_bytes = 1;

        let acquired: Result<AcquireResponse, _> = machine.apply(lock, acquire("b"));
        assert_eq!(acquired.map(drop), Err(ErrorCode::ResourceExhausted));
        let release = ReleaseRequest { request_id: "a".into(), ..Default::default() };
        let _: ReleaseResponse = machine.apply(lock, Operation::LockRelease(release.clone())).unwrap();
        // This lock has disappeared, because it is not in use.
        let released: ReleaseResponse = machine.apply(lost, Operation::LockRelease(release)).unwrap();
        assert!(!released.was_held);
        let increment = IncrementRequest { delta: 1, ..Default::default() };
        let _: IncrementResponse = machine.apply(hits, Operation::CounterIncrement(increment)).unwrap();
        let cleared = machine.apply(map, Operation::MapClear(ClearRequest::default()));
        assert_eq!(cleared, Ok(ClearResponse { removed: 1 }));
        for primitive in [hits, lock, map] {
            let deleted = machine.apply(primitive, Operation::Delete(Delete {}));
            assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
        }
    }

    fn acquire(machine: &mut Machine, name: &str) -> Result<(), ErrorCode> {
        let lock = machine.create_on_first_use(PrimitiveKind::Lock, name);
        let request =
            AcquireRequest { request_id: "a".into(), mode: Mode::Write.into(), ..Default::default() };
        machine.apply(lock, Operation::LockAcquire(request))
    }

    #[test]
    fn bug_full_partition_grants_locks_permits_and_leadership_up_to_a_sixteenth_of_its_limit() {
        let (mut machine, map) = full();
        machine.session = SessionId(7);
        machine.limits.state_bytes = machine.store.bytes();
        let limit = machine.limits.state_bytes;
        let mut earlier = machine.restored();
        earlier.level = synod_types::FeatureLevel(4);
        assert_eq!(acquire(&mut earlier, "l"), Err(ErrorCode::ResourceExhausted));

        for kind in [PrimitiveKind::Lock, PrimitiveKind::Semaphore, PrimitiveKind::Election] {
            let primitive = machine.create(kind, kind.as_str());
            let command = synod_proto::samples::typical::commands(kind, 0).0;
            let before = machine.store.bytes();
            assert_eq!(machine.apply::<()>(primitive, command), Ok(()), "{kind}");
            assert!(machine.store.bytes() > before, "{kind}");
        }
        let held = (0..100).take_while(|number| acquire(&mut machine, &number.to_string()).is_ok()).count();
        assert!((3..100).contains(&held), "{held} locks");
        assert!((limit + limit / 20..=limit + limit / 16).contains(&machine.store.bytes()));
        assert_eq!(put(&mut machine, map, 1_000, 1), Err(ErrorCode::ResourceExhausted));
        machine.end_session(SessionId(7));
        assert_eq!(acquire(&mut machine, "next"), Ok(()));
    }

    #[test]
    fn bug_full_partition_removes_a_key_of_a_multimap() {
        let mut machine = Machine::new();
        let multimap = machine.create(PrimitiveKind::MultiMap, "m");
        let replace = |values| {
            Operation::MultimapReplace(ReplaceRequest { key: "k".into(), values, ..Default::default() })
        };
        machine.apply::<()>(multimap, replace(vec!["a".into()])).unwrap();
        machine.limits.state_bytes = 1;
        assert_eq!(machine.apply::<()>(multimap, replace(vec!["b".into()])), Ok(()), "this adds nothing");
        assert_eq!(
            machine.apply::<()>(multimap, replace(vec!["b".into(), "c".into()])),
            Err(ErrorCode::ResourceExhausted)
        );
        assert_eq!(machine.apply::<()>(multimap, replace(Vec::new())), Ok(()));
    }
}
