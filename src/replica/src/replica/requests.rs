//! Admits the requests of clients: checks a write and queues it, or passes a read on to [`reads`](super::reads).

use bytes::Bytes;
use synod_proto::log::v1::proposal::Body as ProposalBody;
use synod_proto::log::v1::{CloseSession, OpenSession, Proposal, RaiseFeatureLevel};
use synod_proto::primitive::v1::Command;
use synod_proto::session::v1::{
    self as session, Consistency, InChosenSession, Request, in_chosen_session, reply, request,
};
use synod_proto::types::v1::ChosenSession;
use synod_proto::{REQUEST_PARTS_MAX, decode_request};
use synod_protocol::Role;
use synod_types::{Error, ErrorCode, Reason, SessionId};

use crate::event::{ClientId, Tag};
use crate::machine::check_open;
use crate::machine::chosen_sessions::{self, Name};
use crate::reads::{Read, Waiting};
use crate::replica::reads::decode;
use crate::replica::{Replica, placement};
use crate::writes::proposals::Waiter;
use crate::writes::queue::{Class, Subject};

impl Replica {
    pub(super) fn request(&mut self, client: ClientId, request: Request) {
        let (user, tag) = (self.callers.user_of(client), request.tag);
        self.replies.connect(client, user);
        if let Err(error) = self.admit(client, tag, request.body) {
            self.reject_request(client, tag, &error);
        }
    }

    fn admit(&mut self, client: ClientId, tag: Tag, body: Option<request::Body>) -> Result<(), Error> {
        let user = self.callers.user_of(client);
        match body {
            _ if self.machine.needs_migration() => Err(Error::new(
                ErrorCode::Unavailable,
                "the partition is migrating the data of an earlier release: run this version on all replicas, then try again",
            )),
            Some(request::Body::Propose(propose)) => self.propose_command(client, tag, propose, None),
            Some(request::Body::InChosenSession(chosen)) => self.admit_chosen(client, tag, chosen),
            Some(request::Body::Open(open)) => {
                let open = OpenSession { timeout_ms: open.timeout_ms, client: open.client };
                let body = Some(ProposalBody::OpenSession(open));
                self.queue(
                    client,
                    Proposal { body, ..Proposal::default() },
                    Waiter::Opener(client, tag),
                    Subject::default(),
                )
            }
            Some(request::Body::Close(close)) => self.close(client, tag, close.session_id, None),
            Some(request::Body::KeepAlive(keep_alive)) => {
                let read = Read::KeepAlive(SessionId(keep_alive.session_id));
                let waiting = Waiting { client, user, tag, bytes: 0, read };
                self.queue_read(Consistency::Linearizable as i32, 0, waiting)
            }
            Some(request::Body::Query(query)) => decode(query.query, "query", self.query_bytes_max())
                .and_then(|(decoded, bytes)| {
                    placement::check_query(&self.machine, &decoded)?;
                    let waiting = Waiting { client, user, tag, bytes, read: Read::Query(Box::new(decoded)) };
                    self.queue_read(query.consistency, query.seen_index, waiting)
                }),
            Some(request::Body::Scan(scan)) => self.decode_scan(scan.scan).and_then(|(decoded, bytes)| {
                let waiting = Waiting { client, user, tag, bytes, read: Read::Scan(Box::new(decoded)) };
                self.queue_read(scan.consistency, scan.seen_index, waiting)
            }),
            Some(request::Body::Watch(watch)) => self.queue_watch(client, tag, watch),
            Some(request::Body::CancelWatch(cancel)) => {
                if !self.watches.remove((client, cancel.watch)) {
                    self.cancel(client, cancel.watch);
                }
                self.reply(client, tag, reply::Body::Result(Bytes::new()));
                Ok(())
            }
            None => {
                Err(Error::new(ErrorCode::NotSupported, "this version of Synod does not support the request"))
            }
        }
    }

    /// Admits a request in a chosen session. A keep-alive or close becomes that of the session that has the name now.
    fn admit_chosen(&mut self, client: ClientId, tag: Tag, chosen: InChosenSession) -> Result<(), Error> {
        let session = chosen.session.unwrap_or_default();
        let (is_close, is_check) = match chosen.request {
            Some(in_chosen_session::Request::Propose(propose)) => {
                chosen_sessions::check(&session)?;
                return self.propose_command(client, tag, propose, Some(session));
            }
            Some(in_chosen_session::Request::KeepAlive(_)) => (false, false),
            Some(in_chosen_session::Request::Check(_)) => (false, true),
            Some(in_chosen_session::Request::Close(_)) => (true, false),
            None => return self.admit(client, tag, None),
        };
        let name = Name::new(&session.uuid, self.callers.user_of(client).unwrap_or_default())?;
        // Otherwise, the write that has started the session might not be applied here.
        if self.machine.applied().term != self.protocol.leadership().term {
            return Err(Error::new(ErrorCode::Unavailable, "the new leader is not ready yet: try again"));
        }
        // Without a session, a keep-alive confirms the leadership and then reports that, without a write to the log.
        let session_id = self.machine.chosen_session(name)?.unwrap_or_default().get();
        if is_check && session_id == 0 && !chosen_sessions::might_have_ended(self.machine.store(), name)? {
            self.reply(client, tag, reply::Body::Result(Bytes::new()));
            return Ok(());
        }
        if is_close && session_id != 0 {
            return self.close(
                client,
                tag,
                session_id,
                session.uuid.first_chunk().copied().map(u128::from_be_bytes),
            );
        }
        self.admit(client, tag, Some(request::Body::KeepAlive(session::KeepAlive { session_id })))
    }

