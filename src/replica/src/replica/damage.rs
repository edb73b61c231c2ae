//! The replica's part in the [repair](crate::repair) of damaged values, for itself and for other members.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message as _;
use synod_primitives as primitives;
use synod_proto::log::v1::DiscardLost;
use synod_proto::log::v1::proposal::Body;
use synod_protocol::{EntryKind, Message, MessageKind, Role};
use synod_storage::state::{Fault, FileTables};
use synod_storage::{Piece, PieceId};
use synod_types::{Error, ErrorCode, LogIndex, MemberId, Monotonic, Reason};

use crate::event::Effect;
use crate::fitness::CAUGHT_UP_ENTRIES;
use crate::repair::{Damage, RepairReport};
use crate::replica::Replica;
use crate::replica::committed::ReceivedSnapshot;

/// Interval at which reads of files are tried again. Some faults pass without a repair.
pub(super) const RETRY: Duration = Duration::from_millis(200);

/// A replica that cannot apply an entry stops if the others have gone on without it for this long, or this far.
const BLOCKED_MAX: Duration = Duration::from_secs(60);
const BLOCKED_BYTES_MAX: usize = 256 << 20;

/// The size from which a command that discards pieces is full. It fits into the smallest segment of a log.
const DISCARDED_BYTES_MAX: usize = 32 << 10;

/// The damaged and lost pieces of a replica, and the work that waits for them.
#[derive(Default)]
pub(super) struct Repairs {
    /// Why the first deferred entry cannot be applied, and since when.
    pub(super) blocked: Option<(Fault, Monotonic)>,
    /// When to repeat the reads of files that have failed.
    pub(super) retry_at: Option<Monotonic>,
    /// The snapshot that the leader has sent in place of the blocked entry.
    pub(super) replacement: Option<ReceivedSnapshot>,
    /// The pieces of which no member has a copy, and their names, by the fault of their reads.
    pub(super) lost: BTreeMap<Fault, (PieceId, String)>,
    /// Whether lost pieces were discarded outside of the log since the last entry.
    pub(super) has_diverged_from_log: bool,
    /// The number of damaged pieces that the last round has left.
    unrepaired: usize,
}

impl Repairs {
    /// The error for a request that needs a lost piece, if a fault is of one.
    pub(super) fn loss(&self, fault: &Fault) -> Option<Error> {
        let (_, name) = self.lost.get(fault)?;
        Some(Reason::DataLost.error(format!(
            "{name} is lost: no replica has an intact copy; restore a backup, or give it up with `synod member discard-lost`"
        )))
    }

    /// The error for a request that needs a file which cannot be read. Other faults stop the replica.
    pub(super) fn error_for(&self, fault: Fault) -> Result<Error, Fault> {
        if !fault.is_of_file() {
            return Err(fault);
        }
        let message = "this replica cannot read a stored value at present, and is repairing it: try again";
        Ok(self.loss(&fault).unwrap_or_else(|| Error::new(ErrorCode::Unavailable, message)))
    }

    pub(super) fn retry_soon(&mut self, now: Monotonic) {
        self.retry_at.get_or_insert(now + RETRY);
    }
}

impl Replica {
    /// Whether a round of repair has work. Cheap.
    pub fn needs_repair(&self) -> bool {
        let has_damage = self.machine.store().files().is_some_and(FileTables::has_damage);
        !self.failed && (has_damage || self.repairs.retry_at.is_some() || self.repairs.unrepaired > 0)
    }

    /// The work for a round of repair. Report its result as [`Repaired`](crate::Input::Repaired).
    pub fn damage(&self) -> Damage {
        let referenced = self.machine.history().pieces().chain(self.answers.pieces());
        let referenced: Vec<_> = referenced.filter(|piece| piece.is_suspect()).cloned().collect();
        let stored = self.machine.store().files().map(FileTables::suspects);
        Damage {
            suspects: Box::new(referenced.into_iter().chain(stored.into_iter().flatten())),
            others: self.machine.members().iter().filter(|it| it.id != self.member.get()).cloned().collect(),
            blocked: self.blocked_entry().unwrap_or_default(),
            snapshot: self.snapshots.newest().index,
        }
    }

    fn blocked_entry(&self) -> Option<LogIndex> {
        self.repairs.blocked.as_ref().and(self.deferred.front()).map(|entry| entry.index)
    }

