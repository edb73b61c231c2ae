//! `set remove`: removes an element. Succeeds if it does not exist.

use synod_proto::set::v1::{RemoveRequest, RemoveResponse};

use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};

impl Apply for RemoveRequest {
    type Response = RemoveResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RemoveResponse> {
        bounds::key(&context.environment, "element", &self.element)?;
        let Some(item) = super::read(&context.view(), &self.element)? else {
            return Ok(RemoveResponse { removed: false });
        };
        super::remove(context, self.element, &item, false)?;
        Ok(RemoveResponse { removed: true })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::Set;

    #[test]
    fn bug_remove_cancels_the_ttl() {
        let mut set = Set::new();
        set.add("a", Some(1_000)).unwrap();
        assert_eq!(set.remove("a"), Ok(true));
        set.add("a", None).unwrap();
        assert_eq!(set.machine.advance_ms(5_000), 0);
        assert_eq!(set.contains("a"), Ok(true));
    }

    #[test]
    fn remove_succeeds_for_missing_element() {
        let mut set = Set::new();
        assert_eq!(set.remove("a"), Ok(false));
        assert_eq!(set.machine.take_events(), []);
    }
}
