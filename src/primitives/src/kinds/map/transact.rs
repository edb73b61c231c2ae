//! `map transact`: performs all operations or none. All keys must belong to this partition. Transactions over several
//! partitions use [`super::transaction`].

use std::collections::BTreeSet;

use synod_proto::map::v1::transact_request::Operation;
use synod_proto::map::v1::transact_request::operation::Operation as OperationKind;
use synod_proto::map::v1::transact_response::Result as OperationResult;
use synod_proto::map::v1::{ReadRequest, TransactRequest, TransactResponse};
use synod_types::{ErrorCode, Feature};

use super::{Plan, Step, check, insert, put, remove, update};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};

/// Maximum total size of the previous values that a transaction returns. Without it, a small request could create a
/// response of many gigabytes, which every replica keeps until it is acknowledged.
const RETURNED_BYTES_MAX: usize = 8 << 20;

impl Apply for TransactRequest {
    type Response = TransactResponse;

    /// Rejects too many operations with `Invalid`, and a key that is used twice with `Conflict`. Otherwise returns the
    /// error of the first operation that would be rejected on its own.
    fn apply(self, context: &mut Context<'_>) -> Outcome<TransactResponse> {
        let plans = plan_all(self.operations, &context.view())?;
        let mut results = Vec::with_capacity(plans.len());
        for plan in plans {
            let done = plan.perform(context)?;
            results.push(OperationResult { version: done.version.get(), previous: done.previous });
        }
        Ok(TransactResponse { results })
    }
}

