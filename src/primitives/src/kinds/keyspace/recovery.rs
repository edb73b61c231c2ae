//! The gap in the revisions after a [recovery](crate::engine::recovery).
//!
//! Everything before the end of the gap counts as compacted. So a client that has seen a lost revision cannot continue its watch,
//! and reads all keys again.

use super::compact;
use super::record::Header;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::recovery::{self, Gap};

/// Skips the revisions that lost entries might have issued.
pub(crate) fn skip_revisions(context: &mut Context<'_>, gap: Gap) -> Outcome<()> {
    // Without a limit on the work, one step is enough.
    super::long_write::step(context)?;
    let header = Header::read(&context.view())?;
    let header = header.after_gap(gap.after(header.revision.unsigned_abs()), gap.after(header.auth_revision));
    if header.contents == 0 { header.write(context) } else { compact::start(context, header) }
}

impl Header {
    /// The header of a keyspace that was never written.
    pub(super) fn unused(view: &View<'_>) -> Outcome<Self> {
        let floor = recovery::floor(view)?;
        Ok(Self::default().after_gap(floor, floor))
    }

    fn after_gap(self, revision: u64, auth_revision: u64) -> Self {
        let revision = i64::try_from(revision).unwrap_or(i64::MAX);
        Self { revision, compacted: revision, auth_revision, ..self }
    }
}
