//! `election withdraw`: removes a candidate of the caller's session.

use std::collections::BTreeSet;

use synod_proto::election::v1::{WithdrawRequest, WithdrawResponse};
use synod_types::{ErrorCode, SessionId};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

impl Apply for WithdrawRequest {
    type Response = WithdrawResponse;

    /// Does nothing if the candidate is not in the election, or if its session has entered it again later. Rejects with
    /// `Forbidden` if another session has entered the candidate.
    fn apply(self, context: &mut Context<'_>) -> Outcome<WithdrawResponse> {
        super::check_candidate(&self.candidate)?;
        let term = super::change(context, |context, election| {
            let sender = context.environment.session;
            let Some(found) = election.find(&self.candidate) else {
                // An earlier command that enters the candidate might still arrive.
                if sender != SessionId::default() {
                    context.supersede(&self.candidate)?;
                }
                return Ok(());
            };
            let session = found.session();
            if session != sender {
                let message = "another session has entered this candidate: evict it instead";
                return Err(Failure::rejected(ErrorCode::Forbidden, message));
            }
            if context.is_superseded(&self.candidate)? {
                return Ok(());
            }
            context.supersede(&self.candidate)?;
            context.remove_ownership(session, self.candidate.as_bytes())?;
            election.remove(&BTreeSet::from([self.candidate]));
            Ok(())
        })?;
        Ok(WithdrawResponse { term: Some(term) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Election, term};
    use super::*;

    #[test]
    fn bug_withdraw_removes_a_waiting_candidate() {
        let mut election = Election::with(&["a", "b", "c"]);
        assert_eq!(election.by(2).withdraw("b"), Ok(term(1, "a", &["c"])));
        assert_eq!(election.events(), [term(1, "a", &["c"])]);
    }

    #[test]
    fn withdraw_of_the_leader_elects_the_next_candidate_if_there_is_one() {
        let mut election = Election::with(&["a", "b"]);
        assert_eq!(election.by(1).withdraw("a"), Ok(term(2, "b", &[])));
        assert_eq!(election.by(2).withdraw("b"), Ok(term(0, "", &[])));
        assert_eq!(election.events(), [term(2, "b", &[]), term(0, "", &[])]);
        assert_eq!(election.by(2).withdraw("b"), Ok(term(0, "", &[])));
        assert_eq!(election.events(), []);
    }

    #[test]
    fn withdraw_rejects_candidate_of_another_session() {
        let mut election = Election::with(&["a", "b"]);
        assert_eq!(election.by(2).withdraw("a"), Err(ErrorCode::Forbidden));
        assert_eq!(election.by(0).withdraw("b"), Err(ErrorCode::Forbidden));
    }
}
