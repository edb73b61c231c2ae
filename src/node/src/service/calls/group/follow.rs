//! The changes of keys in a keyspace. Its events contain only revisions, so their changes are read.

use std::convert::identity;

use futures::{FutureExt as _, StreamExt as _, stream};
use synod_proto::group::v1::{FollowRequest, WatchResponse};
use synod_proto::keyspace::v1::{ChangesRequest, ChangesResponse, Revision};
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{Error, ErrorCode, PrimitiveKind};
use tonic::{Request, Status};

use super::{Answers, Whole as _, read, until_interrupted, watch};
use crate::service::calls::{Filter, Target, UnaryService};
use crate::service::{read_whole_revisions, status};

struct Follower {
    service: UnaryService,
    target: Target,
    /// Where to continue.
    request: FollowRequest,
    events: Answers<WatchResponse>,
    /// Whether the last page had the current revision.
    has_caught_up: bool,
}

pub(super) async fn follow(
    service: &UnaryService,
    request: Request<FollowRequest>,
) -> Result<Answers<ChangesResponse>, Status> {
    let target = request
        .target(service, PrimitiveKind::Keyspace, request.get_ref().primitive.clone())?
        .checked()
        .await?;
    // Before the first read, so that no revision is missed.
    let (_, events) = watch::start(&target, 0, Filter::none()).await?;
    let (service, request, client) = (service.clone(), request.into_inner(), target.client.clone());
    let mut follower = Follower { service, target, request, events, has_caught_up: false };
    let first = follower.next().await?;
    let later =
        stream::try_unfold(follower, |mut follower| async { Ok(Some((follower.next().await?, follower))) });
    Ok(stream::iter([Ok(first)]).chain(until_interrupted(&client, later)).boxed())
}

fn deleted() -> Status {
    status(Error::new(ErrorCode::Compacted, "the keyspace was deleted: watch it again from the start"))
}

impl Follower {
    async fn next(&mut self) -> Result<ChangesResponse, Status> {
        while self.has_caught_up {
            let events = self.events.next().await;
            self.note(events)?;
        }
        // One read covers all revisions that were announced.
        while let Some(events) = self.events.next().now_or_never() {
            self.note(events)?;
        }
        let FollowRequest { key, range_end, after_revision, first_write_index, .. } = self.request.clone();
        let request = ChangesRequest {
            after_revision: after_revision.unwrap_or(i64::MAX),
            key,
            range_end,
            ..Default::default()
        };
        let (service, target) = (&self.service, &self.target);
        let read_page = |page| read::<ChangesResponse>(service, target, Read::KeyspaceChanges(page));
        let (changes, page) = read_whole_revisions(request, read_page, identity).await?;
        if first_write_index != 0 && first_write_index != page.first_write_index {
            return Err(deleted());
        }
        if let Some(after) = after_revision.filter(|after| page.compacted_revision > after.saturating_add(1))
        {
            let message = format!(
                "the changes after revision {after} were compacted: read the keys again, then watch from revision {}",
                page.revision
            );
            return Err(status(Error::new(ErrorCode::Compacted, message)));
        }
        let through_revision = after_revision.map_or(page.revision, |after| after.max(page.through_revision));
        (self.request.after_revision, self.request.first_write_index) =
            (Some(through_revision), page.first_write_index);
        self.has_caught_up = through_revision >= page.revision;
        let changes = changes.into_iter().map(|(revision, events)| Revision { revision, events }).collect();
        Ok(ChangesResponse { changes, through_revision, ..page })
    }

    fn note(&mut self, response: Option<Result<WatchResponse, Status>>) -> Result<(), Status> {
        // Missed events do not matter: the next call finds the changes, or the deletion.
        let ended = |reason: &str| {
            status(Error::new(ErrorCode::Unavailable, format!("the watch was interrupted: {reason}")))
        };
        let response = response.ok_or_else(|| ended("the replica has stopped"))?;
        let response = response
            .map_err(|it| if it.code() == tonic::Code::OutOfRange { ended(it.message()) } else { it })?;
        self.has_caught_up &= response.events.is_empty();
        let deletes = |event| matches!(event, Some(Event::Keyspace(event)) if event.revision == 0);
        if response.events.into_iter().any(|it| deletes(it.event)) { Err(deleted()) } else { Ok(()) }
    }
}
