//! A watch ends with COMPACTED only if the history has lost changes after its position, however slow its client is.

use std::collections::BTreeMap;

use synod_proto::session::v1::{Request, reply, request};
use synod_replica::internal::Effect;
use synod_replica::{ClientId, History, Tag};
use synod_types::{ErrorCode, MemberId, Position};

use super::{Check, Violation};

/// The positions of all watches.
#[derive(Debug, Default)]
pub(in crate::sim) struct EndedWatches {
    positions: BTreeMap<(MemberId, ClientId, Tag), Position>,
}

impl EndedWatches {
    /// Records that a member received a request.
    pub(in crate::sim) fn request_received(&mut self, member: MemberId, client: ClientId, request: &Request) {
        if let Some(request::Body::Watch(watch)) = &request.body {
            self.positions.insert((member, client, request.tag), Position(watch.after_position));
        }
    }

    /// Checks what a member with this history sends to clients.
    pub(in crate::sim) fn check(&mut self, member: MemberId, effects: &[Effect], history: &History) -> Check {
        for effect in effects {
            match effect {
                Effect::Deliver { client, tag, position, .. } => {
                    self.positions.insert((member, *client, *tag), *position);
                }
                Effect::Reply { client, tag, body: reply::Body::Watching(started), .. } => {
                    self.positions.insert((member, *client, *tag), Position(started.position));
                }
                Effect::Reply { client, tag, body: reply::Body::Error(error), .. } => {
                    let position = self.positions.remove(&(member, *client, *tag));
                    let is_compacted = ErrorCode::from_number(error.code) == ErrorCode::Compacted;
                    if let Some(position) = position.filter(|_| is_compacted)
                        && history.reaches_back_to(position)
                    {
                        let what = format!("member {member} ends watch {tag} of {client} at {position}");
                        return Err(Violation::new("watches end only if changes are missing", what));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the watches of a process that has ended.
    pub(in crate::sim) fn forget(&mut self, member: MemberId) {
        self.positions.retain(|(of, _, _), _| *of != member);
    }
}
