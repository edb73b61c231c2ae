//! Compares keys, then reads and writes atomically and in one revision.
//!
//! All comparisons see the state before the transaction, also those of nested transactions. Everything that can fail is
//! checked before the first write. So a deletion of many keys can become a [long write](super::long_write).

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
use synod_types::{PastFeature, Reason};

use super::budget::Budget;
use super::interval::Interval;
use super::long_write::{self, LongWrite, Rest};
use super::range::whole;
use super::record::Header;
use super::users::Access;
use super::write::Writer;
use super::{check, compare, history, lease};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};

/// At least the size of a version without its key and value.
const METADATA_BYTES: usize = 64;

/// How many keys a deletion reads ahead. All replicas must use the same number.
const KEYS_AT_ONCE: usize = 64;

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
        let read_header = if super::only_reads(&transaction) { Header::readable } else { Header::writable };
        let mut writer = Writer::new(read_header(&context.view())?, context);
        long_write::check_idle(&writer.header)?;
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
        let mut rest = Rest::default();
        let responses = execute(&mut writer, branch, &mut budget, &mut rest)?;
        if rest.operations.is_empty() {
            return Ok(TransactResponse { revision: writer.finish()?, succeeded, responses });
        }
        LongWrite::of_transaction(rest, TransactResponse { revision: 0, succeeded, responses })
            .begin(writer)?;
        Ok(TransactResponse::default())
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
    let mut steps = Vec::with_capacity(operations.len());
    for RequestOp { request } in operations {
        steps.push(match request {
            Some(Request::RequestRange(range)) => Step::Range(range),
            Some(Request::RequestPut(put)) => Step::Put(put, None),
            Some(Request::RequestDeleteRange(delete)) => Step::Delete(delete),
            Some(Request::RequestTxn(nested)) => Step::Transaction(choose(view, nested, budget)?),
            // The validation has rejected it.
            None => Step::Range(RangeRequest::default()),
        });
    }
    Ok(Branch { succeeded, steps })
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
        // Only results have a limit.
        if !self.writer.view().environment.replays_before(PastFeature::LargeCommands)
            && !delete.prev_kv
            && self.puts.is_none()
        {
            return Ok(());
        }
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

/// Executes the steps until a deletion must pause. That one and all later ones are added to `rest`, and have empty responses.
fn execute(
    writer: &mut Writer<'_, '_>,
    branch: Branch,
    budget: &mut Budget,
    rest: &mut Rest,
) -> Outcome<Vec<ResponseOp>> {
    let mut responses = Vec::with_capacity(branch.steps.len());
    for step in branch.steps {
        let is_paused = !rest.operations.is_empty();
        let mut postpone = |request| {
            rest.operations.push(RequestOp { request: Some(request) });
            None
        };
        let response = match step {
            Step::Range(request) if is_paused => postpone(Request::RequestRange(request)),
            Step::Put(request, _) if is_paused => postpone(Request::RequestPut(request)),
            Step::Delete(request) if is_paused => postpone(Request::RequestDeleteRange(request)),
            Step::Range(request) => Some(Response::ResponseRange(range(writer, &request, budget)?)),
            Step::Put(request, previous) => Some(Response::ResponsePut(put(writer, request, previous)?)),
            Step::Delete(request) => match delete(writer, &request, &mut rest.deleted)? {
                true => Some(Response::ResponseDeleteRange(std::mem::take(&mut rest.deleted))),
                false => postpone(Request::RequestDeleteRange(request)),
            },
            Step::Transaction(branch) => Some(Response::ResponseTxn(TxnResponse {
                header: header(0),
                succeeded: branch.succeeded,
                responses: execute(writer, branch, budget, rest)?,
            })),
        };
        responses.push(ResponseOp { response });
    }
    Ok(responses)
}

/// Continues with the rest of a transaction. Returns the responses of the operations that are complete now.
pub(super) fn resume(writer: &mut Writer<'_, '_>, rest: &mut Rest) -> Outcome<Vec<Response>> {
    let left = TxnRequest { success: std::mem::take(&mut rest.operations), ..TxnRequest::default() };
    let mut budget = Budget::UNLIMITED;
    let mut branch = choose(&writer.view(), left, &mut budget)?;
    for step in &mut branch.steps {
        if let Step::Put(put, previous) = step {
            *previous = history::current(&writer.view(), &put.key)?;
        }
    }
    Ok(execute(writer, branch, &mut budget, rest)?.into_iter().filter_map(|it| it.response).collect())
}

/// The ranges of both branches that read a past revision.
pub(super) fn past_ranges(transaction: &TxnRequest) -> Vec<&RangeRequest> {
    let operations = transaction.success.iter().chain(&transaction.failure);
    let ranges = operations.flat_map(|operation| match &operation.request {
        Some(Request::RequestRange(range)) if range.revision > 0 => vec![range],
        Some(Request::RequestTxn(nested)) => past_ranges(nested),
        _ => Vec::new(),
    });
    ranges.collect()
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

/// Deletes keys and adds them to the response, until the writer must pause. Returns whether all are deleted.
fn delete(
    writer: &mut Writer<'_, '_>,
    request: &DeleteRangeRequest,
    response: &mut DeleteRangeResponse,
) -> Outcome<bool> {
    let interval = Interval::new(&request.key, &request.range_end);
    let at_once = if writer.view().environment.replays_before(PastFeature::LargeCommands) {
        usize::MAX
    } else {
        KEYS_AT_ONCE
    };
    loop {
        let found: Vec<KeyValue> =
            history::scan(&writer.view(), &interval).take(at_once).collect::<Outcome<_>>()?;
        let is_last = found.len() < at_once;
        for previous in found {
            if writer.must_pause() {
                return Ok(false);
            }
            writer.delete(&previous)?;
            response.deleted += 1;
            response.prev_kvs.extend(request.prev_kv.then_some(previous));
        }
        if is_last {
            response.header = header(writer.revision());
            return Ok(true);
        }
    }
}
