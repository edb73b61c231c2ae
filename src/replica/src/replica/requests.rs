//! Admits the requests of clients: checks a write and queues it, or passes a read on to [`reads`](super::reads).
//!
//! A write takes the path [`request`](Replica::request), [`admit`](Replica::admit), [`admit_command`](Replica::admit_command) and
//! [`queue_write`](Replica::queue_write). From the queue, [`leading`](super::leading) takes it to the log.

use bytes::Bytes;
use synod_proto::log::v1::proposal::Body as ProposalBody;
use synod_proto::log::v1::{CloseSession, OpenSession, Proposal, RaiseFeatureLevel};
use synod_proto::primitive::v1::Command;
use synod_proto::session::v1::{
    self as session, InChosenSession, Request, in_chosen_session, reply, request,
};
use synod_proto::types::v1::ChosenSession;
use synod_proto::{REQUEST_PARTS_MAX, decode_request};
use synod_protocol::Role;
use synod_types::{Error, ErrorCode, Reason, SessionId};

use crate::event::{ClientId, Tag};
use crate::machine::check_open;
use crate::machine::chosen_sessions::{self, Name};
use crate::replica::{Replica, placement};
use crate::writes::proposals::Waiter;
use crate::writes::queue::{Class, Subject};

impl Replica {
    /// Queues a request, or rejects it at once.
    pub(super) fn request(&mut self, client: ClientId, request: Request) {
        let Request { tag, body } = request;
        self.replies.connect(client, self.callers.user_of(client));
        if let Err(error) = self.admit(client, tag, body) {
            self.reject_request(client, tag, &error);
        }
    }

    fn admit(&mut self, client: ClientId, tag: Tag, body: Option<request::Body>) -> Result<(), Error> {
        if self.machine.needs_migration() {
            let message = "the partition is migrating the data of an earlier release: run this version on all replicas, then try again";
            return Err(Error::new(ErrorCode::Unavailable, message));
        }
        // Decoding drops a type of request that this version does not know.
        match body.ok_or_else(unknown_request)? {
            request::Body::Propose(propose) => self.admit_command(client, tag, propose, None),
            request::Body::InChosenSession(chosen) => self.admit_chosen(client, tag, chosen),
            request::Body::Open(open) => self.admit_open(client, tag, open),
            request::Body::Close(close) => self.admit_close(client, tag, SessionId(close.session_id), None),
            request::Body::KeepAlive(keep_alive) => {
                self.queue_keep_alive(client, tag, SessionId(keep_alive.session_id))
            }
            request::Body::Query(query) => self.queue_query(client, tag, query),
            request::Body::Scan(scan) => self.queue_scan(client, tag, scan),
            request::Body::Watch(watch) => self.queue_watch(client, tag, watch),
            request::Body::CancelWatch(cancel) => {
                // Despite its name, this cancels any request by its tag.
                if !self.watches.remove((client, cancel.watch)) {
                    self.cancel(client, cancel.watch);
                }
                self.reply(client, tag, reply::Body::Result(Bytes::new()));
                Ok(())
            }
        }
    }

    /// Admits a request in a chosen session. A keep-alive or close becomes that of the session that has the name now.
    fn admit_chosen(&mut self, client: ClientId, tag: Tag, chosen: InChosenSession) -> Result<(), Error> {
        let chosen_session = chosen.session.unwrap_or_default();
        let request = chosen.request.ok_or_else(unknown_request)?;
        if let in_chosen_session::Request::Propose(propose) = request {
            chosen_sessions::check(&chosen_session)?;
            return self.admit_command(client, tag, propose, Some(chosen_session));
        }
        let name = Name::new(&chosen_session.uuid, self.callers.user_of(client).unwrap_or_default())?;
        // Otherwise, the write that has started the session might not be applied here.
        if self.machine.applied().term != self.protocol.leadership().term {
            return Err(Error::new(ErrorCode::Unavailable, "the new leader is not ready yet: try again"));
        }
        match (request, self.machine.chosen_session(name)?) {
            (in_chosen_session::Request::Close(_), Some(session)) => {
                let uuid = chosen_session.uuid.first_chunk().copied().map(u128::from_be_bytes);
                self.admit_close(client, tag, session, uuid)
            }
            // A session starts on a partition with its first write there, so this one is still valid.
            (in_chosen_session::Request::Check(_), None)
                if !chosen_sessions::might_have_ended(self.machine.store(), name)? =>
            {
                self.reply(client, tag, reply::Body::Result(Bytes::new()));
                Ok(())
            }
            // Without a session, a keep-alive confirms the leadership and then reports that, without a write to the log.
            (_, session) => self.queue_keep_alive(client, tag, session.unwrap_or_default()),
        }
    }

