//! `expire` of counters, lists and sketches: removes the data, at once or later.
//!
//! Record `Alarm`: the timer. Missing if the data does not expire.

use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse};

use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::state_machine::StateMachine;
pub(crate) use crate::records::deadlines::disarm;
use crate::records::deadlines::{self, alarm};
use crate::records::keys::Timer;

/// Whether the data of a primitive expires.
pub(crate) fn expires(view: &View<'_>) -> Outcome<bool> {
    Ok(alarm(view)?.is_some())
}

/// Executes the command for a primitive of this type.
pub(crate) fn expire(
    context: &mut Context<'_>,
    of_type: &dyn StateMachine,
    request: &ExpireRequest,
) -> Outcome<ExpireResponse> {
    match request.ttl_ms {
        Some(0) => reset(context, of_type)?,
        ttl_ms => {
            bounds::ttl(ttl_ms)?;
            // A TTL keeps even an empty primitive in the registry.
            if ttl_ms.is_some() && !of_type.is_in_use(&context.view())? {
                context.check_space(size_of::<Timer>())?;
            }
            disarm(context)?;
            if let Some(ttl_ms) = ttl_ms {
                arm(context, ttl_ms)?;
            }
        }
    }
    Ok(ExpireResponse {})
}

/// Removes the data when its timer has fired.
pub(crate) fn timer_fired(
    context: &mut Context<'_>,
    of_type: &dyn StateMachine,
    fired: Timer,
) -> Outcome<()> {
    if alarm(&context.view())? == Some(fired) {
        reset(context, of_type)?;
    }
    Ok(())
}

/// Removes all data, and keeps the options.
fn reset(context: &mut Context<'_>, of_type: &dyn StateMachine) -> Outcome<()> {
    of_type.delete(context)?;
    match context.options()? {
        Some(options) => of_type.configure(context, None, &options),
        None => Ok(()),
    }
}

/// Sets the TTL of data that has none.
pub(crate) fn arm(context: &mut Context<'_>, ttl_ms: u64) -> Outcome<()> {
    deadlines::arm(context, context.now().plus_ms(ttl_ms))
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::samples::typical;
    use synod_types::{ErrorCode, PrimitiveKind};

    use super::*;
    use crate::testing::Machine;

    #[test]
    fn full_partition_accepts_a_ttl_only_for_existing_data() {
        let request = ExpireRequest { primitive: None, ttl_ms: Some(100) };
        for operation in [Operation::ListExpire(request.clone()), Operation::BloomExpire(request)] {
            let kind: PrimitiveKind = operation.kind().unwrap();
            let mut machine = Machine::new();
            let [used, new] = ["used", "new"].map(|name| machine.create_on_first_use(kind, name));
            machine.apply::<()>(used, typical::commands(kind, 0).0).unwrap();
            machine.limits.state_bytes = 1;
            assert_eq!(machine.apply::<()>(new, operation.clone()), Err(ErrorCode::ResourceExhausted));
            assert_eq!(machine.apply::<()>(used, operation), Ok(()));
        }
    }
}
