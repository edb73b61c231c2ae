//! The floor of the etcd API: a server that answers `Put` and `Range` with constants. Its argument is the address to listen on.
//!
//! It is an example of the package `synod`, so that it shares the optimized libraries of that program.

use anyhow::Context as _;
use futures::stream::Empty;
use synod_proto::etcd::etcdserverpb::kv_server::{Kv, KvServer};
use synod_proto::etcd::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use synod_proto::etcd::mvccpb::KeyValue;
use tokio::runtime::Builder;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const REVISION: i64 = 100_000;
const HEADER: ResponseHeader =
    ResponseHeader { cluster_id: u64::MAX, member_id: u64::MAX, revision: REVISION, raft_term: 1 };

/// As large as the values of the loads.
const VALUE: &[u8] = &[1; 256];

type Answer<T> = Result<Response<T>, Status>;

struct Constant;

#[tonic::async_trait]
impl Kv for Constant {
    async fn put(&self, _: Request<PutRequest>) -> Answer<PutResponse> {
        Ok(Response::new(PutResponse { header: Some(HEADER), prev_kv: None }))
    }

    async fn range(&self, request: Request<RangeRequest>) -> Answer<RangeResponse> {
        let entry = KeyValue {
            key: request.into_inner().key,
            create_revision: REVISION,
            mod_revision: REVISION,
            version: 1,
            value: VALUE.into(),
            lease: 0,
        };
        Ok(Response::new(RangeResponse { header: Some(HEADER), kvs: vec![entry], more: false, count: 1 }))
    }

    type RangeStreamStream = Empty<Result<RangeStreamResponse, Status>>;

    async fn range_stream(&self, _: Request<RangeRequest>) -> Answer<Self::RangeStreamStream> {
        Err(unsupported())
    }

    async fn delete_range(&self, _: Request<DeleteRangeRequest>) -> Answer<DeleteRangeResponse> {
        Err(unsupported())
    }

    async fn txn(&self, _: Request<TxnRequest>) -> Answer<TxnResponse> {
        Err(unsupported())
    }

    async fn compact(&self, _: Request<CompactionRequest>) -> Answer<CompactionResponse> {
        Err(unsupported())
    }
}

fn unsupported() -> Status {
    Status::unimplemented("this server supports only Put and Range")
}

fn main() -> anyhow::Result<()> {
    let address = std::env::args().nth(1).context("usage: etcd_floor IP:PORT")?.parse()?;
    // The threads and the windows that a node has for its connections.
    let runtime = match std::thread::available_parallelism()?.get() {
        ..=2 => Builder::new_current_thread().enable_all().build()?,
        cores => Builder::new_multi_thread().worker_threads((cores - 1).min(8)).enable_all().build()?,
    };
    let server =
        Server::builder().initial_stream_window_size(1 << 20).initial_connection_window_size(16 << 20);
    Ok(runtime.block_on(server.serve(address, KvServer::new(Constant)))?)
}
