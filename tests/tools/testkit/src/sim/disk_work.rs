//! Disk activity of a node outside its replica's thread: the log writer and snapshots.

use std::time::Duration;

use bytes::Bytes;
use synod_node::{CatchUp, OwnValues, ReplicaDirError, Write, accept_snapshot, set_space_short};
use synod_protocol::{Message, SnapshotMetadata};
use synod_replica::{Input, SnapshotJob};
use synod_storage::Piece;
use synod_storage::disk::Operation;
use synod_storage::snapshot::{SnapshotId, SnapshotReceiver};
use synod_types::{Error, ErrorCode, LogIndex, MemberId};

use super::invariants::{Check, Violation, failed_sync};
use super::network::Endpoint;
use super::node::{Appended, Mail, Stage};
use super::world::{Event, GROUP, World};

/// After this time without writes, the log is sealed and a spare segment is prepared.
const IDLE: Duration = Duration::from_millis(20);

/// How much of a spare segment is filled in one step, in bytes.
pub(super) const SPARE_STEP_BYTES: u64 = 128 << 10;

const CHUNK_BYTES: u32 = 4 << 10;

impl World {
    pub(super) fn push_write(&mut self, node: usize, write: Write) {
        let state = &mut self.nodes[node];
        let incarnation = state.incarnation;
        let Some(process) = state.process_mut() else { return };
        if process.log.is_none() {
            return;
        }
        process.is_sealed = false;
        if let Write::Persist(persist) = &write
            && let Some(hard_state) = &persist.hard_state
        {
            process.logged_commit = hard_state.commit;
        }
        process.writes.push(write);
        if !process.is_writing {
            process.is_writing = true;
            let wait = Duration::from_micros(self.random.between(5, 50));
            self.schedule.at(self.now + wait, Event::Write { node, incarnation });
        }
    }

    /// Reschedules an event of a paused process for the time when it resumes.
    fn defer_while_paused(&mut self, node: usize, event: Event) -> Option<Event> {
        match self.nodes[node].paused_until.filter(|until| *until > self.now) {
            Some(until) => {
                self.schedule.at(until, event);
                None
            }
            None => Some(event),
        }
    }

    pub(super) fn write(&mut self, node: usize, incarnation: u64) -> Check {
        if self.defer_while_paused(node, Event::Write { node, incarnation }).is_none() {
            return Ok(());
        }
        let pace = self.nodes[node].pace;
        let delay = self.plan.sync_delay;
        let Some((process, random)) = self.running_process(node, incarnation) else { return Ok(()) };
        let Some(log) = &mut process.log else { return Ok(()) };
        let writes = std::mem::take(&mut process.writes);
        let is_plain = writes.iter().all(|write| matches!(write, Write::Persist(_)));
        process.appended = if is_plain { Appended::Plain } else { Appended::ForLog };
        let transfer = pace.time_for(&writes);
        let written = writes.into_iter().try_for_each(|write| log.append(write));
        let took = Duration::from_micros(random.between(pace.sync_us.0, pace.sync_us.1)) + delay + transfer;
        match written {
            Ok(()) => self.schedule.at(self.now + took, Event::Sync { node, incarnation, took }),
            Err(error) => self.disk_failed(node, &error.to_string())?,
        }
        self.cut_power_if_off(node);
        Ok(())
    }

    pub(super) fn sync(&mut self, node: usize, incarnation: u64, took: Duration) -> Check {
        if self.defer_while_paused(node, Event::Sync { node, incarnation, took }).is_none() {
            return Ok(());
        }
        let disk = self.nodes[node].disk.clone();
        let Some((process, _)) = self.running_process(node, incarnation) else { return Ok(()) };
        let Some(log) = &mut process.log else { return Ok(()) };
        process.syncs += 1;
        let (syncs, waiting) = (process.syncs, !process.writes.is_empty());
        process.is_writing = waiting;
        let failures = disk.failures(Operation::SyncData);
        let is_copied = std::mem::replace(&mut process.appended, Appended::ForLog) == Appended::Copied;
        let synced = if is_copied { Ok(log.take_durable()) } else { log.sync() };
        let failures = (failures, disk.failures(Operation::SyncData));
        failed_sync::check(process.member, failures, synced.is_ok())?;
        let (token, failed) = match synced {
            Ok(token) => (token, log.tidy(SPARE_STEP_BYTES).err()),
            Err(error) => (None, Some(error)),
        };
        if self.cut_power_if_off(node) {
            return Ok(());
        }
        if let Some(token) = token {
            if let Some(process) = self.nodes[node].process_mut() {
                process.inbox.push(Mail::Input(Input::Synced { took, is_shared: true }));
            }
            self.arrive(node, Some(incarnation), Mail::Input(Input::Persisted(token)));
        }
        if let Some(error) = failed {
            self.disk_failed(node, &error.to_string())?;
        } else if waiting {
            self.schedule.at(self.now, Event::Write { node, incarnation });
        } else {
            self.schedule.at(self.now + IDLE, Event::Idle { node, incarnation, syncs });
        }
        Ok(())
    }