/// Validates all operations of a transaction on this partition.
pub(super) fn plan_all(operations: Vec<Operation>, view: &View<'_>) -> Outcome<Vec<Plan>> {
    let (count, most) = (operations.len() as u64, view.limits().transaction_operations);
    if count > most {
        let message = if view.environment.has(Feature::NamedTransactionLimit) {
            format!(
                "the transaction has {count} operations on one partition: use at most {most} on each partition"
            )
        } else {
            format!("the transaction has {count} operations: use at most {most}")
        };
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let mut keys = BTreeSet::new();
    let mut plans = Vec::with_capacity(operations.len());
    for (position, operation) in (1..).zip(operations) {
        let position = if operation.number == 0 { position } else { operation.number };
        let planned = plan(operation, view).and_then(|plan| {
            if keys.insert(plan.key.clone()) {
                return Ok(plan);
            }
            let message = "an earlier operation uses the same key: use each key once";
            Err(Failure::rejected(ErrorCode::Conflict, message))
        });
        plans.push(planned.map_err(|failure| at(position, failure))?);
    }
    let returned_bytes: usize = plans.iter().map(Plan::returned_bytes).sum();
    if returned_bytes > RETURNED_BYTES_MAX {
        let message = format!(
            "the transaction returns {returned_bytes} bytes of previous values, at most {RETURNED_BYTES_MAX} are allowed: \
             use fewer operations"
        );
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    Ok(plans)
}

fn plan(operation: Operation, view: &View<'_>) -> Outcome<Plan> {
    match operation.operation {
        Some(OperationKind::Put(request)) => put::plan(request, view),
        Some(OperationKind::Insert(request)) => insert::plan(request, view),
        Some(OperationKind::Update(request)) => update::plan(request, view),
        Some(OperationKind::Remove(request)) => remove::plan(request, view),
        Some(OperationKind::Check(request)) => check::plan(request, view),
        Some(OperationKind::Read(ReadRequest { key })) => {
            bounds::key(&view.environment, "key", &key)?;
            let found = super::read(view, &key)?;
            Ok(Plan { key, step: Step::Keep(found) })
        }
        None => Err(Failure::rejected(
            ErrorCode::Invalid,
            "this version of Synod does not support the operation: use put, insert, update, remove, check or read",
        )),
    }
}

/// Whether one of the operations can add data.
pub(super) fn adds_data(operations: &[Operation]) -> bool {
    let adds = |operation: &Operation| {
        use OperationKind::{Check, Read, Remove};
        !matches!(operation.operation, Some(Remove(_) | Check(_) | Read(_)) | None)
    };
    operations.iter().any(adds)
}

/// The keys of all operations, separated by commas.
pub(super) fn keys_of(operations: &[Operation]) -> String {
    let keys = operations.iter().filter_map(|it| it.operation.as_ref()).map(|it| match it {
        OperationKind::Check(request) => request.key.as_str(),
        OperationKind::Read(request) => &request.key,
        OperationKind::Put(request) => &request.key,
        OperationKind::Insert(request) => &request.key,
        OperationKind::Update(request) => &request.key,
        OperationKind::Remove(request) => &request.key,
    });
    keys.collect::<Vec<_>>().join(",")
}

/// Adds the position of the rejected operation to its error.
fn at(position: u32, failure: Failure) -> Failure {
    match failure {
        Failure::Rejected(error) => Failure::Rejected(error.context(format!("operation {position}"))),
        fault @ Failure::Fault(_) => fault,
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::map::v1::{CheckRequest, InsertRequest, PutRequest, RemoveRequest, UpdateRequest};

    use super::super::tests::{Map, versioned};
    use super::*;

    fn put(key: &str, value: &'static [u8]) -> OperationKind {
        OperationKind::Put(PutRequest { key: key.into(), value: value.into(), ..Default::default() })
    }

    fn update(key: &str) -> OperationKind {
        OperationKind::Update(UpdateRequest { key: key.into(), ..Default::default() })
    }

    fn insert(key: &str) -> OperationKind {
        OperationKind::Insert(InsertRequest { key: key.into(), ..Default::default() })
    }

    fn remove(key: &str) -> OperationKind {
        OperationKind::Remove(RemoveRequest { key: key.into(), ..Default::default() })
    }

    fn check(key: &str, expected_version: u64) -> OperationKind {
        OperationKind::Check(CheckRequest { key: key.into(), expected_version })
    }

    #[test]
    fn transact_accepts_an_empty_transaction() {
        assert_eq!(Map::new().transact([]).unwrap().results, []);
    }

    #[test]
    fn transact_returns_results_in_request_order() {
        let mut map = Map::new();
        let a = map.put("a", b"1", None).unwrap().version;
        let b = map.put("b", b"2", None).unwrap().version;
        let results = map
            .transact([remove("b"), check("a", a), check("none", 0), insert("d"), put("c", b"3")])
            .unwrap()
            .results;
        let index = map.machine.index.get();
        let expected = [
            (0, Some(versioned(b"2", b))),
            (a, Some(versioned(b"1", a))),
            (0, None),
            (index, None),
            (index, None),
        ];
        assert_eq!(results, expected.map(|(version, previous)| OperationResult { version, previous }));
        assert_eq!(map.len(), 3);
    }

    #[test]
    fn transact_returns_the_first_error_and_changes_nothing() {
        let mut map = Map::new();
        let version = map.put("a", b"1", None).unwrap().version;
        for (operations, code) in [
            ([put("b", b"2"), update("c")], ErrorCode::NotFound),
            ([insert("a"), update("c")], ErrorCode::AlreadyExists),
            ([put("b", b"2"), check("a", version + 1)], ErrorCode::Conflict),
            ([put("b", b"2"), check("a", 0)], ErrorCode::Conflict),
            ([put("b", b"2"), check("c", 5)], ErrorCode::Conflict),
            ([put("b", b"2"), put("", b"2")], ErrorCode::Invalid),
        ] {
            assert_eq!(map.transact(operations).err(), Some(code));
        }
        assert_eq!(map.machine.last_error(), "operation 2: the key is empty: use 1 to 4096 bytes");
        assert_eq!(map.get("b"), Err(ErrorCode::NotFound));
    }

    #[test]
    fn transact_rejects_duplicate_key() {
        let mut map = Map::new();
        assert_eq!(map.transact([put("a", b"1"), check("a", 0)]).err(), Some(ErrorCode::Conflict));
        assert_eq!(map.len(), 0);
    }

    #[test]
    fn transact_rejects_too_many_and_unknown_operations() {
        let mut map = Map::new();
        map.machine.limits.transaction_operations = 2;
        for (level, message) in [
            (5, "the transaction has 3 operations: use at most 2"),
            (6, "the transaction has 3 operations on one partition: use at most 2 on each partition"),
        ] {
            map.machine.level = synod_types::FeatureLevel(level);
            let three = ["a", "b", "c"].map(|key| put(key, b""));
            assert_eq!(map.transact(three).err(), Some(ErrorCode::Invalid));
            assert_eq!(map.machine.last_error(), message);
        }
        assert_eq!(map.transact_raw(vec![Operation::default()]).err(), Some(ErrorCode::Invalid));
    }

    #[test]
    fn transact_limits_size_of_response() {
        let mut map = Map::new();
        let keys: Vec<_> = (0..9).map(|number| format!("k{number}")).collect();
        let value: &'static [u8] = vec![0; 1 << 20].leak();
        for key in &keys {
            map.put(key, value, None).unwrap();
        }
        let checks = |count| keys[..count].iter().map(|key| remove(key)).collect::<Vec<_>>();
        assert_eq!(map.transact(checks(9)).err(), Some(ErrorCode::Invalid));
        assert_eq!(map.len(), 9, "a rejected transaction changes nothing");
        assert_eq!(map.transact(checks(8)).unwrap().results.len(), 8);
    }

    #[test]
    fn transact_rejects_key_of_another_partition() {
        let mut map = Map::new();
        let (here, elsewhere) = map.spread_over_two_partitions();
        assert_eq!(
            map.transact([put(&here, b"1"), put(&elsewhere, b"2")]).err(),
            Some(ErrorCode::WrongPartition)
        );
        assert_eq!(map.get(&here), Err(ErrorCode::NotFound));
    }
}