    /// Writes pieces of damaged files again, and continues the work that has waited for them.
    pub(super) fn rewrite(&mut self, pieces: &[Piece]) {
        let Some(files) = self.machine.files_mut() else { return };
        match pieces.iter().try_fold(false, |any, piece| files.rewrite(piece).map(|is_new| any || is_new)) {
            Ok(true) => self.snapshots.make_repair_durable(),
            Ok(false) => {}
            Err(fault) => self.fail(fault.into()),
        }
        self.repairs.retry_at = self.repairs.retry_at.map(|_| self.now);
    }

    /// Ends a round of repair.
    pub(super) fn repaired(&mut self, report: &RepairReport) {
        self.repairs.unrepaired = report.unrepaired.len();
        report.unrepaired.iter().for_each(Piece::accept_loss);
        if let Some(ahead) = report.ahead.filter(|_| self.repairs.blocked.is_some()) {
            // Only a leader does this, and another round follows if it fails.
            let _ = self.protocol.transfer(ahead);
        }
        // A member can lack a piece because an entry has removed it that this replica has not applied yet.
        let has_caught_up = self.machine.applied().log_index >= report.last_applied;
        let is_final = report.undecided.is_empty() && report.ahead.is_none() && has_caught_up;
        let mut known = std::mem::take(&mut self.repairs.lost);
        let (mut faults, mut new) = (Vec::new(), Vec::new());
        for piece in &report.unrepaired {
            let fault = piece.damage();
            if let Some(lost) = known.remove(&fault) {
                self.repairs.lost.insert(fault, lost);
            } else if is_final {
                faults.push(fault);
                new.push(piece.id().clone());
            }
        }
        let names = if new.is_empty() {
            Vec::new()
        } else {
            primitives::name_pieces(self.machine.store(), self.machine.query_environment(), &new)
        };
        self.repairs.lost.extend(faults.into_iter().zip(new.into_iter().zip(names)));
    }

    /// The number of damaged pieces that the last round could not repair.
    pub const fn damaged_pieces(&self) -> usize {
        self.repairs.unrepaired
    }

    /// The pieces of the state of which no member has a copy, with their names.
    pub fn lost_pieces(&self) -> impl Iterator<Item = &(PieceId, String)> {
        self.repairs.lost.values().filter(|(id, _)| self.machine.has_piece(id))
    }

    /// Rejects a request that would wait for an entry which needs a lost piece.
    pub(super) fn check_not_stuck(&self) -> Result<(), Error> {
        let Some(loss) = self.repairs.blocked.as_ref().and_then(|(fault, _)| self.repairs.loss(fault)) else {
            return Ok(());
        };
        Err(Error::new(
            ErrorCode::Unavailable,
            format!("the partition has stopped, because {}", loss.message()),
        ))
    }

    /// Why this replica applies no entries at present.
    pub fn blocked(&self) -> Option<Error> {
        let (fault, _) = self.repairs.blocked.as_ref()?;
        let cause = self.repairs.loss(fault).unwrap_or_else(|| fault.clone().into());
        Some(cause.context("cannot apply the next log entry"))
    }

    /// Discards the next lost pieces. The answer is an [`Effect::AdminReply`].
    ///
    /// If an entry needs one of them, no later one could do that. The leader then changes its own state. The other members cannot
    /// apply that entry either, so they get this state as a snapshot.
    pub(super) fn discard_lost(&mut self, request: u64) {
        let lost = self.lost_pieces().map(|(id, _)| id.clone());
        if self.check_not_stuck().is_ok() || self.protocol.leadership().role != Role::Leader {
            let (mut pieces, mut bytes) = (Vec::new(), 0);
            for piece in lost.map(|id| primitives::piece_to_wire(&id)) {
                bytes += piece.encoded_len();
                pieces.push(piece);
                if bytes >= DISCARDED_BYTES_MAX {
                    break;
                }
            }
            return self.propose_for_admin(request, Body::DiscardLost(DiscardLost { pieces }));
        }
        let lost: Vec<_> = lost.collect();
        let discarded = self.machine.discard_lost(&lost).map_err(Error::from);
        (self.repairs.retry_at, self.repairs.has_diverged_from_log) = (Some(self.now), true);
        self.snapshots.make_repair_durable();
        self.effects.push(Effect::AdminReply(request, discarded.clone().map(|()| 0)));
        discarded.unwrap_or_else(|error| self.fail(error));
    }