    pub(super) fn idle(&mut self, node: usize, incarnation: u64, syncs: u64) -> Check {
        if self.defer_while_paused(node, Event::Idle { node, incarnation, syncs }).is_none() {
            return Ok(());
        }
        let Some((process, _)) = self.running_process(node, incarnation) else { return Ok(()) };
        let Some(log) = &mut process.log else { return Ok(()) };
        if process.syncs != syncs || process.is_writing {
            return Ok(());
        }
        match log.seal().and_then(|()| log.tidy(SPARE_STEP_BYTES)) {
            Ok(_) => process.is_sealed = true,
            Err(error) => self.disk_failed(node, &error.to_string())?,
        }
        self.cut_power_if_off(node);
        Ok(())
    }

    /// Stops the log writer after a disk failure, and reports the failure to the replica.
    pub(super) fn disk_failed(&mut self, node: usize, why: &str) -> Check {
        let error = Error::new(ErrorCode::Corrupt, format!("the disk failed: {why}"));
        self.check_failure(node, &error)?;
        let state = &mut self.nodes[node];
        state.has_disk_error = true;
        let incarnation = state.incarnation;
        if let Some(process) = state.process_mut() {
            process.log = None;
        }
        self.note(node, format_args!("cannot write its log: {why}"));
        self.arrive(node, Some(incarnation), Mail::Input(Input::DiskFailed(error)));
        Ok(())
    }

    pub(super) fn begin_save(&mut self, node: usize, job: SnapshotJob, saves_space: bool) {
        let (incarnation, took) = (self.nodes[node].incarnation, self.random.ms(2, 80));
        let replica_dir = self.nodes[node].replica_dir.clone();
        if let Some(process) = self.nodes[node].process_mut() {
            set_space_short(&replica_dir, saves_space);
            process.saving = Some(job);
        }
        self.schedule.at(self.now + took, Event::Save { node, incarnation });
    }

    pub(super) fn save(&mut self, node: usize, incarnation: u64) -> Check {
        if self.defer_while_paused(node, Event::Save { node, incarnation }).is_none() {
            return Ok(());
        }
        let replica_dir = self.nodes[node].replica_dir.clone();
        let Some((process, _)) = self.running_process(node, incarnation) else { return Ok(()) };
        let Some(job) = process.saving.take() else { return Ok(()) };
        let metadata = job.metadata.clone();
        let saved = replica_dir.save_snapshot(job, || {});
        if self.cut_power_if_off(node) {
            return Ok(());
        }
        self.note(node, format_args!("saves a snapshot at {}: {saved:?}", metadata.index));

        let saved = saved.map_err(ReplicaDirError::of_saving);
        self.arrive(node, Some(incarnation), Mail::Input(Input::SnapshotSaved(metadata, saved)));
        Ok(())
    }

    pub(super) fn send_snapshot(&mut self, node: usize, to: MemberId, message: Message) {
        let incarnation = self.nodes[node].incarnation;
        self.note(node, format_args!("sends a snapshot to member {to}"));
        let sent = self.read_snapshot(node, to, &message);
        let arrivals =
            sent.as_ref().map(|(target, _)| self.network.send(Endpoint::Node(node), Endpoint::Node(*target)));
        match (sent, arrivals) {
            (Some((target, file)), Some([Some(delay), _])) => {
                let at = self.now + delay + self.random.ms(1, 100);
                let offer =
                    Event::Offer { from: node, from_incarnation: incarnation, to: target, message, file };
                self.schedule.at(at, offer);
            }
            _ => self.report_offer(node, incarnation, &message, false),
        }
    }

    /// Reports to the leader whether a snapshot was sent successfully.
    fn report_offer(&mut self, node: usize, incarnation: u64, offer: &Message, success: bool) {
        if !success {
            self.check_snapshots(node);
        }
        // The protocol has not made this offer.
        if offer.request_snapshot != LogIndex(0) {
            return;
        }
        let wait = if success { self.network.delay() } else { self.random.ms(1, 1_000) };
        let mail = Mail::Input(Input::SnapshotSent(offer.to, success));
        self.schedule.at(self.now + wait, Event::Arrival { node, incarnation: Some(incarnation), mail });
    }

