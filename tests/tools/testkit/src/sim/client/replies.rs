//! Handles what clients receive.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::session::v1::reply;
use synod_proto::types::v1::Error as WireError;
use synod_replica::Tag;
use synod_types::{Error, ErrorCode, Index, Monotonic, SessionId};

use super::{Client, Pending, Session};
use crate::linearizability::models::primitives::Output;
use crate::linearizability::{Completion, Operation, wire};
use crate::oracle::expiry::{self, Refresh};
use crate::oracle::session::{Answered, Kind};
use crate::sim::history::SessionEnd;
use crate::sim::invariants::{Check, Violation, fences, state_limit};
use crate::sim::plan::Fault;
use crate::sim::workload::ClientRequest;
use crate::sim::world::{Event, Incoming, World, clock_bound};

impl World {
    /// Delivers a message to a client. A paused client reads it later.
    pub(in crate::sim) fn deliver_to_client(&mut self, client: usize, incoming: Incoming) -> Check {
        let state = &mut self.clients[client];
        if state.paused_until > self.now || !state.unread.is_empty() {
            state.unread.push_back(incoming);
            return Ok(());
        }
        self.read(client, incoming)
    }

    pub(super) fn read(&mut self, client: usize, incoming: Incoming) -> Check {
        let Client { stream: current, reader, .. } = self.clients[client];
        match incoming {
            Incoming::Reply { stream, tag, index, position, body }
                if [current, reader].contains(&Some(stream)) =>
            {
                self.clients[client].seen = self.clients[client].seen.max(index);
                if matches!(body, reply::Body::Result(_)) {
                    self.check_position(client, tag, position)?;
                }
                self.reply(client, tag, index, body)
            }
            Incoming::Listing { stream, tag, index, position, chunks }
                if [current, reader].contains(&Some(stream)) =>
            {
                self.clients[client].seen = self.clients[client].seen.max(index);
                self.check_position(client, tag, position)?;
                self.listing(client, tag, index, &chunks)
            }
            Incoming::Broken { stream } if Some(stream) == reader => {
                self.clients[client].reader = None;
                Ok(())
            }
            Incoming::Delivery { stream, tag, events, position } if Some(stream) == current => {
                self.delivered(client, tag, &events, position)
            }
            Incoming::Broken { stream } if Some(stream) == current => {
                self.clients[client].switch_node();
                let (now, wait) = (self.now, self.random.ms(1, 100));
                for pending in self.clients[client].pending.values_mut() {
                    pending.send_at = pending.send_at.min(now + wait);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reply(&mut self, client: usize, tag: Tag, index: Index, body: reply::Body) -> Check {
        if let reply::Body::Error(error) = &body {
            self.client_note(client, format_args!("receives an error: {}", error.message));
        }
        let state = &mut self.clients[client];
        if let Some((opening, sent_at, timeout)) = state.opening
            && opening == tag
        {
            self.opened(client, sent_at, timeout, body);
            return Ok(());
        }
        if let Some((keeping, sent_at)) = state.keeping
            && keeping == tag
        {
            state.keeping = None;
            self.kept(client, sent_at, body);
            return Ok(());
        }
        if state.watching.as_ref().is_some_and(|watching| watching.tag == tag) {
            return self.watch_answered(client, body);
        }
        if !state.pending.contains_key(&tag) {
            return Ok(());
        }
        match body {
            reply::Body::Result(result) => self.answered(client, tag, index, Ok(&result)),
            reply::Body::Error(error) => self.request_failed(client, tag, index, error),
            _ => Ok(()),
        }
    }

    fn opened(&mut self, client: usize, sent_at: Monotonic, timeout: Duration, body: reply::Body) {
        let state = &mut self.clients[client];
        match body {
            reply::Body::Opened(opened) => {
                state.opening = None;
                let id = SessionId(opened.session_id);
                state.session = Some(Session {
                    id,
                    timeout,
                    refreshed_at: sent_at,
                    last_sequence: 0,
                    settled: Vec::new(),
                    acknowledged: 0,
                    refreshes: vec![refresh(timeout, sent_at, self.now)],
                });
                self.checker.refreshed(id, sent_at, timeout);
            }
            reply::Body::Error(error) => {
                state.opening = None;
                state.redirect(&error);
            }
            _ => {}
        }
    }

    fn kept(&mut self, client: usize, sent_at: Monotonic, body: reply::Body) {
        let state = &mut self.clients[client];
        match (body, &mut state.session) {
            (reply::Body::Result(_), Some(kept)) => {
                kept.refreshed_at = kept.refreshed_at.max(sent_at);
                let (id, timeout) = (kept.id, kept.timeout);
                kept.refreshes.push(refresh(timeout, sent_at, self.now));
                self.checker.refreshed(id, sent_at, timeout);
            }
            (reply::Body::Error(error), Some(_)) => {
                if ErrorCode::from_number(error.code) == ErrorCode::SessionNotFound {
                    self.session_lost(client, Some(self.now));
                } else {
                    self.clients[client].redirect(&error);
                }
            }
            _ => {}
        }
    }

    /// Ends the session at the client, because it no longer exists or is no longer needed. The outcome of its requests
    /// in flight stays unknown.
    pub(in crate::sim) fn session_lost(&mut self, client: usize, expired_at: Option<Monotonic>) {
        let bound = clock_bound(&self.plan);
        let Some(lost) = &mut self.clients[client].session else { return };
        let refreshes = std::mem::take(&mut lost.refreshes);
        let expires_at = bound.earliest_end(lost.refreshed_at, lost.timeout);
        self.recorder.lifetimes.push(expiry::Lifetime { refreshes, expired_at, watched_until: self.now });
        self.end_session(client, expires_at);
    }

    /// Records that the session can end from `ends_at` on.
    pub(super) fn end_session(&mut self, client: usize, ends_at: Monotonic) {
        let bound = clock_bound(&self.plan);
        let state = &mut self.clients[client];
        let Some(lost) = state.session.take() else { return };
        state.keeping = None;
        let expires_at = ends_at.min(bound.earliest_end(lost.refreshed_at, lost.timeout));
        self.recorder.sessions.push(SessionEnd { session: lost.id, expires_at });
        let of_session = |pending: &Pending| pending.request_id.is_some_and(|(id, _)| id == lost.id);
        let tags: Vec<_> = self.clients[client]
            .pending
            .iter()
            .filter(|(_, pending)| of_session(pending))
            .map(|(tag, _)| *tag)
            .collect();
        for tag in tags {
            if let Some(pending) = self.clients[client].pending.remove(&tag) {
                self.finish(client, pending, None);
            }
        }
    }

    fn request_failed(&mut self, client: usize, tag: Tag, index: Index, error: WireError) -> Check {
        let code = ErrorCode::from_number(error.code);
        match code {
            // The result of a write: the same request always gets it again.
            _ if error.is_final => self.answered(client, tag, index, Err(&Error::from(error))),
            ErrorCode::NotLeader
            | ErrorCode::Unavailable
            | ErrorCode::Timeout
            | ErrorCode::ResourceExhausted => {
                let (now, wait) = (self.now, self.random.ms(5, 150));
                let state = &mut self.clients[client];
                let Some(pending) = state.pending.get_mut(&tag) else { return Ok(()) };
                pending.send_at = now + wait;
                if !error.may_have_happened && !pending.request.is_in_session() && pending.request.is_write()
                {
                    // The only attempt was not executed, so the request can be sent again.
                    pending.sent = 0;
                }
                if pending.request.is_sequential() {
                    let reader = state.reader.take();
                    state.left.extend(reader);
                } else if code != ErrorCode::ResourceExhausted {
                    state.redirect(&error);
                }
                Ok(())
            }
            ErrorCode::SessionNotFound => {
                self.session_lost(client, Some(self.now));
                // Reads do not belong to a session, and a write of an older session is no longer pending.
                Ok(())
            }
            _ => self.answered(client, tag, index, Err(&Error::from(error))),
        }
    }

    /// Completes a request with its result or error.
    fn answered(&mut self, client: usize, tag: Tag, index: Index, answer: Result<&Bytes, &Error>) -> Check {
        let Some(pending) = self.clients[client].pending.remove(&tag) else { return Ok(()) };
        // These requests were rejected without a look at the state.
        let is_rejected =
            index == Index(0) || matches!(answer, Err(error) if error.code() == ErrorCode::StaleSequence);
        if let Some((session, sequence)) = pending.request_id
            && !is_rejected
        {
            self.checker.answered(session, sequence, answer)?;
            let position = self.checker.committed_log.position_after(session, sequence).unwrap_or_default();
            let state = &mut self.clients[client];
            state.seen_position = state.seen_position.max(position);
        }
        if !is_rejected {
            self.note_index(client, &pending, index);
        }
        if let Ok(bytes) = answer {
            self.primitive_created(client, &pending.request);
            self.learn(client, &pending, bytes);
        }
        let retried = pending.sent > 1;
        let is_exhausted = matches!(answer, Err(error) if error.code() == ErrorCode::ResourceExhausted);
        // The network can deliver a write again after the feature level was raised.
        let can_succeed_later = pending.request_id.is_some()
            && self.plan.has(Fault::LateDuplicate)
            && matches!(answer, Err(error) if error.code() == ErrorCode::NotSupported);
        // The reply to a retry has only the code of an error, so the log provides the reason.
        let log = &self.checker.committed_log;
        let executed = pending.request_id.and_then(|(session, sequence)| log.outcome(session, sequence));
        let result = executed.map_or(answer, |it| it.result.as_ref());
        let has_no_effect =
            result.is_err_and(|error| fences::is_outdated(error) || state_limit::is_full(error));
        let output = pending.input.as_ref().map(|input| {
            let output = |result| wire::answer(input, result).map_err(|error| error.to_string());
            match Completion::of(answer.cloned(), retried) {
                // Invariants check the reason. Without the write in the history, the model detects any effect.
                _ if has_no_effect => Err(String::new()),
                // Only final errors get here, so the model decides whether the limit was reached.
                _ if is_exhausted => output(Err(ErrorCode::ResourceExhausted)).map(Some),
                Completion::Returned(result) => output(result).map(Some),
                Completion::Unknown => Ok(None),
                Completion::NotExecuted if can_succeed_later => Ok(None),
                Completion::NotExecuted => Err(String::new()),
            }
        });
        match output.transpose() {
            Ok(output) => self.finish(client, pending, output.flatten()),
            // The operation was certainly not executed.
            Err(why) if why.is_empty() => self.settle(client, &pending),
            Err(why) => return Err(Violation::new("replies", why)),
        }
        Ok(())
    }

    fn listing(&mut self, client: usize, tag: Tag, index: Index, chunks: &[Bytes]) -> Check {
        let Some(pending) = self.clients[client].pending.remove(&tag) else { return Ok(()) };
        self.note_index(client, &pending, index);
        let Some(input) = &pending.input else { return Ok(()) };
        let output =
            wire::listing(input, chunks).map_err(|error| Violation::new("replies", error.to_string()))?;
        self.finish(client, pending, Some(output));
        Ok(())
    }

    /// Records the index up to which the reply reflects all commands.
    fn note_index(&mut self, client: usize, pending: &Pending, index: Index) {
        let kind = if pending.request.is_sequential() { Kind::Sequential } else { Kind::Linearizable };
        let (invoked_at, returned_at) = (pending.invoked_at, self.now);
        let session = client as u64;
        self.recorder.answered.push(Answered { session, kind, invoked_at, returned_at, index: index.get() });
    }

    fn settle(&mut self, client: usize, pending: &Pending) {
        if let (Some(kept), Some((session, sequence))) =
            (&mut self.clients[client].session, pending.request_id)
            && kept.id == session
        {
            kept.settle(sequence);
        }
    }

    /// Completes a request and adds it to the history.
    pub(super) fn finish(&mut self, client: usize, pending: Pending, output: Option<Output>) {
        self.settle(client, &pending);
        let is_write = pending.request.is_write();
        let Some(input) = pending.input else { return };
        if pending.request.is_sequential() || (output.is_none() && (!is_write || pending.sent == 0)) {
            return;
        }
        let (now, invoked_at) = (self.now, pending.invoked_at);
        self.client_note(client, format_args!("sent at {invoked_at:?} {input:?}, received {output:?}"));
        let returned = output.map(|output| (now, output));
        self.recorder.operations.push(Operation { client: client as u64, input, invoked_at, returned });
    }

    fn learn(&mut self, client: usize, pending: &Pending, bytes: &Bytes) {
        if let ClientRequest::Command(command) = &pending.request
            && let Some(next) = synod_proto::samples::follow_up(command, bytes)
        {
            self.clients[client].workload.follow_up = Some(next);
        }
        if let Some(input) = &pending.input
            && let Ok(output) = wire::answer(input, Ok(bytes.clone()))
        {
            self.clients[client].workload.learn(&output);
        }
    }

    /// The first client creates the primitives. All other clients wait until they exist.
    fn primitive_created(&mut self, client: usize, request: &ClientRequest) {
        if let ClientRequest::Create(command) = request
            && !self.is_set_up
        {
            self.is_set_up = self.clients[client].workload.created(command);
            if self.is_set_up {
                self.network.set_conditions(self.plan.conditions);
                self.schedule.at(self.now, Event::InjectFault);
            }
        }
    }
}

fn refresh(duration: Duration, invoked_at: Monotonic, answered_at: Monotonic) -> Refresh {
    Refresh { duration, invoked_at, answered_at: Some(answered_at) }
}
