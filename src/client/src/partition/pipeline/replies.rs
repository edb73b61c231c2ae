//! Handling of responses from the server.

use std::sync::atomic::Ordering;

use synod_proto::session::v1::reply::Body;
use synod_proto::session::v1::{Opened, Reply, ServerFrame};
use synod_proto::types::v1::{Error as WireError, LeaderHint};
use synod_types::{ErrorCode, Monotonic, Position, SessionId};

use super::session::{Open, Session};
use super::{Answer, InFlight, Pipeline, RequestId, SessionScope, Tag, Work, WriteId, session_over};
use crate::error::Error;

impl Pipeline {
    /// Handles a frame from the server.
    pub(crate) fn receive(&mut self, now: Monotonic, frame: ServerFrame) {
        for reply in frame.replies {
            self.reply(now, reply);
        }
        for delivery in frame.deliveries {
            self.watches.delivered(delivery);
        }
        self.end_silence(now);
        if !self.in_flight.is_empty() {
            self.silent_since = Some(now);
        }
    }

    fn reply(&mut self, now: Monotonic, reply: Reply) {
        let Reply { tag, index, body } = reply;
        // Before the caller gets the reply, so that its next read on any stream cannot return an older state.
        self.seen.fetch_max(index, Ordering::AcqRel);
        let is_pushed_back =
            matches!(&body, Some(Body::Error(error)) if error.code == ErrorCode::ResourceExhausted.number());
        self.backlog.answered(tag, now, is_pushed_back);
        match self.in_flight.remove(&tag) {
            Some(InFlight::Request(id)) => self.request_answered(now, id, index, body),
            Some(InFlight::Open { sent_at }) => self.open_answered(now, sent_at, body),
            Some(InFlight::KeepAlive { session, sent_at }) => {
                self.keep_alive_answered(now, session, sent_at, body);
            }
            // Whether the session was closed now or earlier makes no difference.
            Some(InFlight::Close) => self.close_answered(body),
            Some(InFlight::CancelWatch) => {}
            Some(InFlight::Search) => self.search_answered(body),
            // A watch that the server ends gets a second response.
            Some(InFlight::Watch(_)) | None => self.watch_answered(tag, body),
        }
    }

    fn request_answered(&mut self, now: Monotonic, id: RequestId, index: u64, body: Option<Body>) {
        // The request might have timed out, or its caller has stopped waiting.
        let Some(pending) = self.pending.get_mut(&id) else { return };
        debug_assert!(pending.in_flight, "request {id} has a reply, but is queued");
        pending.in_flight = false;
        match body {
            Some(Body::Result(result)) => {
                self.problem = None;
                let liveness = pending.write_id.as_ref().map(|write_id| write_id.liveness.clone());
                let is_write = liveness.is_some();
                if is_write && let Some(open) = self.session.open_mut() {
                    open.executed();
                }
                self.finish(id, Ok(Answer { result, index, liveness }));
            }
            Some(Body::Error(error)) => self.request_failed(now, id, error),
            _ => self.finish(id, Err(unexpected_response())),
        }
    }

