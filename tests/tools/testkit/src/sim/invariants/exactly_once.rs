//! A request of a session is executed once, no matter how often it arrives, and every reply contains the result of that
//! execution (F9 in the list of faults).

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_proto::session::v1::{Request, reply, request};
use synod_replica::{ClientId, Effect, Tag};
use synod_types::{Error, ErrorCode, MemberId, SessionId};

use super::super::committed_log::{Committed, CommittedLog, is_command};
use super::{Check, Violation};

fn violation(session: SessionId, sequence: u64, what: String) -> Violation {
    Violation::new("exactly once", format!("request {sequence} of session {session} {what}"))
}

/// Checks a committed entry: requests that were executed before must not be executed again.
pub(in crate::sim) fn check(committed_log: &CommittedLog, committed: &Committed<'_>) -> Check {
    for (proposal, outcome) in committed.proposals.iter().zip(&committed.effects.outcomes) {
        let (session, sequence) = (SessionId(proposal.session_id), proposal.sequence);
        let Some(first) = committed_log.outcome(session, sequence).filter(|_| is_command(proposal)) else {
            continue;
        };
        // Only the first reply has the message of an error.
        let is_same = match (&outcome.result, &first.result) {
            (Ok(result), Ok(first)) => result == first,
            (Err(error), Err(first)) => error.code() == first.code(),
            _ => false,
        };
        if outcome.is_final && (!is_same || outcome.index != first.index) {
            return Err(violation(
                session,
                sequence,
                format!("first had the result {first:?}, and then {outcome:?}"),
            ));
        }
    }
    Ok(())
}

/// Checks the reply to a request.
pub(in crate::sim) fn check_answer(
    committed_log: &CommittedLog,
    session: SessionId,
    sequence: u64,
    answer: Result<&Bytes, &Error>,
) -> Check {
    let outcome = committed_log.outcome(session, sequence);
    let fits = match (answer, outcome.map(|outcome| &outcome.result)) {
        (Ok(answer), Some(Ok(result))) => answer == result,
        (Err(answer), Some(Err(result))) => answer.code() == result.code(),
        _ => false,
    };
    if fits {
        return Ok(());
    }
    Err(violation(
        session,
        sequence,
        format!("received the reply {answer:?}, but had the result {outcome:?}"),
    ))
}

/// Writes in flight at each member. Replies are checked when they are sent, even if the client no longer waits for
/// them.
#[derive(Debug, Default)]
pub(in crate::sim) struct Writes {
    in_flight: BTreeMap<(MemberId, ClientId, Tag), (SessionId, u64)>,
    /// For each request, how often it reached a member, and how often a member replied that this attempt was not
    /// executed.
    attempts: BTreeMap<(SessionId, u64), (u32, u32)>,
}

impl Writes {
    /// Records that a member received a request.
    pub(in crate::sim) fn request_received(&mut self, member: MemberId, client: ClientId, request: &Request) {
        if let Some(request::Body::Propose(propose)) = &request.body
            && propose.session_id != 0
        {
            let request_id = (SessionId(propose.session_id), propose.sequence);
            self.in_flight.insert((member, client, request.tag), request_id);
            self.attempts.entry(request_id).or_default().0 += 1;
        }
    }

    /// Checks the replies of a member.
    pub(in crate::sim) fn check(
        &mut self,
        member: MemberId,
        effects: &[Effect],
        committed_log: &CommittedLog,
    ) -> Check {
        for effect in effects {
            let Effect::Reply { client, tag, body, .. } = effect else { continue };
            let Some((session, sequence)) = self.in_flight.remove(&(member, *client, *tag)) else { continue };
            match body {
                reply::Body::Result(result) => check_answer(committed_log, session, sequence, Ok(result))?,
                reply::Body::Error(error) => {
                    let is_final = error.is_final;
                    let error = Error::from(error.clone());
                    if is_final {
                        check_answer(committed_log, session, sequence, Err(&error))?;
                    } else if is_refusal(error.code()) && !error.may_have_happened() {
                        self.attempts.entry((session, sequence)).or_default().1 += 1;
                        let was_executed = committed_log.outcome(session, sequence).is_some();
                        self.check_not_executed(session, sequence, was_executed)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks a committed entry: it must not execute a request if all attempts were reported as not executed.
    pub(in crate::sim) fn check_committed(&self, committed: &Committed<'_>) -> Check {
        for (proposal, outcome) in committed.proposals.iter().zip(&committed.effects.outcomes) {
            let is_executed = is_command(proposal) && outcome.is_final;
            self.check_not_executed(SessionId(proposal.session_id), proposal.sequence, is_executed)?;
        }
        Ok(())
    }

    fn check_not_executed(&self, session: SessionId, sequence: u64, is_executed: bool) -> Check {
        let (attempts, rejected) = self.attempts.get(&(session, sequence)).copied().unwrap_or_default();
        if is_executed && session != SessionId(0) && rejected > 0 && rejected >= attempts {
            let what = "was executed, although every attempt was reported as not executed";
            return Err(violation(session, sequence, what.to_owned()));
        }
        Ok(())
    }

    /// Removes the requests of a process that has ended.
    pub(in crate::sim) fn forget(&mut self, member: MemberId) {
        self.in_flight.retain(|(in_flight, _, _), _| *in_flight != member);
    }
}

/// Whether a member has refused to propose a write.
const fn is_refusal(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NotLeader | ErrorCode::Unavailable | ErrorCode::Timeout)
}
