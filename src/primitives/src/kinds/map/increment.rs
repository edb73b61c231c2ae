//! `map increment`: adds to the [number](crate::records::number) in an entry and returns the sum.

use synod_proto::map::v1::{IncrementRequest, IncrementResponse};

use super::Write;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::cache;
use crate::records::number;

impl Apply for IncrementRequest {
    type Response = IncrementResponse;

    /// Rejects with `Invalid` if the value is not a number, or the sum overflows.
    fn apply(self, context: &mut Context<'_>) -> Outcome<IncrementResponse> {
        bounds::key(&context.environment, "key", &self.key)?;
        let found = super::read(&context.view(), &self.key)?;
        let previous = number::parse(found.as_ref().map(|item| &*item.value))?;
        let value = number::checked(&context.environment, previous.overflowing_add(self.delta), self.wrap)?;
        let ttl_ms = match &found {
            Some(item) => super::ttl::left_ms(item, context.now()),
            None => context.view().ttl_ms(None),
        };
        let write = Write { value: value.to_string().into(), ttl_ms };
        cache::check_fit(&context.view(), (self.key.len() + write.value.len()) as u64)?;
        let version = context.version();
        super::write(context, version, self.key, write, found)?;
        Ok(IncrementResponse { value, version: version.get() })
    }
}

#[cfg(test)]
mod tests {
    use synod_types::ErrorCode;

    use super::super::tests::Map;

    #[test]
    fn increment_counts_from_zero_and_wraps_around_only_below_level_6() {
        let mut map = Map::new();
        assert_eq!(map.increment("k", 5), Ok(5));
        assert_eq!(map.increment("k", -7), Ok(-2));
        assert_eq!(map.get("k").unwrap().0, b"-2");
        map.put("k", b"9223372036854775807", None).unwrap();
        assert_eq!(map.increment("k", 1), Err(ErrorCode::Invalid));
        map.machine.level = synod_types::FeatureLevel(5);
        assert_eq!(map.increment("k", 1), Ok(i64::MIN));
    }

    #[test]
    fn increment_of_other_value_changes_nothing() {
        let mut map = Map::new();
        for value in ["", "x", "1.5", " 1", "9223372036854775808"] {
            map.put("k", value.as_bytes(), None).unwrap();
            let hash = map.machine.hash();
            assert_eq!(map.increment("k", 1), Err(ErrorCode::Invalid), "{value}");
            assert_eq!(map.machine.hash(), hash);
        }
    }

    #[test]
    fn increment_does_not_extend_the_ttl() {
        let mut map = Map::new();
        map.put("k", b"1", Some(1_000)).unwrap();
        map.machine.advance_ms(600);
        assert_eq!(map.increment("k", 1), Ok(2));
        assert_eq!(map.machine.advance_ms(399), 0);
        assert_eq!(map.machine.advance_ms(1), 1);
        assert_eq!(map.get("k"), Err(ErrorCode::NotFound));
    }
}
