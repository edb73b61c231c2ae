//! `election promote`: moves a candidate one place up. The first one in the queue swaps places with the leader.

use synod_proto::election::v1::{PromoteRequest, PromoteResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for PromoteRequest {
    type Response = PromoteResponse;

    /// Does nothing for the leader and for unknown candidates.
    fn apply(self, context: &mut Context<'_>) -> Outcome<PromoteResponse> {
        super::check_candidate(&self.candidate)?;
        let term = super::change(context, |_, election| {
            election.promote(&self.candidate);
            Ok(())
        })?;
        Ok(PromoteResponse { term: Some(term) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Election, term};

    #[test]
    fn promote_moves_a_candidate_one_place_up_or_swaps_it_with_the_leader() {
        let mut election = Election::with(&["a", "b", "c"]);
        assert_eq!(election.promote("c"), Ok(term(1, "a", &["c", "b"])));
        assert_eq!(election.promote("c"), Ok(term(2, "c", &["a", "b"])));
        assert_eq!(election.promote("c"), Ok(term(2, "c", &["a", "b"])));
        assert_eq!(election.promote("x"), Ok(term(2, "c", &["a", "b"])));
        assert_eq!(election.events().len(), 2);
    }
}
