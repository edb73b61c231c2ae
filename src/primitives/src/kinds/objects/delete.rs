//! `objects delete`: deletes an object.

use synod_proto::objects::v1::event::{Deleted, Event as EventKind};
use synod_proto::objects::v1::{DeleteRequest, DeleteResponse};

use super::transition::Transition;
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Outcome};

impl Apply for DeleteRequest {
    type Response = DeleteResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<DeleteResponse> {
        let mut transition = Transition::start(context)?;
        let deleted = transition.remove_object(&self.name)?;
        if deleted {
            let event = EventKind::Deleted(Deleted { name: self.name.clone() });
            super::emit(transition.context, &self.name, event);
            transition.finish()?;
        }
        Ok(DeleteResponse { deleted })
    }
}
