//! Feature levels: how replicas of different versions share a partition.
//!
//! All replicas execute the same log, so each of them must know everything in it. The feature level of a partition
//! says what its log can contain. It is part of the replicated configuration. The operator raises it through the log when all
//! members support the next level.
//!
//! - The leader rejects features above the level, and commands that it does not know completely, before it logs them.
//! - A replica that does not know an entry or a snapshot completely stops. It has lost no data, and continues after an
//!   update.
//!
//! Each change is a `Feature` of the next level, in the table of `src/types/src/feature.rs`. List a new command, field or
//! enum value of the log in [`ADDED`]. Make a new result of an existing command depend on `Environment::has`.
//! A new field of `Limits` must not be set below its level.
//!
//! Levels do not protect new fields in the requests of unary calls: a node decodes the request and encodes it again, so an
//! older node drops them. If ignoring a new field is unsafe, as for a condition, add a new method instead.

use bytes::{Buf as _, Bytes};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::{ImportRequest, import_request};
use synod_proto::lock::v1::Mode;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, Proposal};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::delivery_failure::Cause;
use synod_proto::primitive::v1::eviction::Policy;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::primitive::v1::{Command, Eviction, TransferRequest};
use synod_proto::queue::v1::MessageRecord;
use synod_proto::stream::v1::{Acknowledgment, ConsumerOptions, Retention, Start, consumer_options};
use synod_types::{Error, ErrorCode, Feature, FeatureLevel, LogIndex, PrimitiveKind, Term};

use super::Machine;
use super::commands::{
    Decoder, Partial, {self},
};

/// The level at which a partition is bootstrapped, whatever the versions of its members. The controller then raises it.
pub const FIRST_LEVEL: FeatureLevel = FeatureLevel::FIRST;