    fn admit_open(&mut self, client: ClientId, tag: Tag, open: session::Open) -> Result<(), Error> {
        let open = OpenSession { timeout_ms: open.timeout_ms, client: open.client };
        let proposal = Proposal { body: Some(ProposalBody::OpenSession(open)), ..Proposal::default() };
        self.queue_write(client, proposal, Waiter::Opener(client, tag), Subject::default())
    }

    /// `uuid` is that of a chosen session.
    fn admit_close(
        &mut self,
        client: ClientId,
        tag: Tag,
        session: SessionId,
        uuid: Option<u128>,
    ) -> Result<(), Error> {
        let body = Some(ProposalBody::CloseSession(CloseSession { expired: false }));
        let proposal = Proposal { session_id: session.get(), body, ..Proposal::default() };
        let subject = Subject { class: Class::Release, closes: uuid, ..Subject::default() };
        self.queue_write(client, proposal, Waiter::Client(client, tag), subject)
    }

    /// Drops a write or a read that waits behind others, because its caller has given up.
    fn cancel(&mut self, client: ClientId, tag: Tag) {
        if self.reads.cancel(client, tag) {
            self.reject_request(client, tag, &Error::new(ErrorCode::Cancelled, "the read was canceled"));
        } else {
            self.proposals.cancel(client, tag);
        }
    }

    fn admit_command(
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
        self.queue_write(client, proposal, Waiter::Client(client, tag), Subject::default())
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

    /// Checks a write, and queues it for the log. `subject` is needed unless the proposal has a command.
    fn queue_write(
        &mut self,
        client: ClientId,
        proposal: Proposal,
        waiter: Waiter,
        subject: Subject,
    ) -> Result<(), Error> {
        // Any replica reports these errors, so that the client does not first search for the leader.
        let decoded = match &proposal.body {
            Some(ProposalBody::Command(command)) => placement::check_command(&self.machine, command)?,
            _ => None,
        };
        if let Some(body) = &proposal.body {
            self.check_body(body)?;
        }

        let leadership = self.protocol.leadership();
        if leadership.role != Role::Leader {
            return Err(self.not_leader());
        }
        if self.replies.is_exceeded(client) {
            let message = "this client has too many unread replies: read them, then try again";
            return Err(Reason::TooManyRequests.error(message));
        }
        let command =
            self.options.features.check_for_log(&proposal, decoded, &self.machine, leadership.term)?;
        let command = command.as_deref();
        let proposal = self.callers.authorize(client, proposal, command, &self.machine)?;
        if let Some(command) = command {
            self.check_etcd_write(client, &proposal, command)?;
        }
        self.check_space(&proposal)?;
        self.check_files(&proposal, command)?;
        let subject = command.map_or(subject, Subject::of);
        self.push_within_limits(proposal, waiter, subject)
    }

    /// Rejects a write whose entry would wait for a damaged file, because all later entries would wait with it.
    fn check_files(&self, proposal: &Proposal, command: Option<&Command>) -> Result<(), Error> {
        // An earlier attempt of a request in a session might still be in the log, so its outcome is unknown.
        let has_session = proposal.session_id != 0 || proposal.chosen_session.is_some();
        self.check_not_stuck().map_err(|error| error.with_ambiguity(has_session))?;
        match self.machine.read_ahead(proposal, command, &self.repairs.lost) {
            Ok(()) => Ok(()),
            Err(fault) => Err(self.repairs.error_for(fault)?.with_ambiguity(has_session)),
        }
    }

    /// Adds a write to the queue. In a full queue, it must take the place of another write, or else it is rejected.
    fn push_within_limits(
        &mut self,
        proposal: Proposal,
        waiter: Waiter,
        subject: Subject,
    ) -> Result<(), Error> {
        let writes_max = self.options.writes_in_flight_max;
        let bytes_max = self.buffer_bytes(self.options.writes_queued_bytes_max);
        let lacks_writes = self.writes_in_flight() >= writes_max;
        let lacks_bytes = self.proposals.queued_bytes() >= bytes_max;
        // The queue compares the applications to decide which write must go, so it needs the new one first.
        self.proposals.push(proposal, waiter, subject, self.now);
        let is_full = lacks_writes || lacks_bytes;
        if !is_full || self.proposals.make_room(self.now, &self.machine, &self.options, lacks_bytes) {
            return Ok(());
        }
        Err(if lacks_writes {
            exhausted("writes", writes_max)
        } else {
            exhausted("bytes of writes", bytes_max)
        })
    }
}

fn unknown_request() -> Error {
    Error::new(ErrorCode::NotSupported, "this version of Synod does not support the request")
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
