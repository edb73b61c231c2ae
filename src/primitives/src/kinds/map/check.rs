//! `check`: requires an entry to have a version, or not to exist. Available only in transactions.

use synod_proto::map::v1::CheckRequest;
use synod_types::ErrorCode;

use super::{Plan, Step};
use crate::engine::bounds;
use crate::engine::context::{Failure, Outcome, View};
use crate::records::item::Item;

/// Rejects with `Conflict` if the entry does not have the version, or exists although the version is 0.
pub(super) fn plan(request: CheckRequest, view: &View<'_>) -> Outcome<Plan> {
    bounds::key(&view.environment, "key", &request.key)?;
    let found = super::read(view, &request.key)?;
    match &found {
        Some(item) if request.expected_version == 0 => {
            let message = format!("expected the key not to exist, but found version {}", item.version);
            return Err(Failure::rejected(ErrorCode::Conflict, message));
        }
        _ => Item::expect_version(found.as_ref(), request.expected_version)?,
    }
    Ok(Plan { key: request.key, step: Step::Keep(found) })
}
