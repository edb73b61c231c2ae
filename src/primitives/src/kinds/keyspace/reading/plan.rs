//! The first pass of a read: evaluates the comparisons, measures the ranges, and encodes all but their keys.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::etcd::etcdserverpb::{
    Compare, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};

use super::output::{CHUNK_BYTES, Output, begin_field, field_bytes};
use super::selection::Selection;
use super::walk::{Walk, Work};
use crate::engine::context::{Outcome, View};
use crate::kinds::keyspace::compare::{accepts, holds_for_none};
use crate::kinds::keyspace::record::Header;

/// The numbers of the fields `TxnResponse.responses`, `ResponseOp.response_range` and `ResponseOp.response_txn`.
const RESPONSES: u32 = 3;
const RANGE: u32 = 1;
const TRANSACTION: u32 = 4;

/// A part of the response.
pub(super) enum Piece {
    Encoded(Bytes),
    Keys(Box<Selection>),
}

/// The response of a range or a transaction, which can be a nested one.
#[derive(Default)]
pub(super) struct Response {
    pub(super) pieces: VecDeque<Piece>,
    pub(super) length: usize,
}

impl Response {
    fn add(&mut self, piece: Piece, length: usize) {
        self.pieces.push_back(piece);
        self.length += length;
    }

    fn add_encoded(&mut self, encoded: Vec<u8>) {
        let length = encoded.len();
        self.add(Piece::Encoded(encoded.into()), length);
    }

    /// Adds the response of an operation, which starts with `header`.
    fn add_nested(&mut self, number: u32, header: &impl Message, nested: Self) {
        let length = header.encoded_len() + nested.length;
        let mut start = Vec::new();
        begin_field(RESPONSES, field_bytes(length), &mut start);
        begin_field(number, length, &mut start);
        header.encode_raw(&mut start);
        self.add_encoded(start);
        self.pieces.extend(nested.pieces);
        self.length += nested.length;
    }
}

enum Task {
    Range(RangeRequest),
    Measure(Box<Selection>, Output),
    /// A transaction with the comparisons that are left, the next one last.
    Compare(TxnRequest, Option<Comparison>),
    EndTransaction,
}

/// A comparison in progress.
struct Comparison {
    compare: Compare,
    walk: Walk,
    /// `None` before the first key.
    holds: Option<bool>,
}

impl Comparison {
    /// Returns the result when it is known.
    fn step(&mut self, view: &View<'_>, work: &mut Work) -> Outcome<Option<bool>> {
        let has_ended = self.walk.step(view, work, |version, work| {
            let version = version.read(view, work)?;
            work.add(self.compare.encoded_len());
            Ok(*self.holds.insert(accepts(&self.compare, &version)))
        })?;
        Ok(has_ended.then(|| self.holds.unwrap_or_else(|| holds_for_none(&self.compare))))
    }
}

pub(super) struct Plan {
    /// The next one is last.
    tasks: Vec<Task>,
    /// The transactions in progress, the innermost one last.
    open: Vec<Response>,
    /// How many more bytes of keys this pass can keep.
    space: usize,
}

impl Plan {
    pub(super) fn of_range(range: RangeRequest) -> Self {
        Self::of(Task::Range(range))
    }

    pub(super) fn of_transaction(transaction: TxnRequest) -> Self {
        Self::of(compare(transaction))
    }

    fn of(task: Task) -> Self {
        Self { tasks: vec![task], open: Vec::new(), space: CHUNK_BYTES }
    }

    /// Continues until the step has done its work. Returns the response when the pass has ended.
    pub(super) fn step(
        &mut self,
        view: &View<'_>,
        header: &Header,
        work: &mut Work,
    ) -> Outcome<Option<Response>> {
        while !work.is_exhausted()
            && let Some(task) = self.tasks.pop()
        {
            match task {
                Task::Range(range) => {
                    let past = header.past(range.revision)?;
                    let (selection, is_in_order) = Selection::measuring(range, past)?;
                    let output = Output::keeping(if is_in_order { self.space } else { 0 });
                    self.tasks.push(Task::Measure(Box::new(selection), output));
                }
                Task::Measure(mut selection, mut output) => {
                    if !selection.step(view, &mut output, work)? {
                        self.tasks.push(Task::Measure(selection, output));
                        continue;
                    }
                    let response = self.measured(*selection, output)?;
                    let Some(outer) = self.open.last_mut() else { return Ok(Some(response)) };
                    let header = Some(ResponseHeader { revision: header.revision, ..Default::default() });
                    outer.add_nested(RANGE, &RangeResponse { header, ..Default::default() }, response);
                }
                Task::Compare(mut transaction, None) => match transaction.compare.pop() {
                    Some(compare) => {
                        let walk = Walk::new(&compare.key, &compare.range_end, header.past(0)?);
                        let comparison = Comparison { compare, walk, holds: None };
                        self.tasks.push(Task::Compare(transaction, Some(comparison)));
                    }
                    None => self.begin_branch(true, transaction.success),
                },
                Task::Compare(transaction, Some(mut comparison)) => match comparison.step(view, work)? {
                    None => self.tasks.push(Task::Compare(transaction, Some(comparison))),
                    Some(true) => self.tasks.push(Task::Compare(transaction, None)),
                    Some(false) => self.begin_branch(false, transaction.failure),
                },
                Task::EndTransaction => {
                    let response = self.open.pop().unwrap_or_default();
                    let Some(outer) = self.open.last_mut() else { return Ok(Some(response)) };
                    let header = Some(ResponseHeader::default());
                    outer.add_nested(TRANSACTION, &TxnResponse { header, ..Default::default() }, response);
                }
            }
        }
        Ok(None)
    }

    fn measured(&mut self, selection: Selection, output: Output) -> Outcome<Response> {
        let summary = selection.summary();
        let length = output.len();
        let mut response = Response::default();
        if let Some(kept) = output.into_kept() {
            self.space -= length;
            response.add(Piece::Encoded(kept), length);
        } else {
            response.add(Piece::Keys(Box::new(selection.restarted()?)), length);
        }
        response.add_encoded(summary.encode_to_vec());
        Ok(response)
    }

    fn begin_branch(&mut self, succeeded: bool, operations: Vec<RequestOp>) {
        let mut response = Response::default();
        response.add_encoded(TxnResponse { succeeded, ..Default::default() }.encode_to_vec());
        self.open.push(response);
        self.tasks.push(Task::EndTransaction);
        self.tasks.extend(operations.into_iter().rev().filter_map(|operation| match operation.request? {
            Request::RequestRange(range) => Some(Task::Range(range)),
            Request::RequestTxn(nested) => Some(compare(nested)),
            // The start has rejected these.
            Request::RequestPut(_) | Request::RequestDeleteRange(_) => None,
        }));
    }
}

fn compare(mut transaction: TxnRequest) -> Task {
    transaction.compare.reverse();
    Task::Compare(transaction, None)
}
