//! `queue pop`: removes and returns messages at once.

use synod_proto::queue::v1::event::{Event as EventKind, Popped};
use synod_proto::queue::v1::{PopRequest, PopResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::engine::references::{Holder, Payloads};
use crate::records::page::Page;

impl Apply for PopRequest {
    type Response = PopResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<PopResponse> {
        let count = self.count.max(1);
        bounds::number("count", count, 1, context.limits().transaction_operations)?;
        let mut transition = Transition::start(context)?;
        let (mut page, mut payloads) = (Page::new(count), Payloads::default());
        while !transition.header.is_paused()
            && let Some(message) = transition.next_ready(self.back)?
        {
            let value = message.to_deliver(&transition.contents().view())?;
            let bytes = value.len();
            if page.is_full(bytes) {
                break;
            }
            page.push(value.at(&transition.context.view(), page.items.len(), &mut payloads)?, bytes);
            transition.remove_ready(&message)?;
            transition.forget(&message)?;
        }
        let count = page.items.len() as u64;
        transition.report(count, EventKind::Popped(Popped { count }));
        transition.finish()?;
        context.refer(Holder::Pop, payloads);
        Ok(PopResponse { values: page.items })
    }
}