/// What each level after the first one added, in the order of the levels.
const ADDED: &[Addition] = &[
    Addition::field(Feature::ChosenSessions, "a session with a UUID", &[11]),
    Addition::field(Feature::Transfers, "a move to another partition", &[4, 920]),
    Addition::field(Feature::Transfers, "a move to another partition", &[4, 1120]),
    Addition::field(Feature::EqualWritesChangeVersion, "skip_if_equal", &[4, 301, 6]),
    Addition::field(Feature::EqualWritesChangeVersion, "skip_if_equal", &[4, 306, 2, 1, 6]),
    Addition::field(Feature::EqualWritesChangeVersion, "skip_if_equal", &[4, 308, 2, 1, 6]),
    Addition::field(Feature::WithdrawalBySession, "session_id in a withdrawal", &[4, 1109, 3]),
    Addition::field(Feature::WithdrawalBySession, "session_id in a withdrawal", &[4, 1407, 3]),
    Addition::field(Feature::RedriveOne, "redriving one dead letter", &[4, 1111]),
    Addition::field(Feature::RedriveOne, "redriving a failed message", &[4, 1411]),
    Addition::field(Feature::KeyspaceImport, "an import into a keyspace", &[4, 1315]),
    Addition::field(Feature::MessageLimit, "a limit of the messages", &[8, 12]),
    Addition::field(Feature::VolumeGuard, "a rejected command", &[12]),
    Addition::field(Feature::DiscardLost, "discarding lost data", &[13]),
    Addition::field(Feature::UnstartedMessages, "unstarted in a rejection", &[4, 1105, 4]),
    Addition::field(Feature::UnstartedMessages, "unstarted in a rejection", &[4, 1409, 5]),
    Addition::field(Feature::PutWithoutPrevious, "omit_previous", &[4, 301, 7]),
    Addition::field(Feature::PutWithoutPrevious, "omit_previous", &[4, 306, 2, 1, 7]),
    Addition::field(Feature::PutWithoutPrevious, "omit_previous", &[4, 308, 2, 1, 7]),
    Addition::field(Feature::UnlimitedGuards, "confirming a fencing token", &[4, 8]),
    Addition::field(Feature::MessageRecords, "an ID or a header of a message", &[4, 1101, 7]),
    Addition::field(Feature::MessageRecords, "a duplicate window", &[4, 1101, 8]),
    Addition::field(Feature::MessageRecords, "a push of dead letters", &[4, 1101, 9]),
    Addition::field(Feature::MessageRecords, "the name of a worker", &[4, 1103, 8]),
    Addition::field(Feature::MessageRecords, "the name of a worker", &[4, 1406, 6]),
    Addition::field(Feature::MessageRecords, "excused in a rejection", &[4, 1105, 5]),
    Addition::field(Feature::MessageRecords, "excused in a rejection", &[4, 1409, 6]),
    Addition::field(Feature::MessageRecords, "the error of a message", &[4, 1105, 6]),
    Addition::field(Feature::MessageRecords, "the error of a message", &[4, 1408, 5]),
    Addition::field(Feature::MessageRecords, "the error of a message", &[4, 1409, 7]),
    Addition::field(Feature::MessageRecords, "dead in a rejection", &[4, 1105, 7]),
    Addition::field(Feature::MessageRecords, "unseen_after in a withdrawal", &[4, 1109, 4]),
    Addition::field(Feature::MessageRecords, "unseen_after in a withdrawal", &[4, 1407, 4]),
    Addition::field(Feature::MessageRecords, "consumer in a withdrawal", &[4, 1407, 5]),
    Addition::field(Feature::MessageRecords, "canceling a message", &[4, 1112]),
    Addition::field(Feature::MessageRecords, "retrying a message", &[4, 1113]),
    Addition::field(Feature::MessageRecords, "moving a message with its record", &[4, 920, 4, 1, 4]),
    Addition::field(Feature::MessageRecords, "moving a message with its record", &[4, 1120, 4, 1, 4]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 3, 2]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 6]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 7]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 8]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 9]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 10]),
    Addition::field(Feature::KeyspaceMoves, "a move from etcd", &[4, 1315, 11]),
    Addition::field(Feature::KeyspaceMoves, "skipping revisions", &[4, 1315, 4, 3]),
    Addition::field(Feature::KeyspaceMoves, "skipping revisions", &[4, 1315, 12]),
    Addition::field(Feature::KeyspaceMoves, "freezing a keyspace", &[4, 1316]),
    Addition::field(Feature::DeclaredCopies, "beginning an epoch", &[40]),
    Addition::field(Feature::SeparateMapTtl, "changing only the TTL of an entry", &[4, 312]),
    Addition::field(Feature::SeparateMapTtl, "keeping the TTL of an entry", &[4, 313]),
    Addition::field(Feature::SeparateMapTtl, "keeping the TTL of an entry", &[4, 314]),
    Addition::field(Feature::ApplicationLimit, "a limit of the applications", &[8, 60]),
    Addition::field(Feature::QueueControls, "pausing a queue", &[4, 1114]),
    Addition::field(Feature::QueueControls, "a maximum rate", &[4, 2, 4, 1100, 4]),
    Addition::field(Feature::QueueControls, "a maximum rate", &[4, 2, 4, 1100, 5]),
    Addition::field(Feature::QueueControls, "a maximum age of dead letters", &[4, 2, 4, 1100, 6]),
    Addition::field(Feature::WindowImport, "an import of duplicate windows", &[4, 1115]),
    Addition::field(Feature::CheckedCounters, "wrap in an increment", &[4, 103, 3]),
    Addition::field(Feature::CheckedCounters, "wrap in a decrement", &[4, 104, 3]),
    Addition::field(Feature::CheckedCounters, "wrap in an increment", &[4, 307, 4]),
    Addition::field(Feature::ProvisionalRevisions, "a provisional revision", &[4, 1315, 12, 1]),
    Addition::value(Feature::ExplicitPartition, "an explicit partition 0", &[4, 305, 2], 0),
    Addition::value(Feature::ExplicitPartition, "an explicit partition 0", &[4, 403, 2], 0),
    Addition::value(Feature::ExplicitPartition, "an explicit partition 0", &[4, 704, 2], 0),
    Addition::value(Feature::ExplicitPartition, "an explicit partition 0", &[4, 806, 2], 0),
    // Logs of level 5 have undos, too. They could harm current data, so no leader logs another one.
    Addition::field(Feature::HarmlessUndo, "an undo", &[4, 9]),
    Addition::field(Feature::UnreadMessages, "the option to discard old messages", &[4, 2, 4, 1400, 11]),
    Addition::field(Feature::ExpectedOptions, "a conditional change of options", &[4, 20]),
];

/// Something that a feature level added to the log.
#[derive(Debug, PartialEq, Eq)]
struct Addition {
    level: FeatureLevel,
    /// The name in errors.
    name: &'static str,
    /// The field that contains it, as the field numbers from `Proposal` inward.
    path: &'static [u32],
    /// The new value, if the field is older.
    value: Option<u64>,
}

impl Addition {
    const fn field(feature: Feature, name: &'static str, path: &'static [u32]) -> Self {
        Self { level: feature.level(), name, path, value: None }
    }

