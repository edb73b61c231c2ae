//! The directory of a replica: its identity, log and snapshots, and how they change when the replica is bootstrapped,
//! joins, starts, or saves a snapshot.
//!
//! ```text
//!  <data>/replicas/<namespace>/<group>/<partition>/
//!      identity        member ID, and whether the replica has data
//!      protocol        name of the replication protocol; can be missing for Raft
//!      backup          names the backup that has begun in a directory, if there is one
//!      log/            the write-ahead log
//!      snapshots/      the newest two snapshots
//!      chunks/         objects, past versions and messages; durable if a snapshot refers to them
//! ```
//!
//! Everything here is synchronous and accesses files through a [`Disk`], so the simulator runs the same code.

mod catch_up;
mod damage;
mod long_log;
mod recovery;
mod versions;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use synod_protocol::{HardState, SnapshotMetadata, Start};
use synod_replica::machine::{Machine, migration};
use synod_replica::{
    BootstrapConfiguration, Features, History, PersistedState, Replayed, SnapshotJob, recover,
};
use synod_storage::disk::{Disk, DiskError, DiskErrorKind, Operation};
use synod_storage::identity::{Identity, IdentityError, Stage};
use synod_storage::snapshot::{
    Newest, Progress, SectionSink, SnapshotError, SnapshotId, SnapshotMeta, SnapshotReader, SnapshotStore,
};
use synod_storage::state::{
    ChunkDir, Fault, FileTables, FileThresholds, MemoryStore, StateSnapshot, StateStore as _,
};
use synod_storage::wal::{self, Batch, SnapshotMark, Wal, WalError, WalOptions};
use synod_storage::{DamagedFiles, newest_despite_files, preload_newest};
use synod_types::{Error, ErrorCode, LogIndex, MemberId, Random};

pub use self::catch_up::{CatchUp, OwnValues, accept_snapshot};
use self::damage::Findings;
pub(crate) use self::long_log::BYTES_MAX as LOG_BYTES_MAX;
use crate::disk::log::from_record;
use crate::disk::offer_delays::OfferDelays;

/// Numbers of the snapshot sections that contain the history, the payloads of its events and of results, and what it has dropped.
const HISTORY_SECTION: u8 = 128;
const PAYLOADS_SECTION: u8 = 129;
const DROPPED_SECTION: u8 = 130;

/// Number of bytes of a snapshot that are written per step. The writer can pause between steps.
const SNAPSHOT_STEP_BYTES: u64 = 1 << 20;

/// The name of the directory with the log.
pub(crate) const LOG: &str = "log";

/// The name of the directory with the files of the state.
const CHUNKS: &str = "chunks";

/// Number of snapshots to keep.
const SNAPSHOTS_KEPT: usize = 2;

