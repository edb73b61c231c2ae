//! `hyperloglog merge`: adds the items of another HyperLogLog.

use synod_proto::hyperloglog::v1::{MergeRequest, MergeResponse};
use synod_types::ErrorCode;

use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome};
use crate::features::sketch;
use crate::records::keys::Record;

impl Apply for MergeRequest {
    type Response = MergeResponse;

    /// Rejects with `Invalid` what no export with the same precision returns. A HyperLogLog without options and items
    /// takes over the precision of the registers.
    fn apply(self, context: &mut Context<'_>) -> Outcome<MergeResponse> {
        let (registers, view) = (self.registers, context.view());
        let is_new = view.get(Record::Header, b"")?.is_none() && !sketch::has_blocks(&view)?;
        let own = super::precision(&view)?;
        let offered = (super::PRECISION_MIN..=super::PRECISION_MAX)
            .find(|precision| registers.len() == 1_usize << *precision);
        let precision = offered.filter(|_| is_new).unwrap_or(own);
        let (len, max) = (1_usize << precision, super::register_max(precision));
        if registers.len() != len || registers.iter().any(|register| *register > max) {
            let message = format!(
                "invalid registers: use {len} bytes, as exported from a hyperloglog with precision {precision}"
            );
            return Err(Failure::rejected(ErrorCode::Invalid, message));
        }
        let values = registers.iter().copied().enumerate().filter(|(_, value)| *value > 0);
        let changed = super::raise(context, values)?;
        if changed && precision != own {
            context.write(Record::Header, b"", &precision)?;
        }
        Ok(MergeResponse { changed })
    }
}
