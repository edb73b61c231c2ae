//! `queue push`: adds messages at the end or at the front.

use synod_proto::queue::v1::event::{Event as EventKind, Pushed};
use synod_proto::queue::v1::{PushRequest, PushResponse};

use super::record::Stored;
use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::options::SharedOptions;

impl Apply for PushRequest {
    type Response = PushResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<PushResponse> {
        bounds::count("messages", self.values.len(), context.limits().transaction_operations.min(1_000))?;
        for value in &self.values {
            bounds::value(context.limits(), value)?;
        }
        bounds::number("priority", self.priority.into(), 0, u8::MAX.into())?;
        bounds::delay(self.delay_ms)?;
        bounds::ttl(self.ttl_ms)?;
        let options = SharedOptions::read(context)?;
        let deadline_ms =
            self.ttl_ms.or(options.default_ttl_ms).map(|ttl_ms| context.now().plus_ms(ttl_ms).get());
        let count = self.values.len() as u64;
        let mut transition = Transition::start(context)?;
        options.check_len(transition.header.messages(), count)?;
        let mut values = self.values;
        if self.front {
            values.reverse();
        }
        for value in values {
            let order = transition.header.next_order(self.front);
            let message = Stored::new(&mut transition.contents(), value, order)?;
            let message = Stored { priority: self.priority, deadline_ms, ..message };
            match self.delay_ms {
                None | Some(0) => transition.add_ready(message)?,
                Some(delay_ms) => transition.delay(message, delay_ms)?,
            }
        }
        transition.report(count, EventKind::Pushed(Pushed { count }));
        Ok(PushResponse { ready: transition.finish()?.ready })
    }
}
