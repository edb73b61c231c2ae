//! The service `KV`: reads, writes and transactions.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message;
use synod_node::Unread;
use synod_node::internal::PagedResponse;
use synod_proto::etcd::etcdserverpb::kv_server::Kv;
use synod_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{Error, ErrorCode, Index};
use tonic::{Code, Request, Response, Status};

use super::caller::{Caller, Gateway};
use super::errors::{etcd, status};

/// How often a range is read again from the start, because its revision was compacted in between.
const ATTEMPTS: usize = 5;

/// Maximum time that a range waits for the follower on this node. After that, the leader reads it.
const FOLLOWER_TIMEOUT: Duration = Duration::from_millis(250);

/// A response of up to this size needs no reserved memory: its stream is larger, and streams are limited.
const TINY_BYTES: usize = 128;

/// The memory that is reserved for a chunk of a range.
const CHUNK_BYTES: usize = 3 << 19;

/// A range that is read page by page, at one revision.
struct Pages {
    caller: Caller,
    /// What is left to read; `None` after the last page.
    next: Option<RangeRequest>,
    /// The current revision and the index of the first page.
    first: Option<(i64, Index)>,
    only_counts: bool,
}

impl Pages {
    fn new(caller: Caller, range: RangeRequest) -> Self {
        Self { caller, only_counts: range.count_only, next: Some(range), first: None }
    }

    /// The next page, or `None` after the last one. Only the counts of all pages together are the count of the range.
    async fn next(&mut self) -> Result<Option<keyspace::RangeResponse>, Error> {
        let Some(range) = self.next.take() else { return Ok(None) };
        let read = query(range.clone());
        // The rarer reads are boxed, which keeps the future of each call small.
        let mut page: keyspace::RangeResponse = match self.first {
            // The state of the first page is on this node, too, and its revision does not change.
            Some((_, seen)) => Box::pin(self.caller.read_here(read, seen)).await?,
            None if range.serializable => Box::pin(self.caller.read_here(read, Index(0))).await?,
            None => {
                let is_short = range.range_end.is_empty() || range.count_only || range.limit == 1;
                let found = if is_short { None } else { Box::pin(self.read_on_follower(&range)).await };
                let (page, seen) = match found {
                    Some(found) => found,
                    None => self.caller.read(read).await?,
                };
                self.first = Some((page.revision, seen));
                page
            }
        };
        let (revision, _) = *self.first.get_or_insert((page.revision, Index(0)));
        page.more |= range.count_only && !self.only_counts && page.count > 0;
        if !page.next_key.is_empty() {
            let left = range.limit.saturating_sub(page.kvs.len() as i64);
            self.next = Some(RangeRequest {
                key: page.next_key.clone(),
                revision: if range.revision > 0 { range.revision } else { revision },
                count_only: range.count_only || (range.limit > 0 && left <= 0),
                limit: if range.limit > 0 { left.max(0) } else { 0 },
                ..range
            });
        }
        Ok(Some(page))
    }

    /// Reads the first page of many keys on this node, at exactly the revision that the leader returns. The result is that of
    /// the leader, but the keys do not cross the network twice. `None` if the leader must read the page.
    async fn read_on_follower(&self, range: &RangeRequest) -> Option<(keyspace::RangeResponse, Index)> {
        self.caller.keyspace.replica().ok().filter(|own| own.leader != Some(own.member))?;
        let read = async {
            let first = RangeRequest { key: range.key.clone(), count_only: true, ..Default::default() };
            let (keyspace::RangeResponse { revision, .. }, seen) =
                self.caller.read(query(first)).await.ok()?;
            if range.revision > revision {
                return None;
            }
            let at = if range.revision > 0 { range.revision } else { revision };
            let page = self.caller.read_here(query(RangeRequest { revision: at, ..range.clone() }), seen);
            Some((keyspace::RangeResponse { revision, ..page.await.ok()? }, seen))
        };
        tokio::time::timeout(FOLLOWER_TIMEOUT, read).await.ok()?
    }
}

fn query(range: RangeRequest) -> Read {
    Read::KeyspaceRange(keyspace::RangeRequest { range: Some(range), ..Default::default() })
}

/// Reads a range, and reserves memory for the response. Waits for the memory if the range fits alone.
async fn read_range(caller: &Caller, range: &RangeRequest) -> Result<(RangeResponse, Option<Unread>), Error> {
    let (mut memory, mut attempts) = (PagedResponse::default(), 1);
    loop {
        match read_pages(caller, range, &mut memory).await {
            Ok(Some(response)) => return Ok((response, memory.finish())),
            Ok(None) => caller.keyspace.until_turn(&mut memory).await?,
            // The client has not asked for a revision, so it must not get an error about it.
            Err(error)
                if error.code() == ErrorCode::Compacted && range.revision <= 0 && attempts < ATTEMPTS =>
            {
                (memory, attempts) = (PagedResponse::default(), attempts + 1);
            }
            Err(error) => return Err(error),
        }
    }
}

