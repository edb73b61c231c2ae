//! Watches of whole primitives: one on each partition, merged.

use futures::future::try_join_all;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use synod_proto::group::v1::{Cursor, WatchRequest, WatchResponse};
use synod_proto::primitive::v1::Event;
use synod_proto::session::v1::{Reply, Watching as Started, reply};
use synod_types::{Error, ErrorCode};
use tonic::{Request, Status};

use super::{Answers, Whole as _, invalid, kind_of, until_interrupted};
use crate::memory::outbox::Outgoing;
use crate::service::calls::answers::{Filter, interrupted};
use crate::service::calls::{Target, UnaryService, Watching};
use crate::service::status;

pub(super) async fn watch(
    service: &UnaryService,
    request: Request<WatchRequest>,
) -> Result<Answers<WatchResponse>, Status> {
    let WatchRequest { primitive, kind, after, key, prefix } = request.get_ref().clone();
    let target = request.target(service, kind_of(kind)?, primitive)?.checked().await?;
    let parts = match &key {
        Some(key) if target.is_keyed() => target.at_key(key).map(|part| vec![part]),
        _ => target.parts(),
    };
    let parts = parts.map_err(status)?;
    let count = service.host.placement(target.client.group()).map_err(status)?.partitions();
    if let Some(other) = after.iter().flat_map(|it| it.positions.keys()).find(|it| **it >= count) {
        return Err(invalid(format!(
            "the cursor has partition {other}, but the group has only {count}: use one of this group"
        )));
    }
    let mut starts = Vec::new();
    for part in &parts {
        let position = after
            .as_ref()
            .map_or(Some(0), |it| it.positions.get(&part.partition).copied().filter(|it| *it > 0));
        let position = position.ok_or_else(|| {
            invalid(format!(
                "the cursor has no position for partition {}: use one of the same watch",
                part.partition
            ))
        })?;
        starts.push(start(part, position, Filter::of(key.as_deref(), prefix.as_deref()).map_err(status)?));
    }
    let (started, feeds): (Vec<_>, Vec<_>) = try_join_all(starts).await?.into_iter().unzip();
    let cursor_of = |position: fn(&Started) -> u64| {
        let positions = parts.iter().map(|part| part.partition).zip(started.iter().map(position));
        Some(Cursor { positions: positions.collect() })
    };
    let (cursor, latest) = (cursor_of(|it| it.position), cursor_of(|it| it.latest));
    let first = WatchResponse { cursor, latest, ..WatchResponse::default() };
    Ok(stream::iter([Ok(first)]).chain(until_interrupted(&target.client, stream::select_all(feeds))).boxed())
}

/// Starts the watch of one partition, and returns its acknowledgment and its later responses.
pub(super) async fn start(
    part: &Target,
    after: u64,
    filter: Filter,
) -> Result<(Started, Answers<WatchResponse>), Status> {
    let (call, first) = Watching::start_for_client(part, after, filter).await?;
    let started = first.replies.iter().find_map(|reply| match &reply.body {
        Some(reply::Body::Watching(watching)) => Some(*watching),
        _ => None,
    });
    let unexpected = || status(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"));
    let later = stream::try_unfold(call, |mut call| async {
        Ok::<_, Status>(Some((call.next().await.map_err(interrupted)?, call)))
    });
    let partition = part.partition;
    let responses =
        stream::iter([Ok(first)]).chain(later).map_ok(move |it| responses(partition, it)).try_flatten();
    Ok((started.ok_or_else(unexpected)?, responses.boxed()))
}

/// The events in the output of a replica, then the error that ends the watch.
fn responses(partition: u32, outgoing: Outgoing) -> impl Stream<Item = Result<WatchResponse, Status>> {
    let delivered = outgoing.deliveries.into_iter().map(move |delivery| {
        let events = delivery.events.into_iter().map(Event::decode).collect::<Result<_, _>>();
        let events = events
            .map_err(|_| status(Error::new(ErrorCode::Internal, "cannot decode an event of the replica")))?;
        Ok(WatchResponse { partition, events, position: delivery.position, ..WatchResponse::default() })
    });
    let end = outgoing.replies.into_iter().filter_map(|reply| match reply {
        Reply { body: Some(reply::Body::Error(error)), .. } => Some(Err(error.into())),
        _ => None,
    });
    stream::iter(delivered.chain(end))
}