    fn close(
        &mut self,
        client: ClientId,
        tag: Tag,
        session_id: u64,
        uuid: Option<u128>,
    ) -> Result<(), Error> {
        let body = Some(ProposalBody::CloseSession(CloseSession { expired: false }));
        let subject = Subject { class: Class::Release, closes: uuid, ..Subject::default() };
        self.queue(
            client,
            Proposal { session_id, body, ..Proposal::default() },
            Waiter::Client(client, tag),
            subject,
        )
    }

    /// Drops a write or a read that waits behind others, because its caller has given up.
    fn cancel(&mut self, client: ClientId, tag: Tag) {
        if self.reads.cancel(client, tag) {
            self.reject_request(client, tag, &Error::new(ErrorCode::Cancelled, "the read was canceled"));
        } else {
            self.proposals.cancel(client, tag);
        }
    }

    fn propose_command(
        &mut self,
        client: ClientId,
        tag: Tag,
        propose: session::Propose,
        chosen_session: Option<ChosenSession>,
    ) -> Result<(), Error> {
        let session::Propose { session_id, sequence, acknowledged, command } = propose;
        // Every replica decodes the command, also after each restart.
        if command.len() > REQUEST_PARTS_MAX {
            decode_request::<Command>(command.clone()).map(drop)?;
        }
        let body = Some(ProposalBody::Command(command));
        let proposal =
            Proposal { session_id, sequence, acknowledged, body, chosen_session, ..Proposal::default() };
        self.queue(client, proposal, Waiter::Client(client, tag), Subject::default())
    }

    /// Checks what a client writes to the log, before it is logged: a log entry that is larger than promised would stop
    /// every replica.
    fn check_body(&self, body: &ProposalBody) -> Result<(), Error> {
        match body {
            ProposalBody::Command(command) => {
                check_length("request", command.len(), self.machine.configuration().limits.request_bytes)
            }
            ProposalBody::OpenSession(open) => check_open(open),
            ProposalBody::CloseSession(CloseSession { expired: _ })
            | ProposalBody::RaiseFeatureLevel(RaiseFeatureLevel { level: _ })
            | ProposalBody::SetLimits(_)
            | ProposalBody::RejectedCommand(_)
            | ProposalBody::DiscardLost(_)
            | ProposalBody::BeginEpoch(_) => Ok(()),
        }
    }

    /// `subject` is needed unless the proposal has a command.
    fn queue(
        &mut self,
        client: ClientId,
        proposal: Proposal,
        waiter: Waiter,
        subject: Subject,
    ) -> Result<(), Error> {
        let decoded = match &proposal.body {
            Some(ProposalBody::Command(command)) => placement::check_command(&self.machine, command)?,
            _ => None,
        };
        proposal.body.as_ref().map_or(Ok(()), |body| self.check_body(body))?;
        if self.protocol.leadership().role != Role::Leader {
            return Err(self.not_leader());
        }
        let writes_max = self.options.writes_in_flight_max;
        let bytes_max = self.buffer_bytes(self.options.writes_queued_bytes_max);
        let lacks_bytes = self.proposals.queued_bytes() >= bytes_max;
        let full = if self.proposals.in_flight() + self.answers.len() >= writes_max {
            Some(("writes", writes_max))
        } else {
            lacks_bytes.then_some(("bytes of writes", bytes_max))
        };
        if self.replies.is_exceeded(client) {
            let message = "this client has too many unread replies: read them, then try again";
            return Err(Reason::TooManyRequests.error(message));
        }
        let term = self.protocol.leadership().term;
        let command = self.options.features.check_for_log(&proposal, decoded, &self.machine, term)?;
        let proposal = self.callers.authorize(client, proposal, command.as_deref(), &self.machine)?;
        command.as_deref().map_or(Ok(()), |command| self.check_etcd_write(client, &proposal, command))?;
        self.check_space(&proposal)?;
        // An earlier attempt of the request might still be in the log.
        let has_session = proposal.session_id != 0 || proposal.chosen_session.is_some();
        self.check_not_stuck().map_err(|error| error.with_ambiguity(has_session))?;
        if let Err(fault) = self.machine.read_ahead(&proposal, command.as_deref(), &self.repairs.lost) {
            return Err(self.repairs.error_for(fault)?.with_ambiguity(has_session));
        }
        self.proposals.push(proposal, waiter, command.as_deref().map_or(subject, Subject::of), self.now);
        match full {
            Some((what, limit))
                if !self.proposals.make_room(self.now, &self.machine, &self.options, lacks_bytes) =>
            {
                Err(exhausted(what, limit))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn check_length(what: &str, bytes: usize, max: u64) -> Result<(), Error> {
    if bytes as u64 <= max {
        return Ok(());
    }
    Err(Error::new(ErrorCode::Invalid, format!("{what} too large: {bytes} bytes, at most {max} are allowed")))
}

pub(super) fn exhausted(what: &str, limit: usize) -> Error {
    Reason::TooManyRequests.error(format!("too many {what} in flight: the limit is {limit}, try again later"))
}