/// `None` if another range must get the memory first.
async fn read_pages(
    caller: &Caller,
    range: &RangeRequest,
    memory: &mut PagedResponse,
) -> Result<Option<RangeResponse>, Error> {
    let (mut pages, mut response) = (Pages::new(caller.clone(), range.clone()), RangeResponse::default());
    while let Some(page) = pages.next().await? {
        if !caller.keyspace.add_page(memory, page.kvs.iter().map(Message::encoded_len).sum()).await? {
            return Ok(None);
        }
        if response.kvs.is_empty() {
            response.kvs = page.kvs;
        } else {
            response.kvs.extend(page.kvs);
        }
        response.count += page.count;
        response.more |= page.more;
    }
    response.header = caller.header(pages.first.map_or(0, |(revision, _)| revision));
    Ok(Some(response))
}

/// The chunks of a streamed range.
fn chunks(pages: Pages) -> BoxStream<'static, Result<RangeStreamResponse, Status>> {
    let chunks = stream::unfold(Some((pages, 0, false)), |state| async {
        let (mut pages, mut count, mut more) = state?;
        pages.caller = pages.caller.renewed();
        let page = match pages.next().await {
            Ok(page) => page.unwrap_or_default(),
            Err(error) => return Some((Err(status(error)), None)),
        };
        count += page.count;
        more |= page.more;
        let mut chunk = RangeResponse { kvs: page.kvs, ..Default::default() };
        let is_last = pages.next.is_none();
        if is_last {
            chunk.header = pages.caller.header(pages.first.map_or(0, |(revision, _)| revision));
            (chunk.count, chunk.more) = (count, more);
        }
        let chunk = RangeStreamResponse { range_response: Some(chunk) };
        Some((Ok(chunk), (!is_last).then_some((pages, count, more))))
    });
    chunks.boxed()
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
    /// Deletes a range whose previous values do not fit into the result of a write. They are read at the revision before.
    async fn delete_and_read(
        &self,
        caller: &Caller,
        delete: DeleteRangeRequest,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let DeleteRangeRequest { key, range_end, .. } = delete.clone();
        let range = RangeRequest { key, range_end, ..Default::default() };
        // A range that the node cannot return must not be deleted.
        let (mut before, mut unread) = read_range(caller, &range).await.map_err(status)?;
        let mut deleted = caller.delete(DeleteRangeRequest { prev_kv: false, ..delete }).await?;
        if deleted.deleted == 0 {
            return Ok(Response::new(deleted));
        }
        let revision = deleted.header.map_or(0, |header| header.revision) - 1;
        if before.header.is_none_or(|header| header.revision != revision) {
            drop((before, unread));
            let read = read_range(caller, &RangeRequest { revision, ..range }).await;
            (before, unread) = read.map_err(|_| not_returned())?;
        }
        deleted.prev_kvs = before.kvs;
        Ok(reserved(deleted, unread))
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

/// A response that keeps its memory until the client has received it.
pub(super) fn reserved<R>(response: R, unread: Option<Unread>) -> Response<R> {
    let mut response = Response::new(response);
    if let Some(unread) = unread {
        response.extensions_mut().insert(unread);
    }
    response
}

#[synod_proto::internal::service]
impl Kv for Gateway {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let caller = self.caller(&request)?;
        let range = request.into_inner();
        let caller = if range.range_end.is_empty() { caller } else { caller.for_long_request() };
        let (response, unread) = read_range(&caller, &range).await.map_err(status)?;
        Ok(reserved(response, unread))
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
        let filters = [
            range.min_mod_revision,
            range.max_mod_revision,
            range.min_create_revision,
            range.max_create_revision,
        ];
        if filters != [0; 4] {
            return Err(Status::unimplemented("RangeStream does not support revision filters"));
        }
        let caller = caller.for_long_request();
        loop {
            let mut chunks = chunks(Pages::new(caller.clone(), range.clone()));
            let first = chunks.next().await.transpose()?;
            // The node holds one chunk until the client has received it. Only the last one has a header.
            let only =
                first.as_ref().and_then(|it| it.range_response.as_ref()).filter(|it| it.header.is_some());
            if let Ok(unread) = self.primitives.reserve(only.map_or(CHUNK_BYTES, Message::encoded_len)) {
                return Ok(reserved(stream::iter(first.map(Ok)).chain(chunks).boxed(), Some(unread)));
            }
            drop((first, chunks));
            caller.keyspace.until_space().await.map_err(status)?;
        }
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
        let response = caller.transact(request.into_inner()).await?;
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