/// The reason why the directory of a replica cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaDirError {
    /// The identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The write-ahead log failed.
    #[error(transparent)]
    Log(#[from] WalError),
    /// A snapshot failed.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The state in a snapshot is invalid.
    #[error(transparent)]
    State(#[from] Fault),
    /// The files contradict each other, or are not what the caller expects.
    #[error(transparent)]
    Inconsistent(#[from] Error),
}

impl From<ReplicaDirError> for Error {
    fn from(error: ReplicaDirError) -> Self {
        match error {
            ReplicaDirError::Inconsistent(error) => error,
            ReplicaDirError::Log(WalError::Disk(disk)) if disk.kind == DiskErrorKind::Locked => {
                Self::new(ErrorCode::Unavailable, disk.to_string())
            }
            ReplicaDirError::Log(WalError::Disk(disk) | WalError::Poisoned { cause: disk })
            | ReplicaDirError::Disk(disk)
            | ReplicaDirError::Identity(IdentityError::Disk(disk))
            | ReplicaDirError::Snapshot(SnapshotError::Disk(disk)) => disk_failure(&disk),
            ReplicaDirError::Log(WalError::NewerVersion { segment: path, found, .. })
            | ReplicaDirError::Identity(IdentityError::NewerVersion { path, found })
            | ReplicaDirError::Snapshot(SnapshotError::NewerVersion { path, found }) => {
                // The path is last, because status messages are truncated.
                let file = path.display();
                let message = format!(
                    "data of a newer version ({found}): update Synod on this node to read \"{file}\""
                );
                Self::new(ErrorCode::NotSupported, message)
            }
            ReplicaDirError::Snapshot(SnapshotError::OlderVersion { .. }) => Self::new(
                ErrorCode::NotSupported,
                format!("{error}: no release wrote this format, so run the build that did"),
            ),
            other => Self::new(ErrorCode::Corrupt, other.to_string()),
        }
    }
}

impl ReplicaDirError {
    /// The error for [`Input::SnapshotSaved`](synod_replica::Input::SnapshotSaved). It is permanent only if the memory is damaged: files are repaired.
    pub fn of_saving(self) -> Error {
        match self {
            Self::Snapshot(SnapshotError::State(fault)) if !fault.is_of_file() => fault.into(),
            other => Error::new(ErrorCode::ResourceExhausted, other.to_string()),
        }
    }
}

/// Only lost data is [`ErrorCode::Corrupt`]: a new member would not repair a disk that cannot write.
fn disk_failure(error: &DiskError) -> Error {
    if is_disk_full(error) {
        return Error::new(ErrorCode::ResourceExhausted, format!("the disk is full: {error}"));
    }
    if error.is_damage() {
        return Error::new(ErrorCode::Corrupt, error.to_string());
    }
    Error::new(ErrorCode::Internal, format!("the disk failed: {error}"))
}

/// Whether a full disk is the only problem, so that reopening the files finds all acknowledged data. This does not hold
/// for a failed sync: data that was not written can still be readable, and disappear in the next crash.
fn is_disk_full(error: &DiskError) -> bool {
    error.kind == DiskErrorKind::NoSpace
        && !matches!(error.operation, Operation::SyncData | Operation::SyncDir)
}

/// Everything that a replica needs to start.
pub struct Opened {
    /// The log, open for writing.
    pub wal: Wal,
    /// The state as of `start.snapshot`. That is `snapshot`, unless [`restart`] has replayed entries.
    pub machine: Machine,
    /// The initial state of the Raft protocol.
    pub start: Start,
    /// Log position and membership of the newest snapshot.
    pub snapshot: SnapshotMetadata,
    /// Size of the newest snapshot, in bytes.
    pub snapshot_bytes: u64,
}

/// The directory of one replica.
pub struct ReplicaDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    segment_bytes: u64,
    first_segment_bytes: u64,
    /// Maximum size of the log entries that are in memory when a replica starts.
    log_bytes_max: u64,
    features: Features,
    /// Opened only once, because opening deletes unfinished files.
    snapshots: Mutex<Option<Arc<SnapshotStore>>>,
    chunks: Arc<ChunkDir>,
    /// Held while a snapshot is saved. That can outlast the replica that has started it.
    saving: Mutex<()>,
    findings: Mutex<Findings>,
    /// Whether the next snapshots must save space.
    is_space_short: AtomicBool,
    unfinished_transfer: Mutex<Option<(LogIndex, FileTables)>>,
    pub(super) offer_delays: Mutex<OfferDelays>,
}

impl ReplicaDir {
    /// The directory of a replica at `path`, for a version of Synod with these features. Does not access the disk yet.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, segment_bytes: u64, features: Features) -> Self {
        let (log_bytes_max, snapshots) = (long_log::BYTES_MAX, Mutex::new(None));
        let (saving, findings) = (Mutex::default(), Mutex::default());
        let chunks = ChunkDir::new(disk.clone(), path.join(CHUNKS), FileThresholds::default());
        Self {
            disk,
            path,
            segment_bytes,
            first_segment_bytes: segment_bytes,
            log_bytes_max,
            features,
            snapshots,
            chunks,
            saving,
            findings,
            is_space_short: AtomicBool::new(false),
            unfinished_transfer: Mutex::default(),
            offer_delays: Mutex::default(),
        }
    }

    /// Sets the sizes from which values of the state are on the disk instead of in memory.
    #[must_use]
    pub fn with_file_thresholds(self, thresholds: FileThresholds) -> Self {
        let chunks = ChunkDir::new(self.disk.clone(), self.path.join(CHUNKS), thresholds);
        Self { chunks, snapshots: Mutex::new(None), ..self }
    }

    /// Starts new logs with a segment of at most this size.
    pub(crate) fn with_first_segment(self, bytes: u64) -> Self {
        Self { first_segment_bytes: bytes.min(self.segment_bytes), ..self }
    }

    /// An empty state.
    pub(crate) fn new_store(&self) -> Result<MemoryStore, ReplicaDirError> {
        // This removes the files that an earlier process has left.
        self.snapshots()?;
        Ok(MemoryStore::with_chunks_in(self.chunks.clone()))
    }

    /// The snapshots, without any change of the directory. `None` if there is no directory for them.
    fn inspect_snapshots(&self) -> Result<Option<SnapshotStore>, SnapshotError> {
        let store = SnapshotStore::inspect(self.disk.clone(), &self.snapshot_dir())?;
        Ok(store.map(|store| store.with_chunks(self.chunks.clone())))
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The identity of the replica. `None` if the directory is new or was wiped.
    ///
    /// # Errors
    /// If the identity is unreadable.
    pub fn identity(&self) -> Result<Option<Identity>, ReplicaDirError> {
        if !self.disk.exists(&self.path)? {
            return Ok(None);
        }
        Ok(Identity::read(&*self.disk, &self.path)?)
    }

    /// Creates a new identity on a node and makes it durable. The replica then waits to be bootstrapped or to receive a
    /// snapshot.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn prepare(
        &self,
        node: &str,
        group: &str,
        partition: u32,
        random: &mut dyn Random,
    ) -> Result<Identity, ReplicaDirError> {
        let (node, group, partition) = (node.to_owned(), group.to_owned(), partition.into());
        let identity =
            Identity { node, group, partition, member: new_member_id(random), stage: Stage::Waiting };
        self.disk.create_dir_all(&self.path)?;
        identity.write(&*self.disk, &self.path)?;
        Ok(identity)
    }

    /// Writes the initial state of a partition and makes it durable. Replaces the files of earlier attempts: a waiting
    /// replica has not taken part in anything yet.
    ///
    /// # Errors
    /// If the disk fails. The replica is still waiting then.
    pub fn bootstrap(
        &self,
        identity: &Identity,
        bootstrap_configuration: &BootstrapConfiguration,
        random: &mut dyn Random,
    ) -> Result<(), ReplicaDirError> {
        let mut store = MemoryStore::default();
        bootstrap_configuration.write(&mut store)?;
        self.bootstrap_with(identity, bootstrap_configuration.metadata(), store.snapshot(), random)
    }

    /// As [`ReplicaDir::bootstrap`], with any initial state.
    pub(crate) fn bootstrap_with(
        &self,
        identity: &Identity,
        metadata: SnapshotMetadata,
        state: Box<dyn StateSnapshot>,
        random: &mut dyn Random,
    ) -> Result<(), ReplicaDirError> {
        self.clear()?;
        let job = SnapshotJob { metadata: metadata.clone(), state, history: History::default() };
        self.save_snapshot(job, || {})?;
        self.start_log(identity, &metadata, random)
    }

    /// Adopts the first snapshot of a joining replica, durably. From now on, the replica has data.
    ///
    /// # Errors
    /// If the disk fails. The replica is still waiting then.
    pub fn join(
        &self,
        identity: &Identity,
        metadata: &SnapshotMetadata,
        random: &mut dyn Random,
    ) -> Result<(), ReplicaDirError> {
        self.clear_log()?;
        self.start_log(identity, metadata, random)
    }

    /// Creates a log that starts after an existing snapshot, then records in the identity that the replica has data.
    fn start_log(
        &self,
        identity: &Identity,
        metadata: &SnapshotMetadata,
        random: &mut dyn Random,
    ) -> Result<(), ReplicaDirError> {
        let (disk, options) = (self.disk.clone(), self.wal_options(identity.member));
        let mut wal =
            Wal::create_small(disk, &self.log_dir(), random.next_u64(), self.first_segment_bytes, options)?;
        let mark = SnapshotMark { index: metadata.index, term: metadata.term };
        wal.append(&Batch { snapshot_mark: Some(mark), ..Batch::default() })?;
        wal.seal()?;
        let settled = Identity { stage: Stage::HoldsData, ..identity.clone() };
        settled.write(&*self.disk, &self.path)?;
        Ok(())
    }

    /// Deletes everything, durably. The identity goes last, so that a partly deleted directory never looks
    /// uninitialized.
    ///
    /// # Errors
    /// If the disk fails. Some files can be deleted already.
    pub fn discard(&self) -> Result<(), ReplicaDirError> {
        self.forget_replica();
        self.clear()?;
        Identity::remove(&*self.disk, &self.path)?;
        Ok(())
    }

    /// Deletes the log and all snapshots.
    fn clear(&self) -> Result<(), ReplicaDirError> {
        self.clear_log()?;
        let snapshots = self.snapshots()?;
        // The directory is gone if it was set aside.
        if self.disk.exists(&self.snapshot_dir())? {
            snapshots.prune(0)?;
        }
        Ok(())
    }

    fn clear_log(&self) -> Result<(), ReplicaDirError> {
        let dir = self.log_dir();
        if self.disk.exists(&dir)? {
            for name in self.disk.list(&dir)? {
                self.disk.remove(&dir.join(name))?;
            }
            self.disk.sync_dir(&dir)?;
        }
        Ok(())
    }

    /// Reads everything that a replica with data needs to start.
    ///
    /// # Errors
    /// If durable data is damaged or missing. The replica must not take part then, and must be replaced. If the
    /// data has an unknown version, no file is changed.
    pub fn open(&self, identity: &Identity) -> Result<Opened, ReplicaDirError> {
        let (opened, replayed) = restart(self, identity, self.log_bytes_max)?;
        self.save_replayed(opened, replayed)
    }

    fn read(
        &self,
        identity: &Identity,
        log_bytes_max: u64,
        files: DamagedFiles,
    ) -> Result<(Opened, Replayed), ReplicaDirError> {
        self.check_versions()?;
        let empty = MemoryStore::with_chunks_in(self.chunks.clone());
        let (newest, preloaded) = match self.inspect_snapshots()? {
            Some(snapshots) => preload_newest(&snapshots, &empty, files)?,
            None => (Newest { reader: None, damaged: Vec::new() }, None),
        };
        newest.damaged.iter().for_each(|(id, error)| drop(self.note_snapshot(*id, error)));
        let is_unmigrated = newest.reader.as_ref().map(|reader| self.check_snapshot(reader)).transpose()?;
        let after = newest.reader.as_ref().map_or(LogIndex(0), |reader| reader.meta().id.index);
        let options = self.replay_options(identity, after, log_bytes_max);
        let (mut wal, recovered, backlog) =
            Wal::open_with_backlog(self.disk.clone(), &self.log_dir(), options, |log| {
                if is_unmigrated == Some(false) { self.check_entries(log, after) } else { Ok(()) }
            })?;
        // This version knows the files, so it can remove the unfinished ones.
        self.snapshots()?;
        let Some((reader, preloaded)) = newest.reader.zip(preloaded) else {
            let why = newest
                .damaged
                .first()
                .map_or("there is no snapshot".to_owned(), |(_, error)| error.to_string());
            return Err(Error::new(ErrorCode::Corrupt, why).into());
        };
        let (store, history) = self.load_with(&reader, |section| preloaded.finish(&reader, section))?;
        let machine = Machine::load(Box::new(store), history, self.features)?;
        let snapshot_bytes = reader.file().bytes;
        let snapshot = metadata_of(&machine);
        let incomplete_from = recovered.incomplete_from;
        let persisted = PersistedState {
            snapshot: Some(snapshot.clone()),
            hard_state: Some(hard_state(recovered.hard_state)),
            snapshot_mark: recovered.snapshot_mark.map(|mark| (mark.index, mark.term)),
            entries: recovered.entries.into_iter().map(from_record).collect(),
        };
        let recovered = recover(persisted)?;
        if recovered.reset_log {
            let mark = SnapshotMark { index: snapshot.index, term: snapshot.term };
            wal.append(&Batch { snapshot_mark: Some(mark), ..Batch::default() })?;
            wal.sync()?;
        }
        let mut opened = Opened { wal, machine, start: recovered.start, snapshot, snapshot_bytes };
        if recovered.reset_log || incomplete_from.is_none() {
            return Ok((opened, Replayed::default()));
        }
        let replayed = long_log::replay(identity.member, &mut opened, backlog, log_bytes_max)
            .map_err(|error| self.chunks.take_load_error().map_or(error, Into::into))?;
        if is_unmigrated == Some(true) || !newest.damaged.is_empty() {
            // The running replica would not know that a replayed entry has migrated the state or rebuilt a file.
            return Ok((self.save_replayed(opened, replayed)?, Replayed::default()));
        }
        Ok((opened, replayed))
    }

    /// Writes a snapshot, makes it durable, and returns its size in bytes. Calls `pause` between steps.
    ///
    /// # Errors
    /// If the disk fails. The existing snapshots remain.
    pub fn save_snapshot(&self, job: SnapshotJob, pause: impl FnMut()) -> Result<u64, ReplicaDirError> {
        let saved = self.save(job, self.is_space_short.load(Ordering::Relaxed), pause);
        if matches!(&saved, Err(ReplicaDirError::Snapshot(SnapshotError::Disk(error))) if error.kind == DiskErrorKind::NoSpace)
        {
            self.free_space();
        }
        saved
    }

    /// Removes what a full volume can spare: the older snapshot if the newest is intact, and the values of an unfinished transfer.
    pub(crate) fn free_space(&self) {
        let _saving = self.saving.lock();
        *self.unfinished_transfer.lock() = None;
        if let Ok(store) = self.snapshots()
            && store.list().is_ok_and(|ids| ids.len() > 1)
            && newest_despite_files(&store).is_ok_and(|newest| newest.damaged.is_empty())
            && let Err(error) = store.prune(1)
        {
            tracing::warn!(%error, "cannot remove the older snapshot");
        }
    }

    fn save(
        &self,
        job: SnapshotJob,
        replaces_all: bool,
        mut pause: impl FnMut(),
    ) -> Result<u64, ReplicaDirError> {
        let _saving = self.saving.lock();
        let SnapshotJob { metadata, state, history } = job;
        let store = self.snapshots()?;
        let id = SnapshotId { index: metadata.index, term: metadata.term };
        let meta = SnapshotMeta { id, header: bytes::Bytes::new() };
        let mut writer = store.writer(&meta, state)?;
        for (key, value) in history.records() {
            writer.section(HISTORY_SECTION, &key, &value)?;
        }
        for record in history.payload_records() {
            let (key, value) = record.map_err(SnapshotError::from)?;
            writer.section(PAYLOADS_SECTION, &key, &value)?;
        }
        for (key, value) in history.dropped_records() {
            writer.section(DROPPED_SECTION, &key, &value)?;
        }
        // It would keep all changes in memory that expire during the slow part.
        drop(history);
        while writer.step(SNAPSHOT_STEP_BYTES)? == Progress::More {
            pause();
        }
        let file = writer.finish()?;
        self.remove_damaged_snapshots(id)?;
        self.unfinished_transfer.lock().take_if(|(index, _)| *index <= id.index);
        // A snapshot that was received meanwhile can be newer.
        let kept = if replaces_all {
            store.list()?.iter().filter(|other| **other >= id).count()
        } else {
            SNAPSHOTS_KEPT
        };
        store.prune(kept)?;
        Ok(file.bytes)
    }

    /// The store of the snapshots, for sending and receiving them.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn snapshots(&self) -> Result<Arc<SnapshotStore>, ReplicaDirError> {
        let mut opened = self.snapshots.lock();
        if let Some(store) = &*opened {
            return Ok(store.clone());
        }
        let store = SnapshotStore::open(self.disk.clone(), &self.snapshot_dir())?;
        let store = Arc::new(store.with_chunks(self.chunks.clone()));
        store.sweep()?;
        *opened = Some(store.clone());
        Ok(store)
    }

    /// Loads the state and the history of a snapshot.
    fn load_state(&self, reader: &SnapshotReader) -> Result<(MemoryStore, History), ReplicaDirError> {
        let mut store = self.new_store()?;
        self.load_with(reader, |section| reader.load(&mut store, section).map(|()| store))
    }

    fn load_with(
        &self,
        reader: &SnapshotReader,
        load: impl FnOnce(&mut SectionSink<'_>) -> Result<MemoryStore, SnapshotError>,
    ) -> Result<(MemoryStore, History), ReplicaDirError> {
        let mut history = History::default();
        let loaded = load(&mut |section, key, value| match section {
            HISTORY_SECTION if reader.is_first_version() => Ok(()),
            HISTORY_SECTION => history.restore(value).map_err(|fault| fault.to_string()),
            PAYLOADS_SECTION => history.restore_payloads(key, value).map_err(|fault| fault.to_string()),
            DROPPED_SECTION => history.restore_dropped(key, value).map_err(|fault| fault.to_string()),
            _ => Err(String::new()),
        });
        if loaded.is_err()
            && let Some(error) = self.chunks.take_load_error()
        {
            return Err(error.into());
        }
        let mut store = match loaded {
            Err(SnapshotError::Section { number, .. }) if number > DROPPED_SECTION => {
                return Err(versions::newer_section(reader, number));
            }
            loaded => loaded?,
        };
        if reader.is_first_version() {
            migration::adopt(&mut store)?;
        }
        Ok((store, history))
    }

    fn wal_options(&self, member: MemberId) -> WalOptions {
        WalOptions { segment_bytes: self.segment_bytes, ..WalOptions::new(member) }
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.path.join(LOG)
    }

    fn snapshot_dir(&self) -> PathBuf {
        self.path.join("snapshots")
    }
}

