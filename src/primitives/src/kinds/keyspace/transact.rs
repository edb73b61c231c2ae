//! Compares keys, then reads and writes atomically and in one revision.
//!
//! All comparisons see the state before the transaction, also those of nested transactions. Everything that can fail is
//! checked before the first write.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::response_op::Response;
use synod_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::{TransactRequest, TransactResponse};
use synod_types::Reason;

use super::budget::Budget;
use super::interval::Interval;
use super::range::whole;
use super::users::Access;
use super::write::Writer;
use super::{check, compare, history, lease};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};

/// At least the size of a version without its key and value.
const METADATA_BYTES: usize = 64;

/// The operations of a transaction, after its comparisons.
struct Branch {
    succeeded: bool,
    steps: Vec<Step>,
}

enum Step {
    Range(RangeRequest),
    /// With the previous version, which the [`Precheck`] reads. No other step changes the key.
    Put(PutRequest, Option<KeyValue>),
    Delete(DeleteRangeRequest),
    Transaction(Branch),
}

impl Apply for TransactRequest {
    type Response = TransactResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<TransactResponse> {
        let transaction = self.transaction.unwrap_or_default();
        check::transaction(&transaction, context.limits().transaction_operations)?;
        let mut writer = Writer::start(context)?;
        let access = Access::of(&writer.view(), &writer.header, self.identity.as_ref())?;
        access.transaction(&writer.view(), &transaction, &mut Budget::default())?;
        let mut budget = Budget::default();
        let mut branch = choose(&writer.view(), transaction, &mut budget)?;
        let (succeeded, writes) = (branch.succeeded, branch.writes());
        let puts = branch.reads().then(BTreeMap::new);
        Precheck { writer: &writer, writes, budget: &mut budget, puts, changes: 0, replaced_bytes: 0 }
            .branch(&mut branch)?;
        if writes {
            // The check has counted at least as much. A transaction must not fail after its first write.
            budget = Budget::UNLIMITED;
        }
        let responses = execute(&mut writer, branch, &mut budget)?;
        Ok(TransactResponse { revision: writer.finish()?, succeeded, responses })
    }
}

/// Evaluates the comparisons.
fn choose(
    view: &View<'_>,
    TxnRequest { compare, success, failure }: TxnRequest,
    budget: &mut Budget,
) -> Outcome<Branch> {
    let mut succeeded = true;
    for compare in &compare {
        succeeded = succeeded && compare::holds(view, compare, budget)?;
    }
    let operations = if succeeded { success } else { failure };
    let step = |RequestOp { request }: RequestOp| {
        Ok(match request {
            Some(Request::RequestRange(range)) => Step::Range(range),
            Some(Request::RequestPut(put)) => Step::Put(put, None),
            Some(Request::RequestDeleteRange(delete)) => Step::Delete(delete),
            Some(Request::RequestTxn(nested)) => Step::Transaction(choose(view, nested, budget)?),
            // The validation has rejected it.
            None => Step::Range(RangeRequest::default()),
        })
    };
    Ok(Branch { succeeded, steps: operations.into_iter().map(step).collect::<Outcome<_>>()? })
}

impl Branch {
    /// Whether the branch has a range.
    fn reads(&self) -> bool {
        self.steps.iter().any(|step| match step {
            Step::Range(_) => true,
            Step::Put(..) | Step::Delete(_) => false,
            Step::Transaction(branch) => branch.reads(),
        })
    }

    /// Whether the branch can change keys.
    fn writes(&self) -> bool {
        self.steps.iter().any(|step| match step {
            Step::Range(_) => false,
            Step::Put(..) | Step::Delete(_) => true,
            Step::Transaction(branch) => branch.writes(),
        })
    }
}

/// Checks what depends on the state.
struct Precheck<'w, 'c, 'a> {
    writer: &'w Writer<'c, 'a>,
    /// Whether the transaction writes. Otherwise, its reads can still fail when they are executed.
    writes: bool,
    budget: &'w mut Budget,
    /// The keys that the operations so far put, with the sizes of their values. `None` if no range needs them.
    puts: Option<BTreeMap<Bytes, usize>>,
    /// How many keys they put or delete.
    changes: i64,
    /// The size of the versions that they replace, which makes these past versions.
    replaced_bytes: usize,
}

