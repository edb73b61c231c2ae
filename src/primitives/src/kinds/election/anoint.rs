//! `election anoint`: makes a waiting candidate the leader. The previous leader moves to the front of the queue.

use synod_proto::election::v1::{AnointRequest, AnointResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for AnointRequest {
    type Response = AnointResponse;

    /// Does nothing for the leader and for unknown candidates.
    fn apply(self, context: &mut Context<'_>) -> Outcome<AnointResponse> {
        super::check_candidate(&self.candidate)?;
        let term = super::change(context, |_, election| {
            election.anoint(&self.candidate);
            Ok(())
        })?;
        Ok(AnointResponse { term: Some(term) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Election, term};

    #[test]
    fn bug_anoint_promotes_the_named_candidate() {
        for (chosen, after) in [
            ("b", term(2, "b", &["a", "c", "d"])),
            ("c", term(2, "c", &["a", "b", "d"])),
            ("d", term(2, "d", &["a", "b", "c"])),
        ] {
            let mut election = Election::with(&["a", "b", "c", "d"]);
            assert_eq!(election.anoint(chosen), Ok(after.clone()));
            assert_eq!(election.events(), [after]);
        }
    }

    #[test]
    fn anoint_ignores_the_leader_and_unknown_candidates() {
        let mut election = Election::with(&["a", "b"]);
        assert_eq!(election.anoint("a"), Ok(term(1, "a", &["b"])));
        assert_eq!(election.anoint("x"), Ok(term(1, "a", &["b"])));
        assert_eq!(election.events(), []);
    }
}
