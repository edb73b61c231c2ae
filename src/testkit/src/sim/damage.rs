//! Damage that a running replica repairs: to the files of the state, and what the background check finds.
//! It corresponds to the repairs of the server.

use synod_node::{ReplicaDirError, Write};
use synod_replica::{DamagedFile, Input};
use synod_storage::disk::Disk as _;
use synod_storage::snapshot::SnapshotError;
use synod_types::Error;

use super::invariants::{Check, Violation};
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
        if let Some(process) = self.nodes[node].process_mut() {
            process.has_chunk_fault = true;
        }
    }

    /// Checks the files of a damaged node from time to time, and always when the faults have ended.
    pub(super) fn check_files(&mut self, node: usize) {
        let state = &self.nodes[node];
        let Some(process) = state.working() else { return };
        let is_suspect = process.has_chunk_fault || state.is_damaged;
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
        if let Some(damage) = dir.chunk_damage() {
            self.kill(node, &format!("to rebuild its files: {damage}"));
        }
    }

    /// Replaces the damaged snapshots of a node.
    pub(super) fn check_snapshots(&mut self, node: usize) {
        let state = &self.nodes[node];
        let Some(process) = state.working().filter(|_| state.is_damaged) else { return };
        if state.replica_dir.check_snapshots(process.replica.status().snapshot, &mut |_| {}).is_some() {
            self.arrive(node, None, Mail::Input(Input::Damaged(DamagedFile::Snapshot)));
        }
    }

    /// Checks that a replica does not try again to save a state that it cannot read. Its log would grow without bound.
    pub(super) fn check_saved(&mut self, node: usize, saved: &Result<u64, ReplicaDirError>) -> Check {
        let Err(ReplicaDirError::Snapshot(SnapshotError::State(fault))) = saved else { return Ok(()) };
        self.check_failure(node, &Error::from(fault.clone()))?;
        let Some(process) = self.nodes[node].process_mut() else { return Ok(()) };
        process.has_chunk_fault = true;
        if std::mem::replace(&mut process.has_unreadable_state, true) {
            let what = format!("node-{node} tries again to save a state that it cannot read: {fault}");
            return Err(Violation::new("damage heals", what));
        }
        Ok(())
    }
}
