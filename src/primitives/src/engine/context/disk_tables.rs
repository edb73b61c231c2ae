//! Writes to the tables `Chunks` and `Archive`, whose values can be on disk.

use prost::Message;
use synod_storage::state::{Fault, Table};

use super::{Context, encode};
use crate::records::{contents, keys};

impl Context<'_> {
    /// Sets a chunk of a content.
    pub(crate) fn put_chunk(&mut self, content: u64, number: u64, data: &[u8]) -> Result<(), Fault> {
        self.store.put(Table::Chunks, &keys::chunk(self.records, content, number), data).map(drop)
    }

    /// Removes all chunks of a content, however many there are. Later reads can still find them.
    pub(crate) fn discard_chunks(&mut self, content: u64) -> Result<(), Fault> {
        let prefix = keys::chunks_of(self.records, content);
        contents::discard_chunks(self.store, &self.environment, prefix)
    }

    /// Removes the chunks of all contents.
    pub(crate) fn discard_all_chunks(&mut self) -> Result<(), Fault> {
        contents::discard_chunks(self.store, &self.environment, self.records.get().to_be_bytes().to_vec())
    }

    /// Sets a structured record in the table `Archive`.
    pub(crate) fn archive(&mut self, key: &[u8], message: &impl Message) -> Result<(), Fault> {
        self.put_archived(key, &encode(message))
    }

    /// Sets a record in the table `Archive`. The value must start with a format byte.
    pub(crate) fn put_archived(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.store.put(Table::Archive, key, value).map(drop)
    }

    /// Removes a record of the table `Archive`.
    pub(crate) fn delete_archived(&mut self, key: &[u8]) -> Result<(), Fault> {
        self.store.delete(Table::Archive, key).map(drop)
    }

    /// Removes all records of `contents` in the table `Archive`, however many there are.
    pub(crate) fn discard_archived(&mut self, contents: u64) -> Result<(), Fault> {
        contents::discard_archived(self.store, &self.environment, contents.to_be_bytes().to_vec())
    }
}