    const fn value(feature: Feature, name: &'static str, path: &'static [u32], value: u64) -> Self {
        Self { level: feature.level(), name, path, value: Some(value) }
    }
}

/// The features that a version of Synod knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    supported: FeatureLevel,
    /// What a simulated version has in addition to [`ADDED`].
    simulated: &'static [Addition],
}

impl Default for Features {
    fn default() -> Self {
        Self { supported: FeatureLevel::LATEST, simulated: &[] }
    }
}

impl Features {
    /// The features of a simulated version, for tests of upgrades: the latest level also adds the command that decrements
    /// a counter. `is_new` is whether the simulated version supports this level.
    pub fn simulated(is_new: bool) -> Self {
        const SIMULATED: &[Addition] = &[Addition {
            level: FeatureLevel::LATEST,
            name: "decrementing a counter",
            path: &[4, 104],
            value: None,
        }];
        Self {
            supported: FeatureLevel(FeatureLevel::LATEST.get() - u32::from(!is_new)),
            simulated: SIMULATED,
        }
    }

    /// The features of a later version with one more level, for tests of data that this version does not support.
    pub const fn simulated_successor() -> Self {
        Self { supported: FeatureLevel(FeatureLevel::LATEST.get() + 1), simulated: &[] }
    }

    /// The highest level that this version supports.
    pub const fn supported(&self) -> FeatureLevel {
        self.supported
    }

    /// Checks that this version supports the level of a partition.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`] if the level is too high.
    pub fn check_level(&self, level: FeatureLevel) -> Result<(), Error> {
        if level <= self.supported {
            return Ok(());
        }
        let message = format!(
            "this version of Synod does not support feature level {level} of the partition, only up to {}: update Synod on \
             this node",
            self.supported
        );
        Err(Error::new(ErrorCode::NotSupported, message))
    }

    /// Checks that all members know everything in a proposal, before the leader of this term logs it. Returns its command,
    /// which the caller might have `decoded` already.
    pub(crate) fn check_for_log(
        &self,
        proposal: &Proposal,
        decoded: Option<Box<Command>>,
        machine: &Machine,
        term: Term,
    ) -> Result<Option<Box<Command>>, Error> {
        let checked = self.check_proposal(proposal, decoded, machine.configuration().feature_level);
        // Otherwise, the level might be higher, and an earlier attempt of the request might have been executed.
        let is_level_known = machine.applied().term == term;
        if checked.is_err() && !is_level_known {
            return Err(Error::new(ErrorCode::Unavailable, "the new leader is not ready yet: try again"));
        }
        checked
    }

    /// Checks that all members of a partition with this level know everything in a proposal. Returns its command.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`] if not, and [`ErrorCode::Invalid`] if the command cannot be decoded.
    pub(crate) fn check_proposal(
        &self,
        proposal: &Proposal,
        decoded: Option<Box<Command>>,
        level: FeatureLevel,
    ) -> Result<Option<Box<Command>>, Error> {
        let command = match &proposal.body {
            Some(Body::Command(command)) => Some(decode_command(command, decoded)?),
            _ => None,
        };
        self.first_above(level, proposal).map_or(Ok(command), |feature| {
            let message = format!(
                "{} requires feature level {}, but the partition has level {level}: update Synod on all replicas, and \
                 raise spec.featureLevel if it is set",
                feature.name, feature.level
            );
            Err(Error::new(ErrorCode::NotSupported, message))
        })
    }

    /// Checks that this version knows everything in the data of a normal log entry.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`] if not, and [`ErrorCode::Corrupt`] if the entry cannot be decoded.
    pub fn check_entry(&self, index: LogIndex, data: &Bytes) -> Result<(), Error> {
        self.decode_entry(index, data).map(drop)
    }

