//! Feature levels: how replicas of different versions share a partition.
//!
//! All replicas execute the same log, so each of them must know everything in it. The feature level of a partition
//! says what its log can contain. It is part of the replicated configuration. The operator raises it through the log when all
//! members support the next level. Up to [`FeatureLevel::OLDEST_SERVED`], the leader does that by itself.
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
use super::commands::{self, Decoder, Partial};

/// What each level after [`FeatureLevel::OLDEST_SERVED`] added, in the order of the levels.
const ADDED: &[Addition] = &[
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
        // A leader below the oldest served level raises it before it logs any proposal.
        let level = machine.configuration().feature_level.max(FeatureLevel::OLDEST_SERVED);
        let checked = self.check_proposal(proposal, decoded, level);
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
        let later = FeatureLevel::OLDEST_SERVED.get() + 1..=FeatureLevel::LATEST.get();
        assert!(ADDED.iter().all(|feature| later.contains(&feature.level.get())));
    }

    /// Whether a partition with this level rejects a command.
    fn is_rejected(operation: &Operation, level: u32) -> bool {
        let command = Command { operation: Some(operation.clone()), ..Default::default() }.encode_to_vec();
        let proposal = Proposal { body: Some(Body::Command(command.into())), ..Proposal::default() };
        Features::default().check_proposal(&proposal, None, FeatureLevel(level)).is_err()
    }

    #[test]
    fn unknown_stage_of_a_move_is_not_logged() {
        let advance = |stage| {
            let advance = import_request::Advance { stage, ..Default::default() };
            let step = Some(import_request::Step::Advance(advance));
            Operation::KeyspaceImport(ImportRequest { import_id: 1, run: 1, step })
        };
        assert!(is_rejected(&advance(99), 5) && !is_rejected(&advance(0), 5));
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
    fn unknown_cause_of_a_failure_is_not_logged() {
        let mut record = MessageRecord::default();
        record.last_failure.get_or_insert_default().cause = 99;
        let push = synod_proto::queue::v1::PushRequest { records: vec![record], ..Default::default() };
        assert!(is_rejected(&Operation::QueuePush(push), 5));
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
