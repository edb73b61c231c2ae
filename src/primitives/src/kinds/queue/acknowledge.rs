//! `queue acknowledge`: removes received messages.

use synod_proto::queue::v1::event::{Acknowledged, Event as EventKind};
use synod_proto::queue::v1::{AcknowledgeRequest, AcknowledgeResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome};
use crate::features::outcomes::End;

impl Apply for AcknowledgeRequest {
    type Response = AcknowledgeResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AcknowledgeResponse> {
        bounds::count("receipts", self.receipts.len(), context.limits().transaction_operations)?;
        let mut transition = Transition::start(context)?;
        let mut acknowledged = 0;
        for receipt in self.receipts {
            if let Some(message) = transition.received(receipt)? {
                transition.unhide(&message, receipt)?;
                transition.forget(&message)?;
                acknowledged += 1;
            }
        }
        transition.count(End::Succeeded, acknowledged);
        transition.report(acknowledged, EventKind::Acknowledged(Acknowledged { count: acknowledged }));
        transition.finish()?;
        Ok(AcknowledgeResponse { acknowledged })
    }
}
