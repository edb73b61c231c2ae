//! `set add`: adds an element, or replaces the TTL of an existing one.

use bytes::Bytes;
use synod_proto::set::v1::event::{Added, Event as EventKind};
use synod_proto::set::v1::{AddRequest, AddResponse};

use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::options::SharedOptions;
use crate::records::item::Item;
use crate::records::{count, purge};

impl Apply for AddRequest {
    type Response = AddResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AddResponse> {
        bounds::key(&context.environment, "element", &self.element)?;
        bounds::ttl(self.ttl_ms)?;
        let ttl_ms = SharedOptions::ttl_ms(context, self.ttl_ms)?;
        let found = super::read(&context.view(), &self.element)?;
        let never_expires = |item: &Item| item.deadline.is_none();
        if ttl_ms.is_none() && found.as_ref().is_some_and(never_expires) {
            return Ok(AddResponse { added: false });
        }
        purge::replace(context, self.element.as_bytes())?;
        Item::write(context, self.element.as_bytes(), Bytes::new(), ttl_ms, found.as_ref())?;
        if found.is_some() {
            return Ok(AddResponse { added: false });
        }
        count::increment(context)?;
        super::emit(context, self.element, EventKind::Added(Added {}));
        Ok(AddResponse { added: true })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::Set;

    #[test]
    fn bug_add_of_existing_element_replaces_its_ttl() {
        let mut set = Set::new();
        assert_eq!(set.add("a", Some(1_000)), Ok(true));
        set.machine.advance_ms(500);
        set.machine.take_events();
        assert_eq!(set.add("a", Some(1_000)), Ok(false));
        assert_eq!(set.machine.advance_ms(999), 0);
        assert_eq!(set.add("a", None), Ok(false));
        assert_eq!(set.machine.advance_ms(1_000), 0);
        assert_eq!(set.contains("a"), Ok(true));
        assert_eq!(set.add("a", Some(1_000)), Ok(false));
        assert_eq!((set.len(), set.machine.take_events()), (1, vec![]));
        assert_eq!(set.machine.advance_ms(1_000), 1);
        assert_eq!(set.contains("a"), Ok(false));
    }

    #[test]
    fn add_of_existing_element_without_ttl_changes_nothing() {
        let mut set = Set::new();
        set.add("a", None).unwrap();
        let hash = set.machine.hash();
        assert_eq!(set.add("a", None), Ok(false));
        assert_eq!(set.machine.hash(), hash);
    }
}
