//! Damage that a running replica repairs: to the files of the state, and what the background check finds.

use synod_node::Write;
use synod_replica::{DamagedFile, Input};
use synod_storage::disk::Disk as _;
use synod_storage::state::{KeyRange, Table};
use synod_storage::{Piece, PieceId};

use super::node::Mail;
use super::plan::Fault;
use super::world::World;

/// A node with such files loses one at one in this many turns of the operator.
const DAMAGE_ONE_IN: u64 = 24;

/// The background check runs at one in this many turns of the operator, so that other reads often come first.
const CHECK_ONE_IN: u64 = 48;

impl World {
    /// Sometimes damages or removes a file of the state. If snapshots copy them, any number of nodes can lose them.
    pub(super) fn damage_chunk(&mut self, node: usize) {
        let is_planned = self.plan.has(Fault::BitFlip) || self.plan.has(Fault::Truncation);
        if !is_planned
            || self.plan.refers_to_files()
            || self.faults_ended
            || !self.random.one_in(DAMAGE_ONE_IN)
        {
            return;
        }
        let state = &self.nodes[node];
        let (disk, dir) = (state.disk.clone(), state.replica_dir.path().join("chunks"));
        let names = if state.working().is_some() { disk.list(&dir).unwrap_or_default() } else { Vec::new() };
        let Some(file) = self.random.pick(&names).map(|name| dir.join(name)) else { return };
        let offset =
            self.random.below(disk.contents(&file).map_or(1, |contents| contents.len().max(1) as u64));
        let done = match self.random.below(3) {
            0 => disk.remove(&file),
            1 => disk.truncate(&file, offset),
            _ => disk.flip_bit(&file, offset, 0),
        };
        self.note(node, format_args!("has damage in {}: {done:?}", file.display()));
        self.nodes[node].has_damaged_values = true;
        if let Some(process) = self.nodes[node].process_mut() {
            process.has_chunk_fault = true;
        }
    }

    /// Damages a value of this node on all nodes at once, except on the one that its hash selects. Each node has intact values that the others need.
    pub(super) fn damage_value(&mut self, node: usize) {
        if !self.plan.damages_values || self.faults_ended {
            return;
        }
        let stored: Vec<_> =
            self.stored_values(node).into_iter().filter(|piece| piece.location().is_some()).collect();
        if stored.is_empty() {
            return;
        }
        let id = stored[self.random.below(stored.len() as u64) as usize].id();
        let keeper = (id.hash % self.nodes.len() as u128) as usize;
        let Some(process) = self.nodes[node].working() else { return };
        let applied = process.replica.machine().applied().log_index;
        let created_by = *self.values_created_by.entry(id.clone()).or_insert(applied);
        // A keeper that restarts without the commit has the value only in an entry, which a snapshot of the leader can replace.
        let is_durable = self.nodes[keeper]
            .working()
            .is_some_and(|process| !process.is_writing && process.logged_commit >= created_by);
        if !is_durable || self.copy_on(keeper, id).is_none_or(|piece| piece.load().is_err()) {
            return;
        }
        for node in (0..self.nodes.len()).filter(|node| *node != keeper) {
            let Some((file, offset)) = self.copy_on(node, id).and_then(|piece| piece.location()) else {
                continue;
            };
            let state = &mut self.nodes[node];
            let path = state.replica_dir.path().join("chunks").join(file.to_string());
            // The last byte of the record, after two lengths and the key.
            let last = offset + 7 + id.key.len() as u64 + u64::from(id.bytes);
            let done = state.disk.flip_bit(&path, last, self.random.below(8) as u8);
            state.has_damaged_values = true;
            self.note(node, format_args!("has damage in {} at {offset}: {done:?}", path.display()));
        }
    }

    /// The values of a node that can be in files.
    pub(super) fn stored_values(&self, node: usize) -> Vec<Piece> {
        let Some(store) = self.nodes[node].working().map(|process| process.replica.machine().store()) else {
            return Vec::new();
        };
        let of_table = |table| {
            store.keys(table, KeyRange::all()).filter_map(move |key| store.piece(table, &key).ok()?)
        };
        [Table::Chunks, Table::Archive, Table::Payloads].into_iter().flat_map(of_table).collect()
    }

    fn copy_on(&self, node: usize, id: &PieceId) -> Option<Piece> {
        let store = self.nodes[node].working()?.replica.machine().store();
        store.piece(id.table, &id.key).ok()?.filter(|piece| piece.id() == id)
    }

    /// Checks the files of a damaged node from time to time, and always when the faults have ended.
    pub(super) fn check_files(&mut self, node: usize) {
        let state = &self.nodes[node];
        let is_suspect = state.working().is_some() && (state.has_damaged_values || state.is_damaged);
        if !is_suspect || !(self.faults_ended || self.random.one_in(CHECK_ONE_IN)) {
            return;
        }
        let dir = state.replica_dir.clone();
        if dir.check_log(&mut |_| {}).is_some() {
            self.push_write(node, Write::AbandonSegments);
            self.arrive(node, None, Mail::Input(Input::Damaged(DamagedFile::Log)));
        }
        self.check_snapshots(node);
        dir.check_chunks(&mut |_| {});
    }

    /// Replaces the damaged snapshots of a node.
    pub(super) fn check_snapshots(&mut self, node: usize) {
        let state = &self.nodes[node];
        let Some(process) = state.working().filter(|_| state.is_damaged) else { return };
        if state.replica_dir.check_snapshots(process.replica.status().snapshot, &mut |_| {}).is_some() {
            self.arrive(node, None, Mail::Input(Input::Damaged(DamagedFile::Snapshot)));
        }
    }
}
