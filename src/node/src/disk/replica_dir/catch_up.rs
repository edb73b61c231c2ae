//! Turns a snapshot of another member into one of this replica.
//!
//! The files of two replicas differ, although their values are equal. So the replica keeps its own files, reads only the values
//! that it lacks from the sender, and saves a snapshot of its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_protocol::SnapshotMetadata;
use synod_replica::machine::Machine;
use synod_replica::{History, SnapshotJob, take_batch};
use synod_storage::snapshot::SnapshotReceiver;
use synod_storage::state::{Fault, FileTables, MemoryStore, StateRead as _, StateStore as _};
use synod_storage::{Piece, open_foreign};
use synod_types::{Error, ErrorCode, MemberId};

use super::{ReplicaDir, ReplicaDirError, check_content};

/// What a replica needs to receive a snapshot without its files.
pub struct CatchUp<'a> {
    /// The member that has sent the snapshot.
    pub sender: MemberId,
    /// The values of the current state, if there is one.
    pub own: Option<OwnValues>,
    /// The space that new values can take.
    pub free_bytes: u64,
    /// Reads pieces from the sender.
    pub read: &'a mut ReadPieces<'a>,
}

/// The values that a replica has before it receives a snapshot.
pub struct OwnValues {
    tables: FileTables,
    /// Its results and events have the payloads of messages that have left the tables.
    history: History,
}

impl OwnValues {
    /// `None` if the state has no tables in files. Cheap.
    pub fn of(machine: &Machine) -> Option<Self> {
        Some(Self { tables: machine.store().files()?.clone(), history: machine.history().clone() })
    }

    /// Completes the results and events of a snapshot whose payloads were damaged on the sender. The snapshot is about to replace
    /// what might be the last intact copy. Returns whether it has added any.
    fn mend(&self, received: &History) -> Result<bool, Error> {
        let mut missing = BTreeMap::<_, Vec<_>>::new();
        for piece in received.pieces().filter(|piece| piece.value().is_none()) {
            missing.entry(piece.id()).or_default().push(piece);
        }
        let stored = Vec::from_iter(missing.keys().filter_map(|id| self.tables.copy_of(id)));
        let mut is_mended = false;
        let mut unreadable = Vec::new();
        for own in stored.iter().chain(self.history.pieces()) {
            let Some(pieces) = missing.get(own.id()) else { continue };
            match own.load() {
                Ok(value) => pieces.iter().for_each(|piece| is_mended |= piece.mend(&value)),
                Err(fault) if fault == own.damage() => {}
                Err(fault) => unreadable.push((pieces, fault)),
            }
        }
        // Faults that are no damage, such as too many open files, can pass.
        match unreadable.iter().find(|(pieces, _)| pieces.iter().any(|piece| piece.value().is_none())) {
            Some((_, fault)) => Err(Error::new(ErrorCode::ResourceExhausted, fault.to_string())),
            None => Ok(is_mended),
        }
    }
}

/// Reads pieces from the member with a peer address. A value is empty if the member has no intact copy.
type ReadPieces<'a> = dyn FnMut(&str, &[Piece]) -> Result<Vec<Bytes>, Error> + 'a;

/// Loads a received snapshot, checks it against the offer, and makes it durable. Returns its size, too.
///
/// # Errors
/// If the snapshot is damaged or does not match the offer, or the disk or the sender fails. Another attempt continues with
/// the values that were read.
pub fn accept_snapshot(
    dir: &ReplicaDir,
    receiver: SnapshotReceiver,
    offered: &SnapshotMetadata,
    of: (&str, u32),
    catch_up: CatchUp<'_>,
) -> Result<(MemoryStore, History, u64), ReplicaDirError> {
    let reader = open_foreign(&receiver)?;
    let (mut store, history) = dir.load_state(&reader)?;
    let has_files = !reader.file_ids().is_empty();
    drop(reader);
    let machine = Machine::load(Box::new(store.clone()), history.clone(), dir.features)?;
    check_content(&machine, offered, of)?;
    // Before anything is durable: a restart would continue from the new snapshot, without the replica's own copies.
    let is_mended = catch_up.own.as_ref().map_or(Ok(false), |own| own.mend(&history))?;
    if !has_files && !is_mended {
        let file = receiver.finish()?;
        dir.findings.lock().snapshots.remove(&file.id);
        return Ok((store, history, file.bytes));
    }
    drop(receiver);
    if !has_files {
        let bytes = save(dir, offered, &store, &history)?;
        return Ok((store, history, bytes));
    }
    let sender = machine.members().get(catch_up.sender).map(|member| member.peer_address.clone());
    let sender = sender
        .ok_or_else(|| Error::new(ErrorCode::Unavailable, "the sender is not a member in its snapshot"))?;
    let read = |pieces: &[Piece]| (catch_up.read)(&sender, pieces);

    let (target, hash) = (store.files().cloned().unwrap_or_default(), store.hash());
    let resumed = dir.unfinished_transfer.lock().take().map(|(_, tables)| tables);
    let empty = dir.new_store()?.files().cloned().unwrap_or_default();
    let mut own = resumed.or(catch_up.own.map(|own| own.tables)).unwrap_or(empty);
    if let Err(error) = complete(&mut own, &target, catch_up.free_bytes, read) {
        *dir.unfinished_transfer.lock() = Some((offered.index, own));
        return Err(dir.chunks.take_load_error().map_or(error, Into::into));
    }
    store.set_file_tables(own)?;
    if store.hash() != hash {
        return Err(Fault::new("the state differs from the snapshot that was received".to_owned()).into());
    }
    let bytes = save(dir, offered, &store, &history)?;
    Ok((store, history, bytes))
}

/// Saves a snapshot of this replica's own, and returns its size.
fn save(
    dir: &ReplicaDir,
    offered: &SnapshotMetadata,
    store: &MemoryStore,
    history: &History,
) -> Result<u64, ReplicaDirError> {
    let job = SnapshotJob { metadata: offered.clone(), state: store.snapshot(), history: history.clone() };
    Ok(dir.save(job, false, || {}).map_err(ReplicaDirError::of_saving)?)
}

/// Gives the tables the content of `target`.
fn complete(
    own: &mut FileTables,
    target: &FileTables,
    free_bytes: u64,
    mut read: impl FnMut(&[Piece]) -> Result<Vec<Bytes>, Error>,
) -> Result<(), ReplicaDirError> {
    own.keep_common(target)?;
    if own
        .lacking(target)
        .map(|piece| piece.map(|piece| u64::from(piece.id().bytes)))
        .sum::<Result<u64, _>>()?
        > free_bytes
    {
        own.remove_other_files()?;
    }
    // The sum has found no fault.
    let mut lacking = own.lacking(target).flatten();
    loop {
        let batch = take_batch(&mut lacking);
        if batch.is_empty() {
            return Ok(());
        }
        let wanted: Vec<_> = batch.iter().filter(|piece| piece.location().is_some()).cloned().collect();
        if !wanted.is_empty() {
            for (piece, value) in wanted.iter().zip(read(&wanted)?) {
                piece.mend(&value);
            }
        }
        batch.iter().try_for_each(|piece| own.add(piece))?;
    }
}
