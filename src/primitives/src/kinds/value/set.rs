//! `value set`: sets the value unconditionally.

use synod_proto::value::v1::{SetRequest, SetResponse};

use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};

impl Apply for SetRequest {
    type Response = SetResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<SetResponse> {
        bounds::value(context.limits(), &self.value)?;
        bounds::ttl(self.ttl_ms)?;
        let found = super::read(&context.view())?;
        let (version, previous) = super::write(context, self.value, self.ttl_ms, found)?;
        Ok(SetResponse { version: version.get(), previous })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Value, versioned};

    #[test]
    fn set_returns_the_previous_value_and_creates_a_version_even_if_equal() {
        let mut value = Value::new();
        let first = value.set(b"a", None).unwrap();
        assert_eq!(first.previous, None);
        let second = value.set(b"a", None).unwrap();
        assert!(second.version > first.version);
        assert_eq!(second.previous, Some(versioned(b"a", first.version)));
    }
}
