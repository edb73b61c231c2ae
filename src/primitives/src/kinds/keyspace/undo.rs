//! How a keyspace returns in an [undo](crate::features::undo).
//!
//! One that was never written gets the whole copy, and skips revisions as after a restore. Any other gets each key in a new
//! revision. It keeps its users and leases, and the keys of these leases: they can be locks that a client holds.

use bytes::Bytes;
use synod_proto::keyspace::v1::Options;
use synod_types::ErrorCode;

use super::record::{Header, Lease};
use super::write::Writer;
use super::{Keyspace, compact, history, import, long_write, recovery};
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::features::undo::Staged;
use crate::features::undo::merge::{Index, Keys, Step, Taken};
use crate::features::undo::swap::Whole;
use crate::features::undo::times::{Shift, Times, Translate, Translation};
use crate::records::keys::Record;

impl Whole for Keyspace {
    fn has_data(&self, view: &View<'_>) -> Outcome<bool> {
        if view.contains(Record::Header, import::SUBKEY) {
            return Err(Failure::rejected(
                ErrorCode::Conflict,
                "an import fills the keyspace: wait until it has ended",
            ));
        }
        Ok(Header::writable(view)?.contents != 0)
    }

    fn last_number(&self, view: &View<'_>) -> Outcome<u64> {
        Ok(Header::read(view)?.revision.unsigned_abs())
    }

    fn arrive(&self, context: &mut Context<'_>, last_number: u64) -> Outcome<()> {
        let header = Header::read(&context.view())?;
        let revision = header.revision.max(last_number.cast_signed());
        let users_index = context.version().get();
        let header = recovery::skipped(context, Header { revision, users_index, ..header })?;
        super::emit(context, header.revision);
        if header.contents == 0 { header.write(context) } else { compact::start(context, header) }
    }
}

impl Keys for Keyspace {
    fn index(&self) -> Index {
        Index::Contents(&[Record::Item])
    }

    fn begin(&self, context: &mut Context<'_>, _: Staged, replace: bool) -> Outcome<u64> {
        // The header has a copy of the options that were replaced.
        if replace && context.options()?.is_none() {
            compact::configure(context, Options::default())?;
        }
        self.last_number(&context.view())
    }

    fn version(&self, view: &View<'_>, key: &[u8]) -> Outcome<Option<u64>> {
        let header = Header::writable(view)?;
        long_write::check_idle(&header)?;
        let found = history::current(&view.within(header.contents), key)?;
        Ok(found.map(|found| if found.lease == 0 { found.mod_revision.unsigned_abs() } else { u64::MAX }))
    }

    fn remove(&self, context: &mut Context<'_>, key: &[u8]) -> Outcome<()> {
        let mut writer = Writer::new(Header::read(&context.view())?, context);
        history::current(&writer.view(), key)?.map_or(Ok(()), |found| writer.delete(&found))?;
        writer.finish().map(drop)
    }

    fn take(&self, context: &mut Context<'_>, step: &Step<'_>) -> Outcome<Taken> {
        let copy = history::current(&context.view().within(step.staged.contents), step.key)?;
        let Some(copy) = copy.filter(|copy| copy.lease == 0) else { return Ok(Taken::Leased) };
        let mut writer = Writer::new(Header::read(&context.view())?, context);
        let found = history::current(&writer.view(), step.key)?;
        writer.put(&Bytes::copy_from_slice(step.key), copy.value, 0, found.as_ref())?;
        writer.finish().map(|_| Taken::Restored)
    }
}

impl Times for Keyspace {
    fn translate(&self, copy: &mut Translation) -> Outcome<()> {
        copy.header::<Header>()?;
        copy.content::<Lease>(Record::Holder)
    }
}

impl Translate for Header {
    fn translate(&mut self, shift: Shift) {
        self.compaction.translate(shift);
        self.aging.translate(shift);
        self.leases_restarted_ms.translate(shift);
    }
}

impl Translate for Lease {
    fn translate(&mut self, shift: Shift) {
        self.renewed_ms.translate(shift);
        self.timer.translate(shift);
    }
}
