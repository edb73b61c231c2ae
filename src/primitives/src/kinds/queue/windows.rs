//! The duplicate windows of messages that have left the queue, for an export and an import.

use synod_proto::queue::v1::{
    AddWindowsRequest, AddWindowsResponse, DuplicateWindow, ListWindowsRequest, ListWindowsResponse,
};

use super::record::{Header, ID};
use super::transition::Transition;
use super::{checks, ids};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute;

/// How many IDs a page examines.
const EXAMINED_MAX: usize = 1_000;

impl Execute for ListWindowsRequest {
    type Response = ListWindowsResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListWindowsResponse> {
        let (contents, mut windows) = (view.within(Header::read(view)?.contents), Vec::new());
        for (examined, pair) in contents.scan_from(ID, self.start.as_bytes()).enumerate() {
            let (id, stored) = pair?;
            let id = String::from_utf8_lossy(&id).into_owned();
            if examined == EXAMINED_MAX {
                return Ok(ListWindowsResponse { windows, next: id });
            }
            windows.extend(
                ids::window_after_message(view, stored)?.map(|left_ms| DuplicateWindow { id, left_ms }),
            );
        }
        Ok(ListWindowsResponse { windows, next: String::new() })
    }
}

impl Apply for AddWindowsRequest {
    type Response = AddWindowsResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<AddWindowsResponse> {
        bounds::count("windows", self.windows.len(), context.limits().transaction_operations.min(1_000))?;
        let mut transition = Transition::start(context)?;
        for DuplicateWindow { id, left_ms } in self.windows {
            checks::id(&id)?;
            bounds::duration("left_ms", left_ms, 0, bounds::LONGEST_MS)?;
            if !ids::is_taken(&transition.view(), &id)? {
                transition.end_window(id.as_bytes())?;
                transition.add_window(id.as_bytes(), transition.context.now().plus_ms(left_ms))?;
            }
        }
        transition.finish()?;
        Ok(AddWindowsResponse {})
    }
}
