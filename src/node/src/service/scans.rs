//! Scans: read from a snapshot outside the core, no faster than the client receives the chunks.

use std::sync::Arc;

use synod_primitives::ScanChunks;
use synod_proto::session::v1::{Chunk, Reply, reply};
use synod_replica::Tag;
use synod_types::{Error, ErrorCode, Index};
use tokio::sync::Mutex;

use crate::memory::outbox::{Outbox, Outgoing};
use crate::telemetry::metrics::ReplicaMetrics;

/// Lets the long scans of a replica take their steps in turn, so that any number of them delays other tasks as little as one.
#[derive(Clone, Default)]
pub(crate) struct Turns(Arc<Mutex<()>>);

/// A scan that is being read.
pub(crate) struct Reader {
    pub(crate) outbox: Outbox,
    pub(crate) tag: Tag,
    pub(crate) index: Index,
    pub(crate) chunks: ScanChunks,
    pub(crate) metrics: Arc<ReplicaMetrics>,
    pub(crate) turns: Turns,
}

impl Reader {
    /// Sends all chunks, unless the client disconnects or stops reading.
    pub(crate) async fn run(mut self) {
        let turns = self.turns.0.clone();
        let mut is_first = true;
        while self.outbox.reserve_chunk(self.tag, &self.metrics).await {
            let _turn = if std::mem::take(&mut is_first) { None } else { Some(turns.lock().await) };
            let (body, is_last) = self.next();
            let reply = Reply { tag: self.tag, index: self.index.get(), body: Some(body) };
            let outgoing = Outgoing::of_replies([reply]);
            if !self.outbox.send(outgoing) || is_last {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    fn next(&mut self) -> (reply::Body, bool) {
        match self.chunks.next_chunk() {
            Ok(Some(result)) => {
                let last = self.chunks.is_done();
                (reply::Body::Chunk(Chunk { result, last }), last)
            }
            Ok(None) => (reply::Body::Chunk(Chunk { last: true, ..Chunk::default() }), true),
            Err(fault) => {
                (reply::Body::Error(Error::new(ErrorCode::Corrupt, fault.to_string()).into()), true)
            }
        }
    }
}
