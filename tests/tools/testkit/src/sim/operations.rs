//! Requests to the primitives of the simulation.

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{Command, Create, Options, Query, Scan};
use synod_proto::samples::Draft;
use synod_proto::stream;
use synod_types::{PrimitiveId, PrimitiveKind};

use super::kinds::profile;
use super::random::SeededRandom;
use super::workload::{APPLICATION, ClientRequest, primitive};

/// A key of the maximum length.
pub(super) const LONG_KEY: &str =
    "a key as long as the limit, which is also the prefix of a watch and of a listing";

pub(super) const KEYS: [&str; 4] = ["a", "ab", "b", LONG_KEY];

impl ClientRequest {
    /// The request for a primitive. The first use creates primitives that are not keyed.
    pub(super) fn of(draft: Draft, kind: PrimitiveKind, number: u64, random: &mut SeededRandom) -> Self {
        let (primitive, name) = primitive(kind, number);
        let primitive = primitive.get();
        match draft {
            Draft::Command(operation) => {
                let first_use = (!kind.is_keyed()).then(|| creation(kind, name));
                let operation = Some(operation);
                let expected_version = (profile(kind).has_versions && random.one_in(8)).then_some(0);
                Self::Command(Command {
                    primitive,
                    first_use,
                    guard: None,
                    expected_version,
                    expected_options: None,
                    operation,
                })
            }
            Draft::Query(operation) => {
                let query = Query { primitive, operation: Some(operation), ..Default::default() };
                if random.one_in(4) { Self::Sequential(query) } else { Self::Query(query) }
            }
            Draft::Scan(operation) => {
                let scan = Scan { primitive, operation: Some(operation), ..Default::default() };
                if random.one_in(2) { Self::SequentialScan(scan) } else { Self::Scan(scan) }
            }
        }
    }
}

pub(super) fn creation(kind: PrimitiveKind, name: String) -> Create {
    Create { application: APPLICATION.to_owned(), kind: kind.number(), name, options: None }
}

/// The streams that remove messages. Only the model of their contents covers them, because the linearizability checker would have
/// to guess what waiting requests have received.
pub(super) const RETAINING_STREAMS: [&str; 3] = ["limits", "work-queue", "interest"];

/// The options of one of the [`RETAINING_STREAMS`].
fn retention(name: &str) -> Option<OfType> {
    use stream::v1::{Options, Retention};
    let of = |retention: Retention, max_messages: u64| Options {
        retention: retention.into(),
        max_messages,
        ..Options::default()
    };
    Some(OfType::Stream(match name {
        "limits" => Options { max_messages_per_subject: 3, ..of(Retention::Limits, 4) },
        "work-queue" => Options { reject_new: true, ..of(Retention::WorkQueue, 8) },
        "interest" => of(Retention::Interest, 8),
        _ => return None,
    }))
}

pub(super) fn create(kind: PrimitiveKind, name: String) -> Operation {
    let options =
        retention(&name).or(profile(kind).options).map(|of_type| Options { of_type: Some(of_type) });
    Operation::Create(Create { options, ..creation(kind, name) })
}

/// A cheap read of an existing primitive.
pub(super) fn cheap_read() -> Query {
    let (id, _) = primitive(PrimitiveKind::Counter, 0);
    Query {
        primitive: id.get(),
        operation: Some(QueryOperation::CounterGet(Default::default())),
        ..Default::default()
    }
}

/// Reads that together cover the whole state of a primitive. Empty if the linearizability checker has no model for it.
pub(super) fn reads_of_all(kind: PrimitiveKind, id: PrimitiveId) -> Vec<Query> {
    let query = |operation| Query { primitive: id.get(), operation: Some(operation), ..Default::default() };
    profile(kind).reads.into_iter().flat_map(|reads| reads()).map(query).collect()
}
