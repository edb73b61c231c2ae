//! `election enter`: adds a candidate until the caller's session ends.

use synod_proto::election::v1::{EnterRequest, EnterResponse};
use synod_types::{ErrorCode, SessionId};

use super::state::Candidate;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

impl Apply for EnterRequest {
    type Response = EnterResponse;

    /// Entering twice does not change the election, but an earlier withdrawal that arrives later has no effect then. Rejects
    /// with:
    /// - `Invalid` if the caller has no session
    /// - `AlreadyExists` if another session has entered the candidate
    /// - `NotHeld` if a later command of the session has withdrawn the candidate
    /// - `ResourceExhausted` if the queue is full
    fn apply(self, context: &mut Context<'_>) -> Outcome<EnterResponse> {
        super::check_candidate(&self.candidate)?;
        let session = context.environment.session;
        if session == SessionId::default() {
            let message = "a candidate needs a session: open a session";
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        let most = context.limits().waiters;
        let term = super::change(context, |context, election| {
            if let Some(found) = election.find(&self.candidate) {
                if found.session() == session {
                    return Ok(context.supersede(&self.candidate)?);
                }
                let message = "another session has entered this candidate: use another name";
                return Err(Failure::rejected(ErrorCode::AlreadyExists, message));
            }
            if context.is_superseded(&self.candidate)? {
                let message = "the candidate has already been withdrawn: enter it again";
                return Err(Failure::rejected(ErrorCode::NotHeld, message));
            }
            if election.waiting() >= most {
                let message = format!("the queue is full: at most {most} candidates can wait");
                return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
            }
            election.enter(Candidate { id: self.candidate.clone(), session: session.get() });
            context.supersede(&self.candidate)?;
            Ok(context.add_ownership(session, self.candidate.as_bytes())?)
        })?;
        Ok(EnterResponse { term: Some(term) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Election, term};
    use super::*;

    #[test]
    fn first_candidate_leads_and_later_ones_queue_in_order() {
        let mut election = Election::new();
        assert_eq!(election.by(1).enter("a"), Ok(term(1, "a", &[])));
        assert_eq!(election.by(2).enter("b"), Ok(term(1, "a", &["b"])));
        assert_eq!(election.by(3).enter("c"), Ok(term(1, "a", &["b", "c"])));
    }

    #[test]
    fn bug_leader_cannot_also_queue() {
        let mut election = Election::with(&["a", "b"]);
        assert_eq!(election.by(1).enter("a"), Ok(term(1, "a", &["b"])));
        assert_eq!(election.by(2).enter("b"), Ok(term(1, "a", &["b"])));
        assert_eq!(election.events(), []);
    }

    #[test]
    fn commands_for_a_candidate_take_effect_in_the_order_in_which_its_session_sent_them() {
        let mut election = Election::with(&["a", "b"]);
        let sent = election.machine.index;
        election.by(1).enter("a").unwrap();
        election.machine.delayed = Some(sent);
        assert_eq!(election.by(1).withdraw("a"), Ok(term(1, "a", &["b"])));
        let sent = election.machine.index;
        assert_eq!(election.by(1).withdraw("a"), Ok(term(2, "b", &[])));
        election.machine.delayed = Some(sent);
        assert_eq!(election.by(1).enter("a"), Err(ErrorCode::NotHeld));
        assert_eq!(election.by(1).enter("a"), Ok(term(2, "b", &["a"])));
    }

    #[test]
    fn enter_rejects_candidate_of_another_session() {
        let mut election = Election::with(&["a", "b"]);
        assert_eq!(election.by(3).enter("a"), Err(ErrorCode::AlreadyExists));
        assert_eq!(election.by(3).enter("b"), Err(ErrorCode::AlreadyExists));
    }

    #[test]
    fn enter_rejects_missing_session_and_full_queue() {
        let mut election = Election::new();
        assert_eq!(election.by(0).enter("a"), Err(ErrorCode::Invalid));
        election.machine.limits.waiters = 1;
        election.by(1).enter("a").unwrap();
        election.by(2).enter("b").unwrap();
        assert_eq!(election.by(3).enter("c"), Err(ErrorCode::ResourceExhausted));
        assert_eq!(election.by(2).enter("b"), Ok(term(1, "a", &["b"])));
    }
}
