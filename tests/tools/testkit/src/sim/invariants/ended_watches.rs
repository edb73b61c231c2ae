//! A watch ends with COMPACTED exactly if the history has lost changes of its primitive after its position, however slow its client is
//! and however busy other primitives are.

use std::collections::BTreeMap;

use synod_proto::session::v1::{Request, reply, request};
use synod_replica::{ClientId, Effect, History, Tag};
use synod_types::{ErrorCode, MemberId, Position, PrimitiveId};

use super::{Check, Violation};
use crate::sim::committed_log::CommittedLog;

/// The primitives and positions of all watches.
#[derive(Debug, Default)]
pub(in crate::sim) struct EndedWatches {
    watches: BTreeMap<(MemberId, ClientId, Tag), (PrimitiveId, Position)>,
    /// The end of each member's history at its last examination.
    examined: BTreeMap<MemberId, Position>,
}

/// Number of changes between two examinations of a history.
const EXAMINATION_INTERVAL: u64 = 16;

/// Up to this number of primitives, a history knows the last dropped change of each.
const PRIMITIVES_MAX: usize = 4_096;

/// The first change of a primitive after a position. The outer `None`: the log does not know all changes.
fn next_change(log: &CommittedLog, (primitive, after): (PrimitiveId, Position)) -> Option<Option<Position>> {
    let changes = log.changes()?;
    let later = changes.get(changes.partition_point(|(position, _)| *position <= after)..)?;
    Some(later.iter().find(|(_, change)| change.primitive == primitive).map(|(position, _)| *position))
}

impl EndedWatches {
    /// Records that a member received a request.
    pub(in crate::sim) fn request_received(&mut self, member: MemberId, client: ClientId, request: &Request) {
        if let Some(request::Body::Watch(watch)) = &request.body {
            let watched = (PrimitiveId(watch.primitive), Position(watch.after_position));
            self.watches.insert((member, client, request.tag), watched);
        }
    }

    /// Checks what a member with this history sends to clients. The oracle of the watches checks that their events have no gap.
    pub(in crate::sim) fn check(
        &mut self,
        member: MemberId,
        effects: &[Effect],
        history: &History,
        log: &CommittedLog,
    ) -> Check {
        for effect in effects {
            match effect {
                Effect::Deliver { client, tag, position, .. } => {
                    self.watches.entry((member, *client, *tag)).and_modify(|watch| watch.1 = *position);
                }
                Effect::Reply { client, tag, body: reply::Body::Watching(started), .. } => {
                    let position = Position(started.position);
                    self.watches.entry((member, *client, *tag)).and_modify(|watch| watch.1 = position);
                }
                Effect::Reply { client, tag, body: reply::Body::Error(error), .. } => {
                    let watch = self.watches.remove(&(member, *client, *tag));
                    let is_compacted = ErrorCode::from_number(error.code) == ErrorCode::Compacted;
                    if let Some(watch) = watch.filter(|_| is_compacted)
                        && self.has_missed_nothing(watch, history, log)
                    {
                        let what = format!("member {member} ends watch {tag} of {client} at {}", watch.1);
                        return Err(Violation::new("watches end only if changes are missing", what));
                    }
                }
                _ => {}
            }
        }
        self.examine(member, history, log)
    }

    /// Checks where a watch of each primitive could resume, also if no client tries that.
    fn examine(&mut self, member: MemberId, history: &History, log: &CommittedLog) -> Check {
        let is_recent = |at: &Position| history.last().get().abs_diff(at.get()) < EXAMINATION_INTERVAL;
        let Some(changes) = log.changes().filter(|_| !self.examined.get(&member).is_some_and(is_recent))
        else {
            return Ok(());
        };
        self.examined.insert(member, history.last());
        let dropped =
            changes.iter().take_while(|(position, _)| !history.reaches_back_to(position.previous()));
        let mut last = BTreeMap::new();
        last.extend(dropped.map(|(position, change)| (change.primitive, *position)));
        let is_exact = last.len() <= PRIMITIVES_MAX;
        for (primitive, position) in last {
            let what = || format!("member {member} has dropped change {position} of {primitive:?}");
            if history.is_complete_for(primitive, position.previous()) {
                return Err(Violation::new("watches never skip a change", what()));
            }
            if is_exact && !history.is_complete_for(primitive, position) {
                return Err(Violation::new("watches that have missed nothing can resume", what()));
            }
        }
        Ok(())
    }

    fn has_missed_nothing(
        &self,
        watch: (PrimitiveId, Position),
        history: &History,
        log: &CommittedLog,
    ) -> bool {
        let is_kept =
            |next: Option<Position>| next.is_none_or(|next| history.reaches_back_to(next.previous()));
        history.reaches_back_to(watch.1) || next_change(log, watch).is_some_and(is_kept)
    }

    /// Removes the watches of a process that has ended.
    pub(in crate::sim) fn forget(&mut self, member: MemberId) {
        self.watches.retain(|(of, _, _), _| *of != member);
        self.examined.remove(&member);
    }
}