    /// The copies that this replica has of each piece, for another member. They can be damaged.
    pub fn copies(&self, ids: &[PieceId]) -> Vec<Vec<Piece>> {
        let store = self.machine.store();
        let stored =
            |id: &PieceId| store.piece(id.table, &id.key).ok().flatten().filter(|own| own.id() == id);
        let mut copies: BTreeMap<_, _> = ids.iter().map(|id| (id, Vec::from_iter(stored(id)))).collect();
        // Of several deliveries of a message, only one might have it in memory.
        for piece in self.machine.history().pieces() {
            if let Some(copies) = copies.get_mut(piece.id()) {
                copies.push(piece.clone());
            }
        }
        ids.iter().map(|id| copies.get(id).cloned().unwrap_or_default()).collect()
    }

    /// Sends a snapshot to a member that cannot apply the entry `blocked`, if this leader has applied it and a piece is gone here.
    pub(super) fn unblock(&mut self, member: MemberId, blocked: LogIndex, ids: &[PieceId]) {
        let is_ahead = self.machine.applied().log_index >= blocked;
        if is_ahead
            && self.leading.is_some()
            && self.copies(ids).iter().any(|copies| copies.iter().all(Piece::is_suspect))
        {
            self.replace_state_of(member, blocked);
        }
    }

    /// Sends a snapshot that includes an entry, or takes one for the next request. The protocol has no part in this.
    fn replace_state_of(&mut self, to: MemberId, blocked: LogIndex) {
        let snapshot = self.snapshots.newest().clone();
        if snapshot.index < blocked {
            return self.snapshots.request();
        }
        let (kind, term) = (MessageKind::Snapshot as u32, self.protocol.leadership().term);
        let offer = Message {
            kind,
            from: self.member,
            to,
            term,
            snapshot: Some(snapshot),
            request_snapshot: blocked,
            ..Message::default()
        };
        self.effects.push(Effect::SendSnapshot(to, offer));
    }

    /// Continues the watches, replies and entries that have waited for a file, if that is due.
    pub(super) fn retry_files(&mut self) -> Result<(), Error> {
        if self.repairs.retry_at.take_if(|at| *at <= self.now).is_some() {
            self.watches.retry();
            std::mem::take(&mut self.answers.failed)
                .into_iter()
                .try_for_each(|it| self.answer_with_payloads(it))?;
            // Replies that still wait must not postpone the entry.
            let next = self.repairs.retry_at.take();
            self.apply_deferred()?;
            self.repairs.retry_at = self.repairs.retry_at.or(next);
        }
        Ok(())
    }

    /// Records that the first deferred entry needs a file that cannot be read.
    pub(super) fn block(&mut self, fault: Fault) -> Result<(), Error> {
        let since = self.repairs.blocked.take().map_or(self.now, |(_, since)| since);
        let bytes: usize = self.deferred.iter().map(|entry| entry.data.len()).sum();
        if bytes > BLOCKED_BYTES_MAX
            || (self.lag() > CAUGHT_UP_ENTRIES && self.now.since(since) > BLOCKED_MAX)
        {
            return Err(fault.into());
        }
        self.repairs.blocked = Some((fault, since));
        self.repairs.retry_soon(self.now);
        Ok(())
    }

    /// Skips the deferred entries that the snapshot of the leader includes, once they are committed here.
    pub(super) fn skip_to_replacement(&mut self) -> Result<(), Error> {
        let is_blocked = self.repairs.blocked.is_some();
        self.repairs.replacement.take_if(|_| !is_blocked);
        let Some(metadata) = self.repairs.replacement.as_ref().and_then(|it| it.offered.clone()) else {
            return Ok(());
        };
        let Some(last) = self
            .deferred
            .iter()
            .position(|entry| (entry.index, entry.term) == (metadata.index, metadata.term))
        else {
            return Ok(());
        };
        for entry in self.deferred.drain(..=last) {
            if entry.kind == EntryKind::Membership {
                self.protocol
                    .apply_membership(&entry)
                    .map_err(|rejected| Fault::new(rejected.to_string()))?;
            }
            self.protocol.applied(entry.index);
        }
        self.received.extend(self.repairs.replacement.take());
        self.restore(metadata.clone())?;
        self.protocol.snapshot_saved(metadata.clone(), metadata.index.next());
        Ok(())
    }
}
