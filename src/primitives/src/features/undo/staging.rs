//! The state of an undo, and the hidden copy of its primitive.
//!
//! The copy has two numbers like those of [contents](crate::records::contents), so no request can read it. Its timers are
//! records `Deadline` of the primitive itself, and do not fire.

use synod_proto::primitive::v1::undo::{self, Begin};
use synod_proto::primitive::v1::{Create, UndoResponse};
use synod_storage::state::{Fault, StateStore, Table};
use synod_types::{ErrorCode, Limits, SessionId};

use super::merge::Merge;
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::quota;
use crate::records::contents;
use crate::records::keys::Record;

/// The tables in which contents have records.
pub(super) const TABLES: [Table; 4] = [Table::Data, Table::Chunks, Table::Archive, Table::Payloads];

/// No index and no ID of a primitive has this as its highest bit. The number itself has the states of all undos: a small one
/// could be that of contents.
const OWN: u64 = 1 << 62;

/// An undo. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Staging {
    /// The index of the command that began it.
    #[prost(uint64, tag = "1")]
    pub(super) id: u64,
    /// 0 if the session has ended during the merge.
    #[prost(uint64, tag = "2")]
    pub(super) session: u64,
    #[prost(message, required, tag = "3")]
    pub(super) create: Create,
    #[prost(message, required, tag = "4")]
    pub(super) begin: Begin,
    #[prost(message, required, tag = "5")]
    pub(super) response: UndoResponse,
    /// Set from the commit until the end of a merge.
    #[prost(message, optional, tag = "6")]
    pub(super) merge: Option<Merge>,
}

/// Where the records of a copy are.
#[derive(Clone, Copy)]
pub(crate) struct Staged {
    /// Those that the primitive had under its ID.
    pub(crate) own: u64,
    /// Those of its contents. The header of the copy still has the number from the backup.
    pub(crate) contents: u64,
}

impl Staging {
    pub(super) fn read(view: &View<'_>, id: &[u8]) -> Outcome<Option<Self>> {
        view.within(OWN).read(Record::Header, id, "undo")
    }

    pub(super) fn find(view: &View<'_>, id: u64) -> Outcome<Self> {
        let message = "the undo has ended with its session: run it again";
        Self::read(view, &id.to_be_bytes())?.ok_or_else(|| Failure::rejected(ErrorCode::Expired, message))
    }

    pub(super) fn uncommitted(view: &View<'_>, id: u64) -> Outcome<Self> {
        let found = Self::find(view, id)?;
        if found.merge.is_some() || found.response.has_ended {
            return Err(Failure::rejected(ErrorCode::Conflict, "the undo is committed: begin another one"));
        }
        Ok(found)
    }

    pub(super) const fn staged(&self) -> Staged {
        Staged { own: self.id | OWN, contents: self.id }
    }

    pub(super) fn write(&self, context: &mut Context<'_>) -> Outcome<()> {
        Ok(context.within(OWN).write(Record::Header, &self.id.to_be_bytes(), self)?)
    }

    /// Forgets the undo, but not its copy.
    pub(super) fn remove(&self, context: &mut Context<'_>) -> Outcome<()> {
        context.remove_ownership(SessionId(self.session), &self.id.to_be_bytes())?;
        Ok(context.within(OWN).delete(Record::Header, &self.id.to_be_bytes())?)
    }
}

impl Staged {
    pub(super) fn add(
        self,
        store: &mut dyn StateStore,
        limits: &Limits,
        records: Vec<undo::Record>,
    ) -> Outcome<()> {
        for undo::Record { table, in_contents, key, value } in records {
            let is_allowed = |it: &Table| *it as u32 == table && (in_contents || *it == Table::Data);
            let Some(table) = TABLES.into_iter().find(is_allowed).filter(|_| !key.is_empty()) else {
                let message = format!(
                    "a record of the undo has no key, or is for table {table}: use a table with data"
                );
                return Err(Failure::invalid_field("records", message));
            };
            if table == Table::Chunks {
                quota::check_disk_space(&*store, limits, value.len())?;
            }
            let number = if in_contents { self.contents } else { self.own };
            store.put(table, &[&number.to_be_bytes(), &*key].concat(), &value)?;
        }
        Ok(())
    }

    pub(super) fn discard_own(
        self,
        store: &mut dyn StateStore,
        environment: &Environment<'_>,
    ) -> Result<(), Fault> {
        contents::discard(store, environment, self.own.to_be_bytes().to_vec())
    }

    /// Lets timers remove all records.
    pub(super) fn discard_later(
        self,
        store: &mut dyn StateStore,
        environment: &Environment<'_>,
    ) -> Result<(), Fault> {
        [self.own, self.contents]
            .into_iter()
            .try_for_each(|number| contents::discard_later(store, environment, number))
    }
}
