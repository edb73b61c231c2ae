//! The service `KV`: reads, writes and transactions.

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message;
use synod_node::Unread;
use synod_proto::etcd::etcdserverpb::kv_server::Kv;
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_types::Index;
use tonic::{Code, Request, Response, Status};

use super::caller::{Caller, Gateway};
use super::errors::{etcd, status};
use super::reading::{PAGED_BYTES, Reading, WAITING_BYTES};
use super::rest::Rest;

/// A response of up to this size needs no reserved memory: its stream is larger, and streams are limited.
const TINY_BYTES: usize = 128;

/// A larger transaction is written to the log even if it only reads, because the lowest `requestBytes` rejects its scan.
const SCANNED_BYTES_MAX: usize = 60 << 10;

fn scan_of(range: RangeRequest) -> Scan {
    Scan::KeyspaceRange(keyspace::RangeRequest { range: Some(range), ..Default::default() })
}

const fn has_filter(range: &RangeRequest) -> bool {
    (range.min_mod_revision | range.max_mod_revision | range.min_create_revision | range.max_create_revision)
        != 0
}

/// Whether a range has the order of its keys.
fn is_ascending(range: &RangeRequest) -> bool {
    range.sort_target == i32::from(SortTarget::Key) && range.sort_order != i32::from(SortOrder::Descend)
}

/// The operations of both branches of a transaction.
fn operations(transaction: &TxnRequest) -> impl Iterator<Item = Option<&Operation>> {
    transaction.success.iter().chain(&transaction.failure).map(|operation| operation.request.as_ref())
}

fn only_reads(transaction: &TxnRequest) -> bool {
    operations(transaction).all(|operation| match operation {
        Some(Operation::RequestTxn(nested)) => only_reads(nested),
        operation => matches!(operation, Some(Operation::RequestRange(_))),
    })
}

/// Without a range, no flag allows an outdated comparison.
fn is_serializable(transaction: &TxnRequest) -> bool {
    let allows = |operation| {
        matches!(operation, Some(&Operation::RequestRange(RangeRequest { serializable: true, .. })))
    };
    operations(transaction).next().is_some() && operations(transaction).all(allows)
}

impl Caller {
    async fn delete(&self, delete: DeleteRangeRequest) -> Result<DeleteRangeResponse, Status> {
        match self.execute(Operation::RequestDeleteRange(delete)).await? {
            (header, Answer::ResponseDeleteRange(deleted)) => Ok(DeleteRangeResponse { header, ..deleted }),
            _ => Err(unexpected()),
        }
    }
}

/// The error of a write that was executed. It must not say that the write was rejected.
fn not_returned() -> Status {
    etcd(Code::Unavailable, "request timed out")
}

impl Gateway {
    /// Reads one key with a query, which is cheaper than a scan.
    async fn get(&self, caller: &Caller, range: RangeRequest) -> Result<Response<RangeResponse>, Status> {
        loop {
            let query = Read::KeyspaceRange(keyspace::RangeRequest {
                range: Some(range.clone()),
                ..Default::default()
            });
            // The rarer reads are boxed, which keeps the future of each call small.
            let found = if range.serializable {
                Box::pin(caller.read_here(query, Index(0))).await
            } else {
                caller.read(query).await.map(|(found, _)| found)
            };
            let keyspace::RangeResponse { kvs, count, more, revision, .. } = found.map_err(status)?;
            let mut unread = None;
            if self.primitives.reserve_page(&mut unread, kvs.iter().map(Message::encoded_len).sum()).is_ok() {
                return Ok(reserved(
                    RangeResponse { header: caller.header(revision), kvs, more, count },
                    unread,
                ));
            }
            drop(kvs);
            Box::pin(caller.keyspace.until_space()).await.map_err(status)?;
        }
    }

    /// Serves a request with a scan. `start` makes a response that has only a header.
    async fn scanned<R>(
        &self,
        caller: &Caller,
        scan: Scan,
        is_serializable: bool,
        start: fn(Option<ResponseHeader>) -> R,
    ) -> Result<Response<R>, Status> {
        let (reading, unread) =
            self.read(&caller.for_long_request(), &scan, is_serializable, WAITING_BYTES).await?;
        let mut response = reserved(start(caller.header(reading.revision)), unread);
        response.extensions_mut().insert(Rest::new(reading.length, reading.into_parts())?);
        Ok(response)
    }

    /// Deletes a range whose previous values do not fit into the result of a write. They are read at the revision before.
    async fn delete_and_read(
        &self,
        caller: &Caller,
        delete: DeleteRangeRequest,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let DeleteRangeRequest { key, range_end, .. } = delete.clone();
        let read = async |revision| {
            let range = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                revision,
                ..Default::default()
            };
            self.read(caller, &scan_of(range), false, PAGED_BYTES).await
        };
        // A range that the node cannot return must not be deleted.
        let mut before = read(0).await?;
        Rest::check_length(before.0.length)?;
        let deleted = caller.delete(DeleteRangeRequest { prev_kv: false, ..delete }).await?;
        if deleted.deleted == 0 {
            return Ok(Response::new(deleted));
        }
        let revision = deleted.header.map_or(0, |header| header.revision) - 1;
        if before.0.revision != revision {
            drop(before);
            before = read(revision).await.map_err(|_| not_returned())?;
        }
        let (reading, unread) = before;
        let rest = previous_values(reading, deleted.deleted).map_err(|_| not_returned())?;
        let mut response = reserved(deleted, unread);
        response.extensions_mut().insert(rest);
        Ok(response)
    }

    /// The response of a write, with memory until the client has received it.
    fn written<R: Message>(&self, response: R) -> Result<Response<R>, Status> {
        let bytes = response.encoded_len();
        if bytes <= TINY_BYTES {
            return Ok(Response::new(response));
        }
        let unread = self.primitives.reserve(bytes).map_err(|_| not_returned())?;
        Ok(reserved(response, Some(unread)))
    }
}

