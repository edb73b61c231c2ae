//! Ends a transaction on a partition that does not decide it.

use synod_proto::map::v1::{ResolveRequest, ResolveResponse};
use synod_types::ErrorCode;

use super::{begun_here, end};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};

impl Apply for ResolveRequest {
    type Response = ResolveResponse;

    /// Rejects a transaction that this partition decides with `Invalid`.
    fn apply(self, context: &mut Context<'_>) -> Outcome<ResolveResponse> {
        let transaction = self.transaction.unwrap_or_default();
        if transaction == begun_here(&context.view(), transaction.begun_at) {
            let message = "the transaction began on this partition: decide it here";
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        context.environment.meter.waive_budget();
        end(context, transaction, self.commit)?;
        Ok(ResolveResponse {})
    }
}
