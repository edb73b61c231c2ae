//! How the tables of a replica become those of a snapshot of another one. It keeps its own files, and adds only the values that
//! it lacks. So it neither receives nor stores a value twice, however the files of the two differ.

use std::collections::BTreeSet;

use super::place::{Place, Record};
use super::segments::damaged_in_memory;
use super::stored::FileTables;
use crate::disk;
use crate::state::{Fault, KeyRange, Piece, PieceId};

impl FileTables {
    /// Removes the pairs that `target` does not have.
    ///
    /// # Errors
    /// [`Fault`] if the index is damaged.
    pub fn keep_common(&mut self, target: &Self) -> Result<(), Fault> {
        for (own, target) in self.all().map(Clone::clone).into_iter().zip(target.all()) {
            for (key, place) in own.index.ascending(KeyRange::all()) {
                if Place::decode(place).map(|place| place.hash(own.table, &key)) != target.hash_of(&key) {
                    self.get_mut(own.table).replace(&key, None)?;
                }
            }
        }
        Ok(())
    }

    /// The copy that these tables have of a piece. It can be damaged.
    pub fn copy_of(&self, id: &PieceId) -> Option<Piece> {
        self.get(id.table).piece(&id.key).ok().flatten().filter(|own| own.id() == id)
    }

    /// The pieces of `target` whose keys these tables do not have.
    pub fn lacking(&self, target: &Self) -> impl Iterator<Item = Result<Piece, Fault>> + use<> {
        let tables = self.all().map(Clone::clone).into_iter().zip(target.all().map(Clone::clone));
        tables.flat_map(|(own, target)| target.into_pieces(move |key, _| own.index.get(key).is_none()))
    }

    /// Adds a piece. If it is not in memory, it counts as damaged until it is repaired.
    ///
    /// # Errors
    /// [`Fault`] if the value cannot be written.
    pub fn add(&mut self, piece: &Piece) -> Result<(), Fault> {
        let (id, table) = (piece.id(), self.get_mut(piece.id().table));
        if let Some(value) = piece.value() {
            return table.replace(&id.key, Some(&value)).map(drop);
        }
        let position = table.segments.append_hole(&id.key, id.bytes).ok_or_else(damaged_in_memory)?;
        table
            .set(&id.key, Some(Place::Record(Record { position, value_bytes: id.bytes, hash: id.hash })))
            .map(drop)
    }

    /// Removes all other files of the directory, although earlier states and snapshots still refer to them. Only for
    /// the values that a committed state no longer has, if their space is needed to reach that state.
    ///
    /// # Errors
    /// Disk errors.
    pub fn remove_other_files(&self) -> disk::Result<()> {
        let segments = self.all().into_iter().flat_map(|table| table.segments.all());
        let kept: BTreeSet<_> = segments.filter_map(|(_, segment)| Some(segment.file()?.id())).collect();
        self.dir().map_or(Ok(()), |dir| dir.remove_all_but(&kept))
    }
}
