//! `hyperloglog merge`: adds the items of another HyperLogLog.

use synod_proto::hyperloglog::v1::{MergeRequest, MergeResponse};
use synod_types::ErrorCode;

use crate::apply::Apply;
use crate::context::{Context, Failure, Outcome};

impl Apply for MergeRequest {
    type Response = MergeResponse;

    /// Rejects with `Invalid` what no export with the same precision returns.
    fn apply(self, context: &mut Context<'_>) -> Outcome<MergeResponse> {
        let (registers, precision) = (self.registers, super::precision(&context.view())?);
        let (len, max) = (1_usize << precision, super::register_max(precision));
        if registers.len() != len || registers.iter().any(|register| *register > max) {
            let message = format!(
                "invalid registers: use {len} bytes, as exported from a hyperloglog with precision {precision}"
            );
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        let values = registers.iter().copied().enumerate().filter(|(_, value)| *value > 0);
        Ok(MergeResponse { changed: super::raise(context, values)? })
    }
}