    /// The node to send a snapshot to, and the bytes of the snapshot that a message offers.
    fn read_snapshot(&self, node: usize, to: MemberId, message: &Message) -> Option<(usize, Bytes)> {
        let target = *self.nodes[node].process()?.addresses.get(&to)?;
        let id = id(message.snapshot.as_ref()?);
        let reader = self.nodes[node].replica_dir.snapshot_to_send(id).ok()?;
        let mut file = Vec::new();
        loop {
            let chunk = reader.read_chunk(file.len() as u64, CHUNK_BYTES).ok()?;
            if chunk.is_empty() {
                return (file.len() as u64 == reader.file().bytes).then(|| (target, file.into()));
            }
            file.extend_from_slice(&chunk);
        }
    }

    /// Receives a snapshot at a node, verifies it, and passes it to the replica.
    pub(super) fn offer(
        &mut self,
        from: usize,
        from_incarnation: u64,
        to: usize,
        message: Message,
        file: &[u8],
    ) -> Check {
        let offered = message.snapshot.clone().unwrap_or_default();
        let is_cut = self.network.is_cut(Endpoint::Node(from), Endpoint::Node(to));
        let accepts_snapshot = !is_cut && self.accepts_snapshot(to, &message);
        let received = if accepts_snapshot { self.receive(to, &offered, file) } else { None };
        let accepted = match received {
            Some(receiver) => self.install_snapshot((from, to), &message, receiver)?,
            None => false,
        };
        self.cut_power_if_off(to);
        self.note(to, format_args!("is offered a snapshot at {}; accepted: {accepted}", offered.index));
        self.report_offer(from, from_incarnation, &message, accepted);
        Ok(())
    }

    /// Whether a node accepts a snapshot: a replica only from its leader, a waiting one from any member.
    fn accepts_snapshot(&self, node: usize, message: &Message) -> bool {
        match &self.nodes[node].stage {
            Stage::Running(process) => {
                process.member == message.to
                    && process.failed.is_none()
                    && process.replica.leadership().leader == Some(message.from)
            }
            Stage::Waiting(identity) => identity.member == message.to,
            _ => false,
        }
    }

    fn receive(&mut self, node: usize, offered: &SnapshotMetadata, bytes: &[u8]) -> Option<SnapshotReceiver> {
        let store = self.nodes[node].replica_dir.snapshots().ok()?;
        let mut receiver = store.receiver(id(offered), bytes.len() as u64).ok()?;
        for chunk in bytes.chunks(CHUNK_BYTES as usize) {
            receiver.append(receiver.received_bytes(), chunk).ok()?;
        }
        Some(receiver)
    }

    fn install_snapshot(
        &mut self,
        (from, node): (usize, usize),
        message: &Message,
        receiver: SnapshotReceiver,
    ) -> Result<bool, Violation> {
        let (state, offered) = (&self.nodes[node], &message.snapshot.clone().unwrap_or_default());
        let (replica_dir, of) = (state.replica_dir.clone(), (GROUP, self.plan.partition));
        let own = state.working().and_then(|process| OwnValues::of(process.replica.machine()));
        let read = &mut |_: &str, pieces: &[Piece]| {
            self.damage_value(node);
            let copies = self.read_pieces((node, message.to), (from, message.from), pieces, LogIndex(0));
            copies.map(|copies| copies.values).ok_or_else(|| Error::new(ErrorCode::Unavailable, "no answer"))
        };
        let catch_up = CatchUp { sender: message.from, own, free_bytes: u64::MAX, read };
        let (store, history, bytes) = match accept_snapshot(&replica_dir, receiver, offered, of, catch_up) {
            Ok(loaded) => loaded,
            Err(ReplicaDirError::Inconsistent(error))
                if !matches!(error.code(), ErrorCode::Unavailable | ErrorCode::ResourceExhausted)
                    && !self.is_outdated(node, &error) =>
            {
                return Err(Violation::new("snapshots", error.to_string()));
            }
            Err(error) => {
                self.note(node, format_args!("rejects a snapshot: {error}"));
                return Ok(false);
            }
        };
        let incarnation = self.nodes[node].incarnation;
        match &self.nodes[node].stage {
            Stage::Running(_) => {
                let store = Box::new(store);
                let input = Input::SnapshotReceived { message: message.clone(), store, history, bytes };
                self.arrive(node, Some(incarnation), Mail::Input(input));
                Ok(true)
            }
            Stage::Waiting(identity) => {
                let identity = identity.clone();
                if replica_dir.join(&identity, offered, &mut self.random).is_err() {
                    self.nodes[node].has_disk_error = true;
                    self.cut_power_if_off(node);
                    return Ok(false);
                }
                if self.cut_power_if_off(node) {
                    return Ok(false);
                }
                self.open(node, &identity)?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

fn id(metadata: &SnapshotMetadata) -> SnapshotId {
    SnapshotId { index: metadata.index, term: metadata.term }
}