/// As [`ReplicaDir::open`], but saves no snapshot if the log has more than `log_bytes_max`. The state and the start of the protocol
/// are then ahead of the snapshot, and the replica must [continue after](synod_replica::Replica::continue_after) the
/// replayed entries.
///
/// # Errors
/// As [`ReplicaDir::open`].
pub fn restart(
    dir: &ReplicaDir,
    identity: &Identity,
    log_bytes_max: u64,
) -> Result<(Opened, Replayed), ReplicaDirError> {
    dir.forget_replica();
    // An older snapshot and the log can rebuild damaged files. If not, the other members can repair them.
    let (opened, replayed) = match dir.read(identity, log_bytes_max, DamagedFiles::Rejected) {
        Err(_) if !dir.findings.lock().snapshots.is_empty() => {
            dir.forget_replica();
            dir.read(identity, log_bytes_max, DamagedFiles::Accepted)?
        }
        read => read?,
    };
    dir.findings.lock().log = Some(opened.wal.checker());
    dir.findings.lock().unrebuilt = dir.chunks.damaged_files();
    Ok((opened, replayed))
}

/// Sets whether the next snapshots [save space](synod_replica::Effect::SaveSnapshot).
pub fn set_space_short(dir: &ReplicaDir, is_short: bool) {
    dir.is_space_short.store(is_short, Ordering::Relaxed);
    dir.chunks.set_space_short(is_short);
}