impl Precheck<'_, '_, '_> {
    fn branch(&mut self, branch: &mut Branch) -> Outcome<()> {
        branch.steps.iter_mut().try_for_each(|step| match step {
            Step::Range(range) => self.range(range),
            Step::Put(put, previous) => self.put(put).map(|found| *previous = found),
            Step::Delete(delete) => self.delete(delete),
            Step::Transaction(branch) => self.branch(branch),
        })
    }

    /// Counts a range with everything that earlier operations can add to it: the keys that they put, and for each
    /// key that they change, another one that gets below the limit. After a change, the revision before the transaction is a
    /// past one. A range of any past revision can read the versions that were replaced.
    fn range(&mut self, range: &RangeRequest) -> Outcome<()> {
        let past = self.writer.header.past(range.revision)?;
        if !self.writes {
            return Ok(());
        }
        let past = past.or((self.changes > 0 && range.revision > 0).then_some(range.revision));
        if past.is_some() && !range.count_only {
            self.budget.read_archived(self.replaced_bytes)?;
        }
        let limit = if range.limit > 0 { range.limit.saturating_add(self.changes) } else { 0 };
        whole(&self.writer.view(), &RangeRequest { limit, ..range.clone() }, past, self.budget)?;
        let interval = Interval::new(&range.key, &range.range_end);
        let puts = self.puts.iter().flat_map(|puts| puts.range(interval.start.clone()..));
        for (key, value_bytes) in puts.take_while(|(key, _)| interval.reaches(key)) {
            self.budget.pass_key()?;
            if !range.count_only {
                let value_bytes = if range.keys_only { 0 } else { *value_bytes };
                self.budget.return_bytes(METADATA_BYTES + key.len() + value_bytes)?;
            }
        }
        Ok(())
    }

    /// Returns the previous version.
    fn put(&mut self, put: &PutRequest) -> Outcome<Option<KeyValue>> {
        let view = self.writer.view();
        // Reads have a size limit: a longer key could not be read, and a range could not continue from it.
        bounds::length("key", put.key.len(), 1, view.environment.limits.key_bytes)?;
        if put.lease != 0 {
            lease::find(&view, put.lease)?;
        }
        let previous = history::current(&view, &put.key)?;
        if (put.ignore_value || put.ignore_lease) && previous.is_none() {
            let message =
                format!("\"{}\" does not exist, so it has no value or lease to keep", put.key.escape_ascii());
            return Err(Failure::because(Reason::KeyNotFound, message));
        }
        if put.prev_kv {
            self.budget.return_bytes(previous.as_ref().map_or(0, KeyValue::encoded_len))?;
        }
        let value = previous.as_ref().filter(|_| put.ignore_value).map_or(&put.value, |kept| &kept.value);
        if let Some(puts) = &mut self.puts {
            puts.insert(put.key.clone(), value.len());
        }
        self.changes += 1;
        self.replaced_bytes += previous.as_ref().map_or(0, KeyValue::encoded_len);
        Ok(previous)
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) -> Outcome<()> {
        let interval = Interval::new(&delete.key, &delete.range_end);
        for found in history::scan(&self.writer.view(), &interval) {
            let found = found?;
            self.budget.pass_key()?;
            self.changes += 1;
            self.replaced_bytes += found.encoded_len();
            if delete.prev_kv {
                self.budget.return_bytes(found.encoded_len())?;
            }
        }
        Ok(())
    }
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..Default::default() })
}

fn execute(writer: &mut Writer<'_, '_>, branch: Branch, budget: &mut Budget) -> Outcome<Vec<ResponseOp>> {
    let mut responses = Vec::with_capacity(branch.steps.len());
    for step in branch.steps {
        let response = match step {
            Step::Range(request) => Response::ResponseRange(range(writer, &request, budget)?),
            Step::Put(request, previous) => Response::ResponsePut(put(writer, request, previous)?),
            Step::Delete(request) => Response::ResponseDeleteRange(delete(writer, &request)?),
            Step::Transaction(branch) => Response::ResponseTxn(TxnResponse {
                header: header(0),
                succeeded: branch.succeeded,
                responses: execute(writer, branch, budget)?,
            }),
        };
        responses.push(ResponseOp { response: Some(response) });
    }
    Ok(responses)
}

fn range(writer: &Writer<'_, '_>, request: &RangeRequest, budget: &mut Budget) -> Outcome<RangeResponse> {
    let revision = writer.revision();
    let past = Some(request.revision).filter(|requested| (1..revision).contains(requested));
    let found = whole(&writer.view(), request, past, budget)?;
    Ok(RangeResponse { header: header(revision), kvs: found.kvs, more: found.more, count: found.count })
}

fn put(writer: &mut Writer<'_, '_>, request: PutRequest, previous: Option<KeyValue>) -> Outcome<PutResponse> {
    let PutRequest { key, mut value, mut lease, prev_kv, ignore_value, ignore_lease } = request;
    if let Some(previous) = &previous {
        if ignore_value {
            value = previous.value.clone();
        }
        if ignore_lease {
            lease = previous.lease;
        }
    }
    writer.put(&key, value, lease, previous.as_ref())?;
    Ok(PutResponse { header: header(writer.revision()), prev_kv: previous.filter(|_| prev_kv) })
}

fn delete(writer: &mut Writer<'_, '_>, request: &DeleteRangeRequest) -> Outcome<DeleteRangeResponse> {
    let interval = Interval::new(&request.key, &request.range_end);
    let deleted: Vec<KeyValue> = history::scan(&writer.view(), &interval).collect::<Outcome<_>>()?;
    for previous in &deleted {
        writer.delete(previous)?;
    }
    Ok(DeleteRangeResponse {
        header: header(writer.revision()),
        deleted: deleted.len() as i64,
        prev_kvs: if request.prev_kv { deleted } else { Vec::new() },
    })
}
