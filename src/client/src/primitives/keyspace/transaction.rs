//! Conditional and atomic writes.

use std::cmp::Ordering;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_proto::etcd::etcdserverpb as etcd;
use synod_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::response_op::Response;
use synod_proto::keyspace::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::ErrorCode;

use super::{Entry, Keys, Keyspace, Lease};
use crate::error::{Error, Result};

/// Maximum number of levels of nested transactions. A server cannot decode about 50 levels.
const NESTING_MAX: usize = 32;

/// A condition of a transaction.
#[derive(Clone, Debug)]
pub struct Condition(etcd::Compare);

impl Condition {
    fn new(key: Bytes, target: CompareTarget, expected: TargetUnion) -> Self {
        Self(etcd::Compare { target: target.into(), key, target_union: Some(expected), ..Default::default() })
    }

    /// The key has this value.
    pub fn value(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::new(key.into(), CompareTarget::Value, TargetUnion::Value(value.into()))
    }

    /// The key exists and has another value.
    pub fn value_differs(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self(etcd::Compare { result: CompareResult::NotEqual.into(), ..Self::value(key, value).0 })
    }

    /// The key exists, and its value is less than, equal to or greater than this one, in the order of bytes.
    pub fn value_is(key: impl Into<Bytes>, ordering: Ordering, value: impl Into<Bytes>) -> Self {
        let result = match ordering {
            Ordering::Less => CompareResult::Less,
            Ordering::Equal => CompareResult::Equal,
            Ordering::Greater => CompareResult::Greater,
        };
        Self(etcd::Compare { result: result.into(), ..Self::value(key, value).0 })
    }

    /// The key was last written by this revision.
    pub fn revision(key: impl Into<Bytes>, revision: i64) -> Self {
        Self::new(key.into(), CompareTarget::Mod, TargetUnion::ModRevision(revision))
    }

    /// The key was created by this revision, and not deleted since then.
    pub fn created(key: impl Into<Bytes>, revision: i64) -> Self {
        Self::new(key.into(), CompareTarget::Create, TargetUnion::CreateRevision(revision))
    }

    /// The key does not exist.
    pub fn missing(key: impl Into<Bytes>) -> Self {
        Self::revision(key, 0)
    }
}

/// An operation of a transaction.
#[derive(Clone, Debug)]
pub struct Step(pub(super) Request);

impl Step {
    /// Sets a key.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        let (key, value) = (key.into(), value.into());
        Self(Request::RequestPut(etcd::PutRequest { key, value, ..Default::default() }))
    }

    /// Sets a key that is deleted when the lease ends. If the lease has ended, the whole transaction fails with
    /// [`ErrorCode::NotFound`].
    pub fn put_with_lease(key: impl Into<Bytes>, value: impl Into<Bytes>, lease: &Lease) -> Self {
        let (key, value, lease) = (key.into(), value.into(), lease.id());
        Self(Request::RequestPut(etcd::PutRequest { key, value, lease, ..Default::default() }))
    }

    /// Deletes keys.
    pub fn delete(Keys { key, range_end, has_empty_argument }: Keys) -> Self {
        // No transaction accepts an empty key.
        let key = if has_empty_argument { Bytes::new() } else { key };
        Self(Request::RequestDeleteRange(etcd::DeleteRangeRequest { key, range_end, prev_kv: false }))
    }

    /// Reads keys, at most 100,000.
    pub fn get(Keys { key, range_end, .. }: Keys) -> Self {
        Self(Request::RequestRange(etcd::RangeRequest { key, range_end, ..Default::default() }))
    }

    /// A nested transaction: executes `then` if all conditions hold, and `otherwise` if not. At most 32 levels can be nested.
    ///
    /// The conditions see the keys as they were before the outermost transaction, without the changes of earlier steps.
    pub fn transaction(when: Vec<Condition>, then: Vec<Self>, otherwise: Vec<Self>) -> Self {
        Self(Request::RequestTxn(etcd::TxnRequest {
            compare: when.into_iter().map(|condition| condition.0).collect(),
            success: then.into_iter().map(Self::into_operation).collect(),
            failure: otherwise.into_iter().map(Self::into_operation).collect(),
        }))
    }

    fn into_operation(self) -> etcd::RequestOp {
        etcd::RequestOp { request: Some(self.0) }
    }
}

/// Whether a transaction contains more than this many levels of nested ones.
fn is_deeper(transaction: &etcd::TxnRequest, levels: usize) -> bool {
    transaction.success.iter().chain(&transaction.failure).any(|operation| match &operation.request {
        Some(Request::RequestTxn(nested)) => levels == 0 || is_deeper(nested, levels - 1),
        _ => false,
    })
}