/// A new, random member ID.
fn new_member_id(random: &mut dyn Random) -> MemberId {
    loop {
        // At most 53 bits, so that JSON numbers can represent the ID. 0 means "no member".
        let id = random.next_u64() >> 11;
        if id != 0 {
            return MemberId(id);
        }
    }
}

/// Log position and membership of a state.
fn metadata_of(machine: &Machine) -> SnapshotMetadata {
    let applied = machine.applied();
    let membership = machine.members().membership().clone();
    SnapshotMetadata { index: applied.log_index, term: applied.term, membership }
}

fn check_content(machine: &Machine, offered: &SnapshotMetadata, of: (&str, u32)) -> Result<(), Error> {
    let (applied, configuration) = (machine.applied(), machine.configuration());
    let (group, partition) = (configuration.group.as_str(), configuration.placement.partition.get());
    let fits = (group, partition) == of
        && (applied.log_index, applied.term) == (offered.index, offered.term)
        && *machine.members().membership() == offered.membership;
    if fits {
        return Ok(());
    }
    let message = format!(
        "the snapshot contains partition {partition} of group \"{group}\" up to log index {}, which does not match the offer",
        applied.log_index
    );
    Err(Error::new(ErrorCode::Invalid, message))
}

fn hard_state(state: wal::HardState) -> HardState {
    let vote = Some(state.vote).filter(|vote| *vote != MemberId(0));
    HardState { term: state.term, vote, commit: state.commit }
}
