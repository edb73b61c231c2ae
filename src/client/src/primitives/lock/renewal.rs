//! The background task of a held lock: renews its lease and detects its loss.

use std::sync::Arc;
use std::time::Duration;

use synod_proto::lock::v1 as wire;
use synod_types::ErrorCode;

use super::acquire::lock_event;
use super::guard::Grant;
use super::{Event, operations};
use crate::clock;
use crate::error::Result;
use crate::events::{ChangeFeed, FeedItem, Filter, Start};
use crate::ownership::Loss;

/// How long a lock must be held before the client watches it for a forced release, so that short critical sections cost
/// nothing.
const WATCH_DELAY: Duration = Duration::from_millis(100);

/// Delay before a failed request is sent again.
const RETRY: Duration = Duration::from_millis(250);

/// Maintains a grant until it is lost. `feed` watches the lock request, if it had to wait in the queue.
///
/// Most locks are released before this task sends a request. So requests are boxed, which keeps the task small.
pub(super) async fn maintain(grant: Arc<Grant>, feed: Option<Box<ChangeFeed>>) {
    let loss = tokio::select! {
        loss = grant.ownership.until_lost() => loss,
        loss = until_revoked(&grant, feed) => loss,
        loss = renew_periodically(&grant) => loss,
    };
    grant.ownership.mark_lost(loss);
    if !matches!(loss, Loss::Released | Loss::Replaced) {
        tracing::warn!(lock = grant.handle.name(), ?loss, "lock lost");
    }
    grant.release_after(loss);
}

/// Waits until the server reports the loss of the lock.
async fn until_revoked(grant: &Grant, feed: Option<Box<ChangeFeed>>) -> Loss {
    let mut feed = match feed {
        Some(feed) => feed,
        None => {
            tokio::time::sleep(WATCH_DELAY).await;
            let Ok(partition) = grant.handle.group.partition(grant.partition) else {
                return std::future::pending().await;
            };
            let filter = Filter::Key(grant.request_id.clone());
            Box::new(ChangeFeed::new(partition, &grant.handle, filter, Start::Now))
        }
    };
    loop {
        match Box::pin(feed.next()).await {
            // The feed reports everything from now on, or nothing. Ask the server for what happened before.
            Ok(FeedItem::Started(_) | FeedItem::Stalled) => {
                if !Box::pin(is_still_current(grant)).await {
                    return Loss::Forced;
                }
            }
            Ok(FeedItem::Event(event)) => match lock_event(event.event) {
                Some(Event::Lost { fence, loss }) if fence == grant.fence => return loss,
                Some(Event::Released { fence }) if fence == grant.fence => return Loss::Released,
                _ => {}
            },
            Ok(FeedItem::Progress(_)) => {}
            Err(error) if error.code() == ErrorCode::Compacted => {}
            // The client is closed, and its session has ended.
            Err(error) if error.code() == ErrorCode::Cancelled => return std::future::pending().await,
            // Without events, a forced loss would go unnoticed.
            Err(_) => return Loss::Unconfirmed,
        }
    }
}

async fn is_still_current(grant: &Grant) -> bool {
    loop {
        match is_current(grant).await {
            Ok(is_current) => return is_current,
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

/// Asks the server whether the lock is held with the fencing token of the grant.
pub(super) async fn is_current(grant: &Grant) -> Result<bool> {
    let check = operations::check_fence(&grant.handle, grant.fence.get());
    let response: Option<wire::CheckFenceResponse> = grant.handle.read(grant.partition, check).await?;
    Ok(response.is_some_and(|response| response.current))
}

/// Renews the lease until the server rejects it. Never returns if the grant has no lease.
async fn renew_periodically(grant: &Grant) -> Loss {
    let Some(lease) = grant.ownership.lease() else { return std::future::pending().await };
    let mut handle = grant.handle.clone();
    handle.timeout = handle.timeout.min(lease.length());
    loop {
        while clock::now() < lease.renews_at() {
            clock::sleep_until(lease.renews_at(), Duration::from_secs(1)).await;
        }
        loop {
            let sent_at = clock::now();
            let (request_id, length) = (grant.request_id.clone(), lease.length());
            let renewed =
                Grant::renew(&handle, grant.partition, request_id, grant.fence, length, grant.scope());
            match Box::pin(renewed).await {
                Ok(()) => {
                    grant.ownership.renewed(sent_at);
                    break;
                }
                Err(error) => match error.code() {
                    ErrorCode::NotHeld => return Loss::LeaseExpired,
                    ErrorCode::SessionNotFound => return Loss::SessionEnded,
                    ErrorCode::UnknownPrimitive => return Loss::Forced,
                    _ => tokio::time::sleep(RETRY.min(lease.length() / 10)).await,
                },
            }
        }
    }
}
