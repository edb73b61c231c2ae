//! `counter set`: sets the value unconditionally.

use synod_proto::counter::v1::{SetRequest, SetResponse};

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for SetRequest {
    type Response = SetResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<SetResponse> {
        let previous = super::read(&context.view())?;
        super::write(context, previous, self.value)?;
        Ok(SetResponse { value: self.value, previous })
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;

    use synod_types::PrimitiveKind;

    use super::*;
    use crate::testing::Machine;

    #[test]
    fn set_returns_the_previous_value() {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::Counter, "c");
        for (value, previous) in [(5, 0), (-3, 5), (-3, -3)] {
            let request = SetRequest { value, ..SetRequest::default() };
            assert_eq!(
                machine.apply(id, Operation::CounterSet(request)),
                Ok(SetResponse { value, previous })
            );
        }
        assert_eq!(machine.take_events().len(), 2, "setting the same value emits no event");
    }
}
