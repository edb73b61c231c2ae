//! Changes of keys. All changes of one command have the same revision.

use bytes::Bytes;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_types::PastFeature;

use super::record::Header;
use super::{age, change_log, history};
use crate::engine::context::{Context, Outcome, View};
use crate::records::keys::Record;

const FORMAT: u8 = 1;

/// The subkey of a key that belongs to a lease.
pub(super) fn of_lease(lease: i64, key: &[u8]) -> Vec<u8> {
    [&lease.to_be_bytes(), key].concat()
}

/// Moves a key from one lease to another. 0 means no lease.
pub(super) fn move_to_lease(contents: &mut Context<'_>, key: &[u8], from: i64, to: i64) -> Outcome<()> {
    if from != to && from != 0 {
        contents.delete(Record::Request, &of_lease(from, key))?;
    }
    if from != to && to != 0 {
        contents.put(Record::Request, &of_lease(to, key), &[FORMAT])?;
    }
    Ok(())
}

/// A command that can change keys. Always end it with [`Writer::finish`] or [`Writer::suspend`].
pub(super) struct Writer<'c, 'a> {
    context: &'c mut Context<'a>,
    pub(super) header: Header,
    /// How many keys this step has changed, and the earlier steps of the same revision.
    changes: u32,
    earlier_changes: u32,
    /// Whether something was stored, so that the keyspace is in use.
    is_used: bool,
}

impl<'c, 'a> Writer<'c, 'a> {
    pub(super) fn new(mut header: Header, context: &'c mut Context<'a>) -> Self {
        if header.contents == 0 {
            header.contents = context.environment.index.get();
        }
        Self { context, header, changes: 0, earlier_changes: 0, is_used: false }
    }

    /// Whether the rest of the keys must be left to a later step.
    pub(super) fn must_pause(&self) -> bool {
        let environment = &self.context.environment;
        self.changes > 0
            && !environment.replays_before(PastFeature::LargeCommands)
            && environment.meter.defers()
            && self.context.is_exhausted()
    }

    /// Stores the changes so far, but not their revision.
    pub(super) fn suspend(mut self) -> Outcome<&'c mut Context<'a>> {
        self.header.unfinished_changes = self.earlier_changes + self.changes;
        self.header.write(self.context)?;
        change_log::pack(&mut self.context.within(self.header.contents))?;
        Ok(self.context)
    }

    /// Continues a long write, instead of working beside it.
    pub(super) const fn resume(mut self) -> Self {
        (self.earlier_changes, self.header.unfinished_changes) = (self.header.unfinished_changes, 0);
        self
    }

    /// Stores the new revision, tells watchers about it, and returns it.
    pub(super) fn finish(mut self) -> Outcome<i64> {
        self.header.revision = self.revision();
        if self.is_used || self.earlier_changes > 0 {
            age::start(self.context, &mut self.header)?;
            self.header.write(self.context)?;
        }
        if self.earlier_changes + self.changes > 0 {
            let mut contents = self.context.within(self.header.contents);
            change_log::complete(&mut contents, self.header.revision, self.changes)?;
            super::emit(self.context, self.header.revision);
        }
        Ok(self.header.revision)
    }

    /// The revision after the changes so far.
    pub(super) fn revision(&self) -> i64 {
        self.header.revision + i64::from(self.earlier_changes + self.changes > 0)
    }

    /// The index of the command.
    pub(super) const fn index(&self) -> u64 {
        self.context.environment.index.get()
    }

    /// Read access to the keys and leases.
    pub(super) fn view(&self) -> View<'_> {
        self.context.view().within(self.header.contents)
    }

    /// Write access to records other than those of keys.
    pub(super) fn contents(&mut self) -> Context<'_> {
        self.is_used = true;
        self.context.within(self.header.contents)
    }

    /// Sets a key that has the version `previous`.
    pub(super) fn put(
        &mut self,
        key: &Bytes,
        value: Bytes,
        lease: i64,
        previous: Option<&KeyValue>,
    ) -> Outcome<()> {
        let revision = self.begin(key, previous)?;
        let mut contents = self.contents();
        move_to_lease(&mut contents, key, previous.map_or(0, |previous| previous.lease), lease)?;
        let item = KeyValue {
            key: Bytes::new(),
            create_revision: previous.map_or(revision, |previous| previous.create_revision),
            mod_revision: revision,
            version: previous.map_or(0, |previous| previous.version) + 1,
            value,
            lease,
        };
        Ok(contents.write(Record::Item, key, &item)?)
    }

    /// Deletes a key.
    pub(super) fn delete(&mut self, previous: &KeyValue) -> Outcome<()> {
        let key = &previous.key;
        let revision = self.begin(key, Some(previous))?;
        let mut contents = self.contents();
        move_to_lease(&mut contents, key, previous.lease, 0)?;
        history::archive_deletion(&mut contents, key, revision)?;
        Ok(contents.delete(Record::Item, key)?)
    }

    /// Records a change, and keeps the previous version. Returns the revision of the change.
    fn begin(&mut self, key: &[u8], previous: Option<&KeyValue>) -> Outcome<i64> {
        let (revision, number) = (self.header.revision + 1, self.earlier_changes + self.changes);
        self.changes += 1;
        let mut contents = self.contents();
        change_log::add(&mut contents, revision, number, key)?;
        if let Some(previous) = previous {
            history::archive(&mut contents, previous)?;
        }
        Ok(revision)
    }
}