    /// Sends a request again if its error can pass, and otherwise gives the error to the caller.
    fn request_failed(&mut self, now: Monotonic, id: RequestId, error: WireError) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let code = ErrorCode::from_number(error.code);
        let leader = error.leader.clone();
        let is_write = matches!(pending.work, Work::Write { .. });
        let is_final = error.is_final;
        let error = Error::from(error);
        match code {
            ErrorCode::NotLeader => {
                pending.problem = Some(error);
                self.queue(id);
                self.redirected(leader);
            }
            ErrorCode::SessionNotFound if is_write => {
                let session = pending.write_id.as_ref().map(WriteId::session);
                // In the queue, it is handled together with the other writes of that session.
                self.queue(id);
                if let Some(session) = session {
                    self.session_ended(now, session);
                }
                self.fail_if_session_over(id);
            }
            ErrorCode::Unavailable => {
                // A leader that has lost its leadership does not know whether its successor commits the write.
                pending.uncertain |= is_write && error.may_have_happened();
                self.try_later(now, id, error);
            }
            ErrorCode::ResourceExhausted if !is_final => {
                if let Some(write_id) = &pending.write_id
                    && let Some(open) = self.session.open_as(write_id.session())
                {
                    // The session decides when to send it again: possibly as soon as another write is answered.
                    open.overloaded(now, write_id.sequence, pending.acknowledged, &mut self.backoff);
                    pending.problem = Some(error);
                    self.queue(id);
                } else {
                    self.try_later(now, id, error);
                }
            }
            // The server treats the write as abandoned. Only this client can have reported that.
            ErrorCode::StaleSequence => self.finish(id, Err(error.into_ambiguous())),
            // Only a result from the log counts for all attempts. Another one can meet other permissions, limits or features.
            _ if is_write && pending.uncertain && !is_final => self.finish(id, Err(error.into_ambiguous())),
            _ => self.finish(id, Err(error)),
        }
    }

    fn try_later(&mut self, now: Monotonic, id: RequestId, error: Error) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let wait = self.backoff.after(pending.tries);
        pending.tries = pending.tries.saturating_add(1);
        pending.problem = Some(error);
        self.later.insert((now + wait, id));
    }

    fn redirected(&mut self, leader: Option<LeaderHint>) {
        let redirect = self.redirect.get_or_insert_default();
        // Of several replies, one that names no leader must not erase the hint of another.
        if leader.is_some() {
            redirect.leader = leader;
        }
    }

    fn open_answered(&mut self, now: Monotonic, sent_at: Monotonic, body: Option<Body>) {
        match body {
            Some(Body::Opened(Opened { session_id })) => {
                self.problem = None;
                self.backoff.reset();
                self.session = Session::Open(Open::new(SessionId(session_id), sent_at, &self.settings));
            }
            Some(Body::Error(error)) => {
                let leader = error.leader.clone();
                let error = Error::from(error);
                if error.code() == ErrorCode::NotLeader {
                    self.session = Session::None { retry_at: now };
                    return self.redirected(leader);
                }
                self.session = Session::None { retry_at: now + self.backoff.next() };
                if error.is_transient() {
                    self.problem = Some(error);
                } else {
                    self.fail_writes(&error);
                }
            }
            _ => {
                self.session = Session::None { retry_at: now + self.backoff.next() };
                self.fail_writes(&unexpected_response());
            }
        }
    }

    /// Fails all queued writes, because no session can be opened.
    fn fail_writes(&mut self, error: &Error) {
        for write in std::mem::take(&mut self.writes) {
            self.finish(write.id(), Err(error.clone()));
        }
    }

    fn keep_alive_answered(
        &mut self,
        now: Monotonic,
        session: SessionId,
        sent_at: Monotonic,
        body: Option<Body>,
    ) {
        // Responses arrive in any order. One about an earlier session must not change the current one.
        let Some(open) = self.session.open_as(session) else {
            return;
        };
        match body {
            Some(Body::Result(_)) => {
                self.problem = None;
                open.kept_alive(sent_at);
            }
            Some(Body::Error(error)) => match ErrorCode::from_number(error.code) {
                ErrorCode::SessionNotFound => self.session_ended(now, session),
                code => {
                    open.not_kept_alive(now + self.backoff.after(3));
                    if code == ErrorCode::NotLeader {
                        self.redirected(error.leader);
                    }
                }
            },
            _ => open.not_kept_alive(now + self.backoff.after(3)),
        }
    }

    fn close_answered(&mut self, body: Option<Body>) {
        match body {
            Some(Body::Error(error)) if ErrorCode::from_number(error.code).is_retryable() => {
                self.session.disconnected();
                self.redirected(error.leader);
            }
            _ => {
                if let Some(open) = self.session.open() {
                    open.liveness.end();
                }
                self.session = Session::default();
            }
        }
    }

    fn search_answered(&mut self, body: Option<Body>) {
        match body {
            Some(Body::Error(error))
                if matches!(
                    ErrorCode::from_number(error.code),
                    ErrorCode::NotLeader | ErrorCode::Unavailable
                ) =>
            {
                self.redirected(error.leader);
            }
            _ => {
                self.is_searching = false;
                self.has_asked = false;
                self.watches.leader_found();
            }
        }
    }

    fn watch_answered(&mut self, tag: Tag, body: Option<Body>) {
        match body {
            Some(Body::Watching(watching)) => {
                self.watches.started(tag, Position(watching.position), Position(watching.latest))
            }
            Some(Body::Error(error)) => self.watches.failed(tag, error.into()),
            _ => {}
        }
    }

    /// A session has ended. Handles the queued writes that were sent under it. The server will answer those in flight.
    fn session_ended(&mut self, now: Monotonic, session: SessionId) {
        if let Some(open) = self.session.open_as(session) {
            tracing::debug!(%session, "session is over");
            open.liveness.end();
            self.session = Session::None { retry_at: now };
        }
        let queued = self.pending.iter().filter(|(_, pending)| !pending.in_flight);
        let queued: Vec<RequestId> = queued.map(|(id, _)| *id).collect();
        for id in queued {
            self.fail_if_session_over(id);
        }
    }

    /// Fails a queued write that was sent under, or requires, a session that has ended. If the write was certainly not
    /// executed and can use any session, it is treated as if it had never been sent.
    pub(super) fn fail_if_session_over(&mut self, id: RequestId) {
        let current = self.session.id();
        let Some(pending) = self.pending.get_mut(&id) else { return };
        debug_assert!(!pending.in_flight, "only the server knows the outcome of request {id}");
        let Work::Write { scope, .. } = pending.work else { return };
        let was_sent_under_other = matches!(&pending.write_id, Some(sent) if Some(sent.session()) != current);
        let is_for_other = matches!(scope, SessionScope::Only(session) if Some(session) != current);
        if !was_sent_under_other && !is_for_other {
            return;
        }
        if pending.uncertain {
            let message = "the session ended before the response arrived: the write might have been executed";
            self.finish(id, Err(Error::ambiguous(ErrorCode::SessionNotFound, message)));
        } else if is_for_other {
            self.finish(id, Err(session_over()));
        } else {
            // Its place in the queue depends on its identity. A write that waits in `later` has no place yet.
            let was_queued = self.writes.remove(&pending.queued_write(id));
            pending.write_id = None;
            if was_queued {
                self.queue(id);
            }
        }
    }
}

fn unexpected_response() -> Error {
    Error::ambiguous(
        ErrorCode::Internal,
        "the server sent an unexpected response: the versions might be incompatible",
    )
}
