//! A linearizable read reflects everything that any member considered committed before the read reached the replica
//! that serves it. This includes everything that was acknowledged to any client before the read was sent. A sequential
//! read reflects at least what its client has seen (Raft thesis §6.4; F6 in the list of faults: a deposed leader
//! that does not know it). After a start, a replica serves no read before it has replayed its log.

use std::collections::BTreeMap;

use synod_proto::session::v1::{Consistency, Request, reply, request};
use synod_replica::machine::Applied;
use synod_replica::{ClientId, Effect, Tag};
use synod_types::{ErrorCode, Index, LogIndex, MemberId};

use super::{Check, Violation};

/// For each read, the command and the log entry that it must reflect.
type InFlight = BTreeMap<(ClientId, Tag), (Index, LogIndex)>;

/// Reads in flight, with the state that each must reflect at least: its index, as the product counts, and its log entry.
#[derive(Debug, Default)]
pub(in crate::sim) struct FreshReads {
    in_flight: BTreeMap<MemberId, InFlight>,
    /// The commit index with which each member has started.
    replayed: BTreeMap<MemberId, LogIndex>,
}

impl FreshReads {
    pub(in crate::sim) fn started(&mut self, member: MemberId, commit: LogIndex) {
        self.replayed.insert(member, commit);
    }

    /// Records that a member received a read, when everything in `committed` was committed.
    pub(in crate::sim) fn request_received(
        &mut self,
        member: MemberId,
        client: ClientId,
        request: &Request,
        committed: Applied,
    ) {
        let committed = (committed.index, committed.log_index);
        let replayed = self.replayed.get(&member).copied().unwrap_or_default();
        let least = |consistency: i32, seen_index: u64| {
            let is_sequential = consistency == Consistency::Sequential as i32;
            if is_sequential { (Index(seen_index), replayed) } else { committed }
        };
        let least = match &request.body {
            Some(request::Body::Query(query)) => least(query.consistency, query.seen_index),
            Some(request::Body::Scan(scan)) => least(scan.consistency, scan.seen_index),
            Some(request::Body::KeepAlive(_)) => committed,
            Some(request::Body::Watch(watch)) => (Index(watch.seen_index), replayed),
            _ => return,
        };
        self.in_flight.entry(member).or_default().insert((client, request.tag), least);
    }

    /// Checks the replies of a member that has applied the log up to `applied`.
    pub(in crate::sim) fn check(&mut self, member: MemberId, effects: &[Effect], applied: LogIndex) -> Check {
        let Some(in_flight) = self.in_flight.get_mut(&member) else { return Ok(()) };
        for effect in effects {
            let (client, tag, index, is_read) = match effect {
                Effect::Reply { client, tag, index, body } => (*client, *tag, *index, has_read(body)),
                Effect::Scan { client, tag, index, .. } => (*client, *tag, *index, true),
                _ => continue,
            };
            let Some((least, entry)) = in_flight.remove(&(client, tag)) else { continue };
            if is_read && (index < least || applied < entry) {
                let what = format!(
                    "member {member} serves read {tag} of {client} with the state at command {index}; \
                     it must reflect command {least} and entry {entry}"
                );
                return Err(Violation::new("reads are fresh", what));
            }
        }
        Ok(())
    }

    /// Removes the reads of a process that has ended.
    pub(in crate::sim) fn forget(&mut self, member: MemberId) {
        self.in_flight.remove(&member);
    }
}

/// Whether the reply contains the result of a read, not an error.
fn has_read(body: &reply::Body) -> bool {
    match body {
        reply::Body::Error(error) => ErrorCode::from_number(error.code) == ErrorCode::NotFound,
        _ => true,
    }
}
