//! Session guarantees by index: a session reads its own writes and never reads backwards, and a linearizable read
//! includes everything that was acknowledged to any client before.
//!
//! Every reply carries the index up to which it reflects the commands of its partition. The index of a write is its own
//! position in the order. These guarantees can therefore be checked without looking at any values.

use std::collections::BTreeMap;

use synod_types::Monotonic;

use super::RunningAggregate;

/// The type of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A command that went through the log.
    Write,
    /// A read that includes everything acknowledged before it was sent.
    Linearizable,
    /// A read that includes at least everything its session has seen.
    Sequential,
}

/// An acknowledged operation of a session on one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    /// The session.
    pub session: u64,
    /// The type of operation.
    pub kind: Kind,
    /// No later than the first time the request was sent.
    pub invoked_at: Monotonic,
    /// When the reply arrived.
    pub returned_at: Monotonic,
    /// The index in the reply: for a write its own index, for a read the last command that it reflects.
    pub index: u64,
}

/// A violation. Operations are identified by their index in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The session had already seen a higher index.
    #[error("operation #{operation} reflects index {index}, although its session had seen {seen} before")]
    WentBack {
        /// The operation.
        operation: usize,
        /// The index in its reply.
        index: u64,
        /// The index that the session had seen.
        seen: u64,
    },
    /// A linearizable read misses a command that was acknowledged before.
    #[error(
        "linearizable read #{operation} reflects index {index}, although {answered} was acknowledged before"
    )]
    Stale {
        /// The read.
        operation: usize,
        /// The index in its reply.
        index: u64,
        /// The highest index acknowledged to any client.
        answered: u64,
    },
    /// A write has a lower index than an operation that was acknowledged before the write was sent.
    #[error("write #{operation} has index {index}, although {answered} was acknowledged before it was sent")]
    Backdated {
        /// The write.
        operation: usize,
        /// The index in its reply.
        index: u64,
        /// The highest index acknowledged to any client.
        answered: u64,
    },
    /// Two writes have the same index.
    #[error("writes #{first} and #{second} both have index {index}")]
    SameIndex {
        /// One write.
        first: usize,
        /// The other write.
        second: usize,
        /// The index of both.
        index: u64,
    },
}

/// Finds all violations among the operations on one partition, in O(n log n).
pub fn violations(operations: &[Answered]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut by_session: BTreeMap<u64, Vec<&Answered>> = BTreeMap::new();
    for operation in operations {
        by_session.entry(operation.session).or_default().push(operation);
    }
    let seen = |operations: &[&Answered]| {
        let seen = operations.iter().map(|operation| (operation.returned_at, operation.index));
        RunningAggregate::new(seen, 0, u64::max)
    };
    let seen_by_all = seen(&operations.iter().collect::<Vec<_>>());
    let seen_by: BTreeMap<_, _> =
        by_session.iter().map(|(session, operations)| (*session, seen(operations))).collect();
    for (operation, answered) in operations.iter().enumerate() {
        let Answered { session, kind, invoked_at, index, .. } = *answered;
        let seen = seen_by.get(&session).and_then(|seen| seen.earlier_than(invoked_at)).unwrap_or(0);
        let by_all = seen_by_all.earlier_than(invoked_at).unwrap_or(0);
        violations.extend(match kind {
            _ if index < seen => Some(Violation::WentBack { operation, index, seen }),
            Kind::Linearizable if index < by_all => {
                Some(Violation::Stale { operation, index, answered: by_all })
            }
            Kind::Write if index <= by_all => {
                Some(Violation::Backdated { operation, index, answered: by_all })
            }
            _ => None,
        });
    }
    same_indexes(operations, &mut violations);
    violations
}

fn same_indexes(operations: &[Answered], violations: &mut Vec<Violation>) {
    let mut first_with = BTreeMap::new();
    for (second, Answered { kind, index, .. }) in operations.iter().copied().enumerate() {
        if kind != Kind::Write {
            continue;
        }
        let first = *first_with.entry(index).or_insert(second);
        if first != second {
            violations.push(Violation::SameIndex { first, second, index });
        }
    }
}
