//! `set clear`: removes all elements on this partition.

use synod_proto::set::v1::{ClearRequest, ClearResponse};
use synod_types::PrimitiveKind;

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::purge;

impl Apply for ClearRequest {
    type Response = ClearResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ClearResponse> {
        Ok(ClearResponse { removed: purge::clear(context, PrimitiveKind::Set)? })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::Set;

    #[test]
    fn bug_clear_emits_one_event_per_element_in_order() {
        let mut set = Set::new();
        for element in ["c", "a", "b", "aa"] {
            set.add(element, Some(1_000)).unwrap();
        }
        set.machine.take_changes();
        assert_eq!(set.clear(), 4);
        let keys: Vec<_> = set.machine.take_changes().into_iter().map(|change| change.key).collect();
        assert_eq!(keys, ["a", "aa", "b", "c"]);
        assert_eq!(set.len(), 0);
        assert_eq!(set.machine.advance_ms(1_000), 0, "the TTLs were cancelled as well");
    }
}
