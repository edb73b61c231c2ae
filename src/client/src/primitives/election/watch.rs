//! The state of an election, from now on.

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use synod_types::{ErrorCode, Index};

use super::candidacy::read;
use super::{Election, Term};
use crate::error::Result;
use crate::events::EventStream;

/// An election whose changes are followed.
struct Watcher {
    election: Election,
    /// The changes, and the last command that the returned state reflects. `None` if the state must be read.
    following: Option<(EventStream<Term>, Index)>,
}

impl Watcher {
    async fn next(&mut self) -> Result<Term> {
        loop {
            let Some((events, seen)) = &mut self.following else {
                // Subscribe first, so that no change is missed after the state was read.
                let events = self.election.events().await?;
                let handle = &self.election.handle;
                let (now, index) = read(handle, handle.name_partition()).await?;
                self.following = Some((events, index));
                return Ok(now);
            };
            match events.next().await {
                Some(Ok(event)) if event.index > *seen => return Ok(event.change),
                Some(Ok(_)) => {}
                Some(Err(error)) if error.code() != ErrorCode::Compacted => return Err(error),
                Some(Err(_)) | None => self.following = None,
            }
        }
    }
}

pub(super) fn watch(election: &Election) -> BoxStream<'static, Result<Term>> {
    let watcher = Watcher { election: election.clone(), following: None };
    stream::try_unfold(watcher, |mut watcher| async move {
        let term = watcher.next().await?;
        Ok(Some((term, watcher)))
    })
    .boxed()
}
