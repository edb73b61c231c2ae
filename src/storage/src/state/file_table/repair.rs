//! Changes of the layout of the files: the repair of damaged ones, and the return of unused space. They change no content, so
//! each replica makes them by itself.

use super::place::Place;
use super::stored::FileTables;
use crate::state::{Fault, Piece};

/// The space of the tables with files, in bytes. It differs between replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileUsage {
    /// All segments, including the records that were removed.
    pub stored_bytes: u64,
    /// The part of it that can be in memory. Snapshots copy it.
    pub recent_bytes: u64,
    /// The part of [`StateRead::bytes`](crate::state::StateRead::bytes) that is in these segments.
    pub archived_bytes: u64,
}

impl FileTables {
    /// Whether a read can access the disk.
    pub fn has_files(&self) -> bool {
        self.dir().is_some_and(crate::state::ChunkDir::has_files)
    }

    /// The space of the segments.
    pub fn usage(&self) -> FileUsage {
        let sum = |of: fn([u64; 3]) -> u64| self.all().iter().map(|table| of(table.segments.sizes())).sum();
        let [_, _, archived_bytes] = self.archive.segments.sizes();
        FileUsage {
            stored_bytes: sum(|[all, ..]| all),
            recent_bytes: sum(|[_, recent, _]| recent),
            archived_bytes,
        }
    }

    /// Moves the values of one sparse segment, which can read its file. Returns whether there was one.
    ///
    /// # Errors
    /// [`Fault`] if the values cannot be written.
    pub fn reclaim(&mut self, is_space_short: bool) -> Result<bool, Fault> {
        Ok(self.payloads.reclaim(is_space_short)?
            || self.chunks.reclaim(is_space_short)?
            || self.archive.reclaim(is_space_short)?)
    }

    /// Whether a file of a state in this directory is known to be damaged.
    pub fn has_damage(&self) -> bool {
        self.dir().is_some_and(|dir| dir.damage().is_some())
    }

    /// All values in the files that are known to be damaged. Most of them can be intact. The iterator passes the
    /// whole index of a table with such a file, so use it on another thread.
    pub fn suspects(&self) -> impl Iterator<Item = Piece> + Send + use<> {
        let tables = self.all().map(Clone::clone).into_iter().filter_map(|table| {
            let segments = Some(table.segments.suspects()).filter(|segments| !segments.is_empty())?;
            Some(table.into_pieces(move |_, place| {
                let Place::Record(record) = place else { return false };
                let segment =
                    segments.get(segments.partition_point(|segment| segment.end <= record.position));
                segment.is_some_and(|segment| segment.contains(&record.position))
            }))
        });
        tables.flatten().filter_map(Result::ok)
    }

    /// Writes a piece again that is in memory now, if this state has it in a damaged file. Returns whether it has.
    ///
    /// # Errors
    /// [`Fault`] if the value cannot be written.
    pub fn rewrite(&mut self, piece: &Piece) -> Result<bool, Fault> {
        let (id, table) = (piece.id(), self.get_mut(piece.id().table));
        let is_needed = table.piece(&id.key)?.is_some_and(|own| own.id() == id && own.is_suspect());
        piece
            .value()
            .filter(|_| is_needed)
            .map_or(Ok(false), |value| Ok(table.append(&id.key, &value)?.is_some()))
    }
}
