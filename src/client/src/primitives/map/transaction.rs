//! Transactions: several operations, executed atomically.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::map::v1 as wire;
use synod_proto::map::v1::transact_request::Operation;
use synod_proto::map::v1::transact_request::operation::Operation as What;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::{ErrorCode, Version};

use crate::clock::millis;
use crate::error::{Error, Result};
use crate::handle::Handle;
use crate::primitives::{ABSENT, Versioned, expected};

/// Operations of which [`Transaction::commit`] executes either all or none.
///
/// [`Transaction::if_version`] and [`Transaction::ttl`] apply to the preceding operation. Each key can be used once. A
/// transaction has up to 128 operations on each partition by default.
///
/// A transaction is fastest if all keys have the same [partition](super::Map::partition_of): then it costs as much as one write.
/// Otherwise it takes one round trip for each partition, and two more. During this time, other writes of its keys wait. If this
/// client crashes, they wait for up to 5 seconds.
///
/// ```
/// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
/// let map = group.map("accounts");
/// let Some(source) = map.get("alice").await? else { return Ok(()) };
/// map.transaction().put("alice", "90").if_version(source.version).insert("bob", "10").commit().await?;
///
/// // Both entries at one point in time.
/// let results = map.transaction().get("alice").get("bob").commit().await?;
/// let alice = &results[0].previous;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "nothing is done until it is committed"]
pub struct Transaction {
    handle: Handle,
    operations: Vec<What>,
    /// The first misuse of the builder, returned by `commit`.
    problem: Option<Error>,
}

/// The result of one operation of a [`Transaction`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionResult {
    /// The version of the entry after the operation, or `None` if it does not exist.
    pub version: Option<Version>,
    /// The value and version before the operation, if the entry existed.
    pub previous: Option<Versioned>,
}

impl Transaction {
    pub(super) const fn new(handle: Handle) -> Self {
        Self { handle, operations: Vec::new(), problem: None }
    }

    /// Creates or overwrites an entry.
    pub fn put(self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        let (key, value) = (key.into(), value.into());
        self.with(What::Put(wire::PutRequest { key, value, ..Default::default() }))
    }

    /// Creates an entry. The key must not exist.
    pub fn insert(self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        let (key, value) = (key.into(), value.into());
        self.with(What::Insert(wire::InsertRequest { key, value, ..Default::default() }))
    }

    /// Overwrites an entry. The key must exist.
    pub fn update(self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        let (key, value) = (key.into(), value.into());
        self.with(What::Update(wire::UpdateRequest { key, value, ..Default::default() }))
    }

    /// Removes an entry. The key must exist.
    pub fn remove(self, key: impl Into<String>) -> Self {
        self.with(What::Remove(wire::RemoveRequest { key: key.into(), ..Default::default() }))
    }

    /// Reads an entry: [`TransactionResult::previous`] is its value. Changes nothing.
    pub fn get(self, key: impl Into<String>) -> Self {
        self.with(What::Read(wire::ReadRequest { key: key.into() }))
    }

    /// Requires that an entry has this version. Changes nothing.
    pub fn check(self, key: impl Into<String>, version: Version) -> Self {
        self.with(What::Check(wire::CheckRequest { key: key.into(), expected_version: version.get() }))
    }

    /// Requires that a key does not exist. Changes nothing.
    pub fn check_absent(self, key: impl Into<String>) -> Self {
        self.with(What::Check(wire::CheckRequest { key: key.into(), expected_version: 0 }))
    }

    /// Requires that the entry of the preceding put, update or remove has this version. With 0, a put becomes an insert.
    pub fn if_version(mut self, version: Version) -> Self {
        if Some(version) == ABSENT
            && let Some(What::Put(wire::PutRequest { key, value, ttl_ms, .. })) =
                self.operations.pop_if(|last| matches!(last, What::Put(_)))
        {
            return self.with(What::Insert(wire::InsertRequest { primitive: None, key, value, ttl_ms }));
        }
        match (expected(Some(version)), self.operations.last_mut()) {
            (Ok(version), Some(What::Put(put))) => put.expected_version = version,
            (Ok(version), Some(What::Update(update))) => update.expected_version = version,
            (Ok(version), Some(What::Remove(remove))) => remove.expected_version = version,
            (Err(error), _) => self.problem = Some(error),
            (Ok(_), _) => self.set_problem("if_version must follow a put, update or remove"),
        }
        self
    }

    /// Lets the preceding put change nothing if the entry has its value, as [`Put::skip_if_equal`](super::Put::skip_if_equal).
    pub fn skip_if_equal(mut self) -> Self {
        match self.operations.last_mut() {
            Some(What::Put(put)) => put.skip_if_equal = true,
            // Also a put with the version 0. It has no value to compare.
            Some(What::Insert(_)) => {}
            _ => self.set_problem("skip_if_equal must follow a put"),
        }
        self
    }

    /// Removes the entry of the preceding put, insert or update after this time: 1 millisecond to 10 years [default:
    /// never].
    pub fn ttl(mut self, ttl: Duration) -> Self {
        let ttl_ms = Some(millis(ttl));
        match self.operations.last_mut() {
            Some(What::Put(put)) => put.ttl_ms = ttl_ms,
            Some(What::Insert(insert)) => insert.ttl_ms = ttl_ms,
            Some(What::Update(update)) => update.ttl_ms = ttl_ms,
            _ => self.set_problem("ttl must follow a put, insert or update"),
        }
        self
    }

    /// Executes the transaction. Returns one result per operation, in the same order.
    ///
    /// # Errors
    /// If an operation fails, nothing is changed, and the error is that of the first operation that failed, or of the first one
    /// on a partition. Its message starts with the number of the operation. [`ErrorCode::Conflict`] if a key is used twice.
    /// [`ErrorCode::Locked`] if another transaction has used a key for the whole request timeout. See also [`Error`].
    pub async fn commit(self) -> Result<Vec<TransactionResult>> {
        if let Some(problem) = self.problem {
            return Err(problem);
        }
        let Some(first) = self.operations.first().map(key) else { return Ok(Vec::new()) };
        let partition = self.handle.partition_of(first);
        let has_one_partition =
            self.operations.iter().all(|operation| self.handle.partition_of(key(operation)) == partition);
        let operations = self.operations.into_iter();
        let operations = operations.map(|what| Operation { operation: Some(what), number: 0 }).collect();
        let results = if has_one_partition {
            let transact = Write::MapTransact(wire::TransactRequest { primitive: None, operations });
            let response: wire::TransactResponse = self.handle.write(partition, transact).await?;
            response.results
        } else {
            let partitions = self.handle.partitions(self.handle.deadline());
            let partition_of = |key: &str| self.handle.partition_of(key).get();
            synod_transactions::commit(&partitions, operations, partition_of).await?
        };
        let result = |result: wire::transact_response::Result| TransactionResult {
            version: Some(Version(result.version)).filter(|version| *version != Version(0)),
            previous: result.previous.map(Versioned::from),
        };
        Ok(results.into_iter().map(result).collect())
    }

    fn with(mut self, operation: What) -> Self {
        self.operations.push(operation);
        self
    }

    fn set_problem(&mut self, message: &str) {
        self.problem = Some(Error::new(ErrorCode::Invalid, message));
    }
}

fn key(operation: &What) -> &str {
    match operation {
        What::Put(put) => &put.key,
        What::Insert(insert) => &insert.key,
        What::Update(update) => &update.key,
        What::Remove(remove) => &remove.key,
        What::Check(check) => &check.key,
        What::Read(read) => &read.key,
    }
}