/// Whether a deletion in any branch has an empty key.
fn has_empty_deletion(transaction: &etcd::TxnRequest) -> bool {
    transaction.success.iter().chain(&transaction.failure).any(|operation| match &operation.request {
        Some(Request::RequestDeleteRange(delete)) => delete.key.is_empty(),
        Some(Request::RequestTxn(nested)) => has_empty_deletion(nested),
        _ => false,
    })
}

/// The result of a transaction. The entries and the deleted keys include those of nested transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transacted {
    /// Whether all conditions of the outermost transaction held.
    pub succeeded: bool,
    /// Whether all conditions held, for each [nested transaction](Step::transaction) that was executed, in the order of their
    /// starts.
    pub nested_succeeded: Vec<bool>,
    /// The revision after the transaction.
    pub revision: i64,
    /// The keys that were read, in the order of the steps.
    pub entries: Vec<Entry>,
    /// Number of deleted keys.
    pub deleted: u64,
}

impl Transacted {
    fn add_responses(&mut self, responses: Vec<etcd::ResponseOp>) {
        for response in responses {
            match response.response {
                Some(Response::ResponseRange(found)) => {
                    self.entries.extend(found.kvs.into_iter().map(Entry::from));
                }
                Some(Response::ResponseDeleteRange(found)) => {
                    self.deleted += u64::try_from(found.deleted).unwrap_or(0);
                }
                Some(Response::ResponseTxn(nested)) => {
                    self.nested_succeeded.push(nested.succeeded);
                    self.add_responses(nested.responses);
                }
                Some(Response::ResponsePut(_)) | None => {}
            }
        }
    }
}

/// A pending transaction. Awaiting it executes all of its steps atomically, in one revision.
#[derive(Clone, Debug)]
#[must_use = "nothing is executed until it is awaited"]
pub struct Transaction {
    keyspace: Keyspace,
    request: etcd::TxnRequest,
}

impl Transaction {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, request: etcd::TxnRequest::default() }
    }

    /// Adds a condition.
    pub fn when(mut self, condition: Condition) -> Self {
        self.request.compare.push(condition.0);
        self
    }

    /// Adds a step that is executed if all conditions hold.
    pub fn then(mut self, step: Step) -> Self {
        self.request.success.push(step.into_operation());
        self
    }

    /// Adds a step that is executed if a condition does not hold.
    pub fn otherwise(mut self, step: Step) -> Self {
        self.request.failure.push(step.into_operation());
        self
    }
}

impl IntoFuture for Transaction {
    type Output = Result<Transacted>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            if is_deeper(&self.request, NESTING_MAX) {
                let message = format!("transactions are nested too deeply: use at most {NESTING_MAX} levels");
                return Err(Error::new(ErrorCode::Invalid, message));
            }
            if has_empty_deletion(&self.request) {
                let message = "a deletion has an empty key, prefix or bound: name the keys, or select all keys explicitly";
                return Err(Error::new(ErrorCode::Invalid, message));
            }
            let request = wire::TransactRequest { transaction: Some(self.request), ..Default::default() };
            let handle = self.keyspace.handle;
            let transact = Write::KeyspaceTransact(request);
            let done: wire::TransactResponse = handle.write(handle.name_partition(), transact).await?;
            let mut result =
                Transacted { succeeded: done.succeeded, revision: done.revision, ..Default::default() };
            result.add_responses(done.responses);
            Ok(result)
        }
        .boxed()
    }
}

/// A pending [`Keyspace::put`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is written until it is awaited"]
pub struct Put {
    transaction: Transaction,
    request: etcd::PutRequest,
}

impl Put {
    pub(super) fn new(keyspace: Keyspace, key: Bytes, value: Bytes) -> Self {
        let request = etcd::PutRequest { key, value, ..Default::default() };
        Self { transaction: Transaction::new(keyspace), request }
    }

    /// Deletes the key when this lease ends.
    pub const fn lease(mut self, lease: &Lease) -> Self {
        self.request.lease = lease.id();
        self
    }

    /// Writes only if the key was last written by this revision; 0 means that the key does not exist. Otherwise fails with
    /// [`ErrorCode::Conflict`].
    pub fn if_revision(mut self, revision: i64) -> Self {
        let condition = Condition::revision(self.request.key.clone(), revision);
        self.transaction = self.transaction.when(condition);
        self
    }
}

impl IntoFuture for Put {
    type Output = Result<i64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let key = self.request.key.clone();
            let done = self.transaction.then(Step(Request::RequestPut(self.request))).await?;
            if done.succeeded {
                return Ok(done.revision);
            }
            let message = format!("key \"{}\" has another revision: read it again", key.escape_ascii());
            Err(Error::new(ErrorCode::Conflict, message))
        }
        .boxed()
    }
}
