//! `election demote`: moves a candidate one place down. The leader swaps places with the first one in the queue.

use synod_proto::election::v1::{DemoteRequest, DemoteResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for DemoteRequest {
    type Response = DemoteResponse;

    /// Does nothing for the last candidate and for unknown candidates.
    fn apply(self, context: &mut Context<'_>) -> Outcome<DemoteResponse> {
        super::check_candidate(&self.candidate)?;
        let term = super::change(context, |_, election| {
            election.demote(&self.candidate);
            Ok(())
        })?;
        Ok(DemoteResponse { term: Some(term) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Election, term};

    #[test]
    fn bug_demote_of_the_leader_swaps() {
        let mut election = Election::with(&["a", "b", "c"]);
        assert_eq!(election.demote("a"), Ok(term(2, "b", &["a", "c"])));
        assert_eq!(election.events(), [term(2, "b", &["a", "c"])]);
    }

    #[test]
    fn demote_moves_a_candidate_one_place_down_until_it_is_last() {
        let mut election = Election::with(&["a", "b", "c"]);
        assert_eq!(election.demote("b"), Ok(term(1, "a", &["c", "b"])));
        assert_eq!(election.demote("b"), Ok(term(1, "a", &["c", "b"])));
        assert_eq!(election.demote("x"), Ok(term(1, "a", &["c", "b"])));
    }

    #[test]
    fn demote_keeps_a_leader_without_other_candidates() {
        let mut election = Election::with(&["a"]);
        assert_eq!(election.demote("a"), Ok(term(1, "a", &[])));
        assert_eq!(election.events(), []);
    }
}