/// The keys of a range with this count, as the field `prev_kvs`.
fn previous_values(reading: Reading, count: i64) -> Result<Rest, Status> {
    let length =
        reading.length.saturating_sub(RangeResponse { count, ..Default::default() }.encoded_len() as u64);
    let pages = reading.into_pages().map_err(|_| not_returned());
    let parts = pages.map_ok(|(page, _)| {
        DeleteRangeResponse { prev_kvs: page.kvs, ..Default::default() }.encode_to_vec().into()
    });
    Rest::new(length, parts.boxed())
}

/// A response that keeps its memory until the client has received it.
pub(super) fn reserved<R>(response: R, unread: Option<Unread>) -> Response<R> {
    let mut response = Response::new(response);
    if let Some(unread) = unread {
        response.extensions_mut().insert(unread);
    }
    response
}

#[synod_proto::service]
impl Kv for Gateway {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let caller = self.caller(&request)?;
        let range = request.into_inner();
        if range.range_end.is_empty() && is_ascending(&range) && !has_filter(&range) {
            return self.get(&caller, range).await;
        }
        let is_serializable = range.serializable;
        let start = |header| RangeResponse { header, ..Default::default() };
        Box::pin(self.scanned(&caller, scan_of(range), is_serializable, start)).await
    }

    type RangeStreamStream = BoxStream<'static, Result<RangeStreamResponse, Status>>;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let caller = self.caller(&request)?;
        let range = request.into_inner();
        let is_default = range.sort_order == i32::from(SortOrder::None)
            || (range.sort_order == i32::from(SortOrder::Ascend)
                && range.sort_target == i32::from(SortTarget::Key));
        if !is_default {
            return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
        }
        if has_filter(&range) {
            return Err(Status::unimplemented("RangeStream does not support revision filters"));
        }
        let is_serializable = range.serializable;
        let (reading, unread) =
            self.read(&caller.for_long_request(), &scan_of(range), is_serializable, PAGED_BYTES).await?;
        let header = caller.header(reading.revision);
        let chunks = reading.into_pages().map_ok(move |(page, is_last)| RangeStreamResponse {
            range_response: Some(RangeResponse { header: header.filter(|_| is_last), ..page }),
        });
        Ok(reserved(chunks.boxed(), unread))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let caller = self.caller(&request)?;
        match caller.execute(Operation::RequestPut(request.into_inner())).await? {
            (header, Answer::ResponsePut(put)) => self.written(PutResponse { header, ..put }),
            _ => Err(unexpected()),
        }
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let caller = self.caller(&request)?;
        let delete = request.into_inner();
        if !delete.prev_kv || delete.range_end.is_empty() {
            return self.written(caller.delete(delete).await?);
        }
        let caller = caller.for_long_request();
        match caller.delete(delete.clone()).await {
            // Nothing was deleted.
            Err(status) if status.code() == Code::ResourceExhausted => {
                Box::pin(self.delete_and_read(&caller, delete)).await
            }
            deleted => self.written(deleted?),
        }
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let caller = self.caller(&request)?;
        let transaction = request.into_inner();
        if only_reads(&transaction) && transaction.encoded_len() <= SCANNED_BYTES_MAX {
            let is_serializable = is_serializable(&transaction);
            let request = keyspace::TransactRequest { transaction: Some(transaction), ..Default::default() };
            let start = |header| TxnResponse { header, ..Default::default() };
            return Box::pin(self.scanned(&caller, Scan::KeyspaceTransact(request), is_serializable, start))
                .await;
        }
        let response = caller.transact(transaction).await?;
        self.calls.transaction_puts.inc_by(puts_of(&response));
        self.written(response)
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let caller = self.caller(&request)?;
        let CompactionRequest { revision, physical: _ } = request.into_inner();
        let compact = keyspace::CompactRequest { revision, ..Default::default() };
        let compacted: keyspace::CompactResponse = caller.write(Write::KeyspaceCompact(compact)).await?;
        Ok(Response::new(CompactionResponse { header: caller.header(compacted.revision) }))
    }
}

fn puts_of(transaction: &TxnResponse) -> u64 {
    let puts = transaction.responses.iter().map(|answer| match &answer.response {
        Some(Answer::ResponsePut(_)) => 1,
        Some(Answer::ResponseTxn(nested)) => puts_of(nested),
        _ => 0,
    });
    puts.sum()
}

fn unexpected() -> Status {
    Status::internal("the keyspace returned an unexpected response")
}
