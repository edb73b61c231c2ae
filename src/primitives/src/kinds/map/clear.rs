//! `map clear`: removes all entries on this partition.

use synod_proto::map::v1::{ClearRequest, ClearResponse};
use synod_types::PrimitiveKind;

use super::transaction;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};
use crate::records::purge;

impl Apply for ClearRequest {
    type Response = ClearResponse;

    /// Rejects with `Locked` while a transaction has locked a key.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ClearResponse> {
        transaction::expect_none(&context.view())?;
        Ok(ClearResponse { removed: purge::clear(context, PrimitiveKind::Map)? })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::Map;

    #[test]
    fn bug_clear_emits_one_event_per_entry_in_key_order() {
        let mut map = Map::new();
        for key in ["c", "a", "b", "aa"] {
            map.put(key, b"1", Some(1_000)).unwrap();
        }
        map.machine.take_changes();
        assert_eq!(map.clear(), 4);
        let keys: Vec<_> = map.machine.take_changes().into_iter().map(|change| change.key).collect();
        assert_eq!(keys, ["a", "aa", "b", "c"]);
        assert_eq!(map.len(), 0);
        assert_eq!(map.machine.advance_ms(1_000), 0, "the TTLs were cancelled as well");
        assert_eq!(map.clear(), 0);
    }
}
