//! A watch as one request of the differential test.

use std::time::Duration;

use prost::Message as _;
use synod_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcd::etcdserverpb::*;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::server::Clients;

/// Watches up to the current revision. Returns the events and the reason for a cancellation, as one encoded response.
pub(crate) async fn replay(clients: &mut Clients, create: WatchCreateRequest) -> Vec<u8> {
    // etcd has no previous values for the events of the compacted revision. Synod has them.
    let (start, key) = (create.start_revision, "a".into());
    let before = clients.kv.range(RangeRequest { key, revision: start - 1, ..Default::default() }).await;
    let now = clients.kv.txn(TxnRequest::default()).await.unwrap().into_inner().header.unwrap().revision;
    let (requests, receiver) = mpsc::unbounded_channel();
    let send = |request| requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    send(RequestUnion::CreateRequest(create));
    let mut responses =
        clients.watch.watch(UnboundedReceiverStream::new(receiver)).await.unwrap().into_inner();
    let mut events = Vec::new();
    for _ in 0..6_000 {
        // Servers ignore this request until the watch has caught up.
        send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        let Ok(response) = timeout(Duration::from_millis(10), responses.message()).await else { continue };
        let mut response = response.unwrap().unwrap();
        events.append(&mut response.events);
        if response.canceled || (response.watch_id == -1 && response.header.unwrap().revision >= now) {
            for event in &mut events {
                if before.is_err() && event.kv.as_ref().unwrap().mod_revision == start {
                    event.prev_kv = None;
                }
            }
            return WatchResponse { header: None, events, ..response }.encode_to_vec();
        }
    }
    panic!("the watch from revision {start} does not reach revision {now}");
}