    /// Decodes a log entry and its commands.
    ///
    /// # Errors
    /// [`ErrorCode::NotSupported`] if the entry contains anything that this version does not know.
    pub(crate) fn decode_entry(&self, index: LogIndex, data: &Bytes) -> Result<DecodedBatch, Error> {
        let unknown = || {
            let message = format!(
                "log entry {index} contains data that this version of Synod does not know: update Synod on this node"
            );
            Error::new(ErrorCode::NotSupported, message)
        };
        let batch = Batch::decode(data.clone()).map_err(|error| {
            Error::new(ErrorCode::Corrupt, format!("cannot read log entry {index}: {error}"))
        })?;
        if batch.encoded_len() != data.len() {
            return Err(unknown());
        }
        let (mut commands, mut decoder) = (Vec::with_capacity(batch.proposals.len()), Decoder::default());
        for proposal in &batch.proposals {
            if self.first_above(self.supported, proposal).is_some() {
                return Err(unknown());
            }
            commands.push(match &proposal.body {
                Some(Body::Command(encoded)) => match decoder.decode(encoded) {
                    Ok(it) if knows_command(&it.command, encoded.len() - it.skipped_bytes) => Some(it),
                    _ => return Err(unknown()),
                },
                Some(Body::RaiseFeatureLevel(raise)) => {
                    self.check_level(FeatureLevel(raise.level))?;
                    None
                }
                Some(
                    Body::OpenSession(_)
                    | Body::CloseSession(_)
                    | Body::SetLimits(_)
                    | Body::RejectedCommand(_)
                    | Body::DiscardLost(_)
                    | Body::BeginEpoch(_),
                ) => None,
                None => return Err(unknown()),
            });
        }
        Ok(DecodedBatch { batch, commands })
    }

    /// The first feature in a proposal that was added after `level`. Costs nothing if there are no later levels, which is
    /// the case except during an upgrade.
    fn first_above(&self, level: FeatureLevel, proposal: &Proposal) -> Option<&'static Addition> {
        let mut later = ADDED.iter().chain(self.simulated).filter(|feature| feature.level > level).peekable();
        later.peek()?;
        let encoded = proposal.encode_to_vec();
        later.find(|feature| contains(&encoded, feature.path, feature.value))
    }
}

/// A log entry that this version knows completely.
pub(crate) struct DecodedBatch {
    pub(crate) batch: Batch,
    /// The command of each proposal, if it has one.
    pub(crate) commands: Vec<Option<Partial>>,
}

/// Decodes a command that this version knows completely.
fn decode_command(encoded: &Bytes, decoded: Option<Box<Command>>) -> Result<Box<Command>, Error> {
    let command = decoded
        .map_or_else(|| commands::decode(encoded), Ok)
        .map_err(|_| Error::new(ErrorCode::Invalid, "invalid command: cannot be decoded"))?;
    if knows_command(&command, encoded.len()) {
        return Ok(command);
    }
    let message =
        "this version of Synod does not know the command, or a part of it: update Synod on all replicas";
    Err(Error::new(ErrorCode::NotSupported, message))
}

/// Whether this version knows a command completely. Decoding ignores unknown fields, but then the command is shorter
/// than its encoding. Decoding keeps unknown enum values, so every enum of Synod in a command needs a check here.
fn knows_command(command: &Command, encoded_bytes: usize) -> bool {
    let is_known = match &command.operation {
        None => false,
        Some(Operation::Create(create)) => {
            let options = create.options.as_ref().and_then(|options| options.of_type.as_ref());
            PrimitiveKind::from_number(create.kind).is_some() && options.is_none_or(knows_options)
        }
        Some(Operation::StreamCreateConsumer(create)) => create.options.as_ref().is_none_or(knows_consumer),
        Some(Operation::LockAcquire(acquire)) => Mode::try_from(acquire.mode).is_ok(),
        Some(Operation::QueuePush(push)) => push.records.iter().all(knows_record),
        Some(Operation::QueueTransfer(TransferRequest { step: Some(Step::Add(add)), .. })) => {
            add.value.as_ref().and_then(|value| value.record.as_ref()).is_none_or(knows_record)
        }
        Some(Operation::KeyspaceImport(ImportRequest {
            step: Some(import_request::Step::Advance(advance)),
            ..
        })) => Stage::try_from(advance.stage).is_ok(),
        Some(_) => true,
    };
    is_known && command.encoded_len() == encoded_bytes
}

fn knows_options(options: &OfType) -> bool {
    let knows_policy = |eviction: &Eviction| Policy::try_from(eviction.policy).is_ok();
    match options {
        OfType::Map(map) => map.eviction.as_ref().is_none_or(knows_policy),
        OfType::Hash(hash) => hash.eviction.as_ref().is_none_or(knows_policy),
        OfType::Stream(stream) => Retention::try_from(stream.retention).is_ok(),
        _ => true,
    }
}

fn knows_record(record: &MessageRecord) -> bool {
    record.last_failure.is_none_or(|failure| Cause::try_from(failure.cause).is_ok())
}

fn knows_consumer(options: &ConsumerOptions) -> bool {
    let knows_start = match options.start {
        Some(consumer_options::Start::StartAt(start)) => Start::try_from(start).is_ok(),
        _ => true,
    };
    knows_start && Acknowledgment::try_from(options.acknowledgment).is_ok()
}

