//! Turns results and errors into replies. An error that the client can retry names the leader.

use synod_proto::session::v1::reply;
use synod_proto::types::v1::{Error as WireError, LeaderHint};
use synod_protocol::Leadership;
use synod_types::{Error, ErrorCode, Index, Term};

use crate::event::{ClientId, Effect, Tag};
use crate::leader::not_leader;
use crate::reads::reply_budget::payload_bytes;
use crate::replica::Replica;
use crate::writes::proposals::Waiter;

impl Replica {
    pub(super) fn reply(&mut self, client: ClientId, tag: Tag, body: reply::Body) {
        let index = self.machine.applied().index;
        self.replies.add(client, payload_bytes(&body));
        self.effects.push(Effect::Reply { client, tag, index, body });
    }

    pub(super) fn reply_error(&mut self, client: ClientId, tag: Tag, error: &Error) {
        let mut body = self.error_body(error);
        if let reply::Body::Error(wire) = &mut body
            && error.code() == ErrorCode::SessionNotFound
        {
            let user = self.callers.user_of(client).unwrap_or_default();
            wire.min_session_time_ms = self.machine.min_session_time_ms(user).unwrap_or_default();
            // A client asks for the leader with a keep-alive without a session.
            wire.leader = self.leader_hint();
        }
        self.reply(client, tag, body);
    }

    /// Rejects a request without a look at the state. So the reply includes no command: its client might have seen a later
    /// state than this replica.
    pub(super) fn reject_request(&mut self, client: ClientId, tag: Tag, error: &Error) {
        let body = self.error_body(error);
        self.effects.push(Effect::Reply { client, tag, index: Index(0), body });
    }

    fn error_body(&self, error: &Error) -> reply::Body {
        let mut wire = WireError::from(error.clone());
        if error.is_retryable() {
            wire.leader = self.leader_hint();
        }
        reply::Body::Error(wire)
    }

    pub(super) fn reply_to_waiter(&mut self, waiter: Waiter, error: &Error) {
        match waiter {
            Waiter::Client(client, tag) | Waiter::Opener(client, tag) => self.reply_error(client, tag, error),
            Waiter::Admin(request) => self.effects.push(Effect::AdminReply(request, Err(error.clone()))),
            Waiter::Expiry(_) | Waiter::Eviction(_) | Waiter::FirstRevision => {}
        }
    }

    pub(super) fn not_leader(&self) -> Error {
        not_leader(&*self.protocol, self.member)
    }

    fn leader_hint(&self) -> Option<LeaderHint> {
        // A stopped replica would return the leader that it knew when it stopped, possibly itself.
        if self.failed {
            return None;
        }
        let Leadership { term, leader, .. } = self.protocol.leadership();
        let leader = self.machine.members().get(leader?)?;
        let client_address = leader.client_address.clone();
        Some(LeaderHint { member_id: leader.id, term: Term::get(term), client_address })
    }
}
