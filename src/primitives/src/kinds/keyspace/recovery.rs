//! The gap in the revisions after a [recovery](crate::engine::recovery).
//!
//! Everything before the end of the gap counts as compacted. So a client that has seen a lost revision cannot continue its watch,
//! and reads all keys again.

use super::compact;
use super::record::Header;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::recovery::{Gap, epoch};

/// Skips the revisions that lost entries might have issued.
pub(crate) fn skip_revisions(context: &mut Context<'_>, gap: Gap) -> Outcome<()> {
    // Without a limit on the work, one step is enough.
    super::long_write::step(context)?;
    super::import::after_gap(context)?;
    let header = Header::read(&context.view())?;
    let revision = gap.after_revision(header.revision.unsigned_abs());
    let header = header.after_gap(revision, gap.after_revision(header.auth_revision));
    if header.contents == 0 { header.write(context) } else { compact::start(context, header) }
}

/// A header of unknown age, after all revisions that can have followed it.
pub(super) fn skipped(context: &mut Context<'_>, header: Header) -> Outcome<Header> {
    let view = context.view();
    let revision = epoch::bumped(&view, header.revision.unsigned_abs())?;
    Ok(header.after_gap(revision, epoch::bumped(&view, header.auth_revision)?))
}

impl Header {
    /// The header of a keyspace that was never written.
    pub(super) fn unused(view: &View<'_>) -> Outcome<Self> {
        let floor = epoch::revision_floor(view)?;
        Ok(Self::default().after_gap(floor, floor))
    }

    /// The header of an unused keyspace without its provisional revisions.
    pub(super) fn for_import(self, view: &View<'_>) -> Outcome<Self> {
        if !self.is_provisional {
            return Ok(self);
        }
        let floor = epoch::revision_floor(view)?;
        Ok(Self { is_provisional: false, ..self.after_gap(floor, floor) })
    }

    fn after_gap(self, revision: u64, auth_revision: u64) -> Self {
        let revision = i64::try_from(revision).unwrap_or(i64::MAX);
        Self { revision, compacted: revision, auth_revision, ..self }
    }
}