/// Whether an encoded message contains the field at a path, with this value if there is one.
fn contains(message: &[u8], path: &[u32], value: Option<u64>) -> bool {
    let Some((field, inner)) = path.split_first() else { return true };
    let mut rest = message;
    while rest.has_remaining() {
        let Ok((number, wire_type)) = decode_key(&mut rest) else { return false };
        let before = rest;
        if skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_err() {
            return false;
        }
        let mut content = before.get(..before.len() - rest.len()).unwrap_or_default();
        let first = match wire_type {
            WireType::Varint | WireType::LengthDelimited => decode_varint(&mut content).ok(),
            _ => None,
        };
        let is_found = if inner.is_empty() {
            value.is_none() || value == first
        } else {
            contains(content, inner, value)
        };
        if number == *field && is_found {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use synod_proto::counter::v1::SetRequest;
    use synod_proto::primitive::v1::Create;

    use super::*;

    #[test]
    fn added_features_are_sorted_by_level() {
        assert!(ADDED.is_sorted_by_key(|feature| feature.level));
        assert!(
            ADDED.iter().all(|feature| feature.level > FIRST_LEVEL && feature.level <= FeatureLevel::LATEST)
        );
    }

    /// Whether a partition with this level rejects a command.
    fn is_rejected(operation: &Operation, level: u32) -> bool {
        let command = Command { operation: Some(operation.clone()), ..Default::default() }.encode_to_vec();
        let proposal = Proposal { body: Some(Body::Command(command.into())), ..Proposal::default() };
        Features::default().check_proposal(&proposal, None, FeatureLevel(level)).is_err()
    }

    #[test]
    fn each_part_of_message_records_requires_level_4() {
        use synod_proto::primitive::v1::Transferred;
        use synod_proto::primitive::v1::transfer_request::Add;
        use synod_proto::{primitive, queue, stream};
        macro_rules! check {
            ($variant:ident, $kind:ident::$request:ident: $($field:ident = $value:expr),+) => {$(
                let new = Operation::$variant($kind::v1::$request { $field: $value, ..Default::default() });
                assert!(is_rejected(&new, 3) && !is_rejected(&new, 4), "{:?}", new);
            )+};
        }
        let value = Some(Transferred { record: Some(MessageRecord::default()), ..Default::default() });
        let add = Some(Step::Add(Add { value, ..Default::default() }));
        check!(QueuePush, queue::PushRequest: records = vec![MessageRecord::default()]);
        check!(QueuePush, queue::PushRequest: duplicate_window_ms = Some(0), dead = true);
        check!(QueueReceive, queue::ReceiveRequest: worker = "w".into());
        check!(QueueReject, queue::RejectRequest: excused = true, error = "e".into(), dead = true);
        check!(QueueWithdraw, queue::WithdrawRequest: unseen_after = Some(0));
        check!(QueueCancel, queue::CancelRequest: id = String::new());
        check!(QueueRetry, queue::RetryRequest: id = String::new());
        check!(QueueTransfer, primitive::TransferRequest: step = add.clone());
        check!(ListTransfer, primitive::TransferRequest: step = add);
        check!(StreamFetch, stream::FetchRequest: worker = "w".into());
        check!(StreamAcknowledge, stream::AcknowledgeRequest: error = "e".into());
        check!(StreamReject, stream::RejectRequest: excused = true, error = "e".into());
        check!(StreamWithdraw, stream::WithdrawRequest: unseen_after = Some(0), consumer = "c".into());
    }

    #[test]
    fn controls_of_a_queue_require_level_5() {
        use synod_proto::primitive::v1::{Create, Options};
        use synod_proto::queue::v1 as queue;
        let create = |options| {
            let options = Some(Options { of_type: Some(OfType::Queue(options)) });
            Operation::Create(Create { options, kind: PrimitiveKind::Queue.number(), ..Default::default() })
        };
        let released = queue::Options { max_deliveries: 3, ..Default::default() };
        for new in [
            create(queue::Options { max_rate: Some(1), ..released }),
            create(queue::Options { rate_period_ms: Some(1), ..released }),
            create(queue::Options { dead_max_age_ms: Some(1), ..released }),
            Operation::QueueSetPaused(Default::default()),
            Operation::QueueAddWindows(Default::default()),
        ] {
            assert!(is_rejected(&new, 4) && !is_rejected(&new, 5), "{new:?}");
        }
        assert!(!is_rejected(&create(released), 4));
    }

    #[test]
    fn moves_and_freezes_require_level_4_and_known_stages() {
        use synod_proto::keyspace::v1::import_request::{Add, Advance, Commit, Step};
        let import =
            |run, step| Operation::KeyspaceImport(ImportRequest { import_id: 1, run, step: Some(step) });
        for new in [
            import(1, Step::Abort(Default::default())),
            import(0, Step::Add(Add { through_revision: 2, ..Default::default() })),
            import(0, Step::Commit(Commit { skip_revisions: true, ..Default::default() })),
            import(0, Step::BeginMove(Default::default())),
            import(0, Step::Resume(Default::default())),
            import(0, Step::Advance(Default::default())),
            import(0, Step::Remove(Default::default())),
            import(0, Step::Compact(Default::default())),
            import(0, Step::SkipRevisions(Default::default())),
            Operation::KeyspaceFreeze(Default::default()),
        ] {
            assert!(is_rejected(&new, 3) && !is_rejected(&new, 4), "{new:?}");
        }
        assert!(!is_rejected(&import(0, Step::Commit(Commit::default())), 3));
        assert!(is_rejected(&import(1, Step::Advance(Advance { stage: 99, ..Default::default() })), 4));
    }

    #[test]
    fn separate_ttl_of_a_map_requires_level_5() {
        for new in [
            Operation::MapExpire(Default::default()),
            Operation::MapPutKeepTtl(Default::default()),
            Operation::MapUpdateKeepTtl(Default::default()),
        ] {
            assert!(is_rejected(&new, 4) && !is_rejected(&new, 5), "{new:?}");
        }
    }

    #[test]
    fn explicit_partition_0_requires_level_6() {
        use synod_proto::{hash, map, multimap, set};
        for (partition, is_new) in [(None, false), (Some(0), true), (Some(1), false)] {
            for clear in [
                Operation::MapClear(map::v1::ClearRequest { primitive: None, partition }),
                Operation::SetClear(set::v1::ClearRequest { primitive: None, partition }),
                Operation::MultimapClear(multimap::v1::ClearRequest { primitive: None, partition }),
                Operation::HashClear(hash::v1::ClearRequest { primitive: None, partition }),
            ] {
                assert_eq!([5, 6].map(|level| is_rejected(&clear, level)), [is_new, false], "{clear:?}");
            }
        }
    }

    #[test]
    fn new_undo_requires_level_6() {
        let undo = Operation::Undo(Default::default());
        assert!(is_rejected(&undo, 5) && !is_rejected(&undo, 6));
    }

    #[test]
    fn limit_of_applications_requires_level_5() {
        let limits = synod_proto::types::v1::Limits { application_bytes: 1 << 20, ..Default::default() };
        let proposal = Proposal { body: Some(Body::SetLimits(limits)), ..Proposal::default() };
        let check = |level| Features::default().check_proposal(&proposal, None, FeatureLevel(level)).is_ok();
        assert_eq!([4, 5].map(check), [false, true]);
    }

    #[test]
    fn unknown_cause_of_a_failure_is_not_logged() {
        let mut record = MessageRecord::default();
        record.last_failure.get_or_insert_default().cause = 99;
        let push = synod_proto::queue::v1::PushRequest { records: vec![record], ..Default::default() };
        assert!(is_rejected(&Operation::QueuePush(push), 4));
    }

    #[test]
    fn contains_finds_nested_fields_and_values() {
        let proposal = |operation| {
            let command =
                Command { primitive: 7, operation: Some(operation), ..Default::default() }.encode_to_vec();
            Proposal { sequence: 3, body: Some(Body::Command(command.into())), ..Proposal::default() }
                .encode_to_vec()
        };
        let set = proposal(Operation::CounterSet(SetRequest { value: 5, ..SetRequest::default() }));
        let create = proposal(Operation::Create(Create { kind: 3, name: "n".into(), ..Create::default() }));
        for (message, path, value, expected) in [
            (&set, &[4, 101][..], None, true),
            (&set, &[4, 102], None, false),
            (&set, &[2], None, true),
            (&set, &[3], None, false),
            (&create, &[4, 2, 2], None, true),
            (&create, &[4, 2, 2], Some(3), true),
            (&create, &[4, 2, 2], Some(4), false),
            (&create, &[4, 2, 1], None, false),
        ] {
            assert_eq!(contains(message, path, value), expected, "{path:?} {value:?}");
        }
    }
}
