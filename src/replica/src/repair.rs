//! The repair of damaged values from the other members.
//!
//! A replica with a damaged file keeps voting and applying. Its driver runs a round of repair on another thread: the round reads
//! each value of such files, asks the other members for those that are damaged, and lets the replica write all of them again.
//!
//! | a damaged value is needed by | until it is repaired | if no member has a copy |
//! |---|---|---|
//! | a read | the read fails, and can be retried | it fails with the name of the value |
//! | the result of a write, or an event | the reply or the watch waits | it fails with the name of the value |
//! | a log entry, which is rare | the replica applies nothing | an administrator must discard the value |

use bytes::Bytes;
use synod_proto::types::v1::Member;
use synod_storage::Piece;
use synod_types::{LogIndex, MemberId};

/// The size from which a batch of pieces is full.
pub const PIECES_BYTES_MAX: u64 = 4 << 20;

/// What a piece adds to a batch in addition to its key and value.
const OVERHEAD_BYTES: u64 = 128;

/// Maximum number of pieces that a round reports. The next rounds find the others.
const UNREPAIRED_MAX: usize = 100_000;

/// The next pieces, up to [`PIECES_BYTES_MAX`] and one more.
pub fn take_batch(pieces: impl Iterator<Item = Piece>) -> Vec<Piece> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for piece in pieces {
        bytes += OVERHEAD_BYTES + piece.id().key.len() as u64 + u64::from(piece.id().bytes);
        batch.push(piece);
        if bytes >= PIECES_BYTES_MAX {
            break;
        }
    }
    batch
}

/// The answer of another member.
#[derive(Debug)]
pub struct Copies {
    /// In the order of the request. Empty if the member has no intact copy.
    pub values: Vec<Bytes>,
    /// The last entry that it has applied.
    pub applied: LogIndex,
}

/// What a round of repair needs from the driver.
pub trait RepairHost {
    /// Asks another member for pieces. `blocked` is the entry that needs them, or 0. `None` if it does not answer.
    fn ask(&mut self, member: &Member, pieces: &[Piece], blocked: LogIndex) -> Option<Copies>;

    /// Reports [`Rewrite`](crate::Input::Rewrite), and waits until the replica has processed it. Returns false if the replica
    /// has stopped.
    fn rewrite(&mut self, pieces: Vec<Piece>) -> bool;
}

/// The work of one round.
pub struct Damage {
    /// The pieces that might be damaged.
    pub(crate) suspects: Box<dyn Iterator<Item = Piece> + Send>,
    pub(crate) others: Vec<Member>,
    /// The entry that the replica cannot apply, or 0.
    pub(crate) blocked: LogIndex,
    /// A member that has applied this entry has received every value that the log of this replica cannot rebuild.
    pub(crate) snapshot: LogIndex,
}

/// The result of a round.
#[derive(Clone, Debug, Default)]
pub struct RepairReport {
    /// How many damaged pieces another member has sent.
    pub repaired: u64,
    /// The damaged pieces that no member has sent.
    pub unrepaired: Vec<Piece>,
    /// The nodes whose members might have them: they have not answered, or they lag.
    pub undecided: Vec<String>,
    /// A member that has applied the entry that this replica cannot apply.
    pub ahead: Option<MemberId>,
    /// The last entry that any member had applied when it answered.
    pub last_applied: LogIndex,
}

impl Damage {
    /// Runs the round. It reads files and waits for other members.
    pub fn repair(mut self, host: &mut dyn RepairHost) -> RepairReport {
        let mut report = RepairReport::default();
        loop {
            let mut batch = take_batch(&mut self.suspects);
            Piece::load_all(&batch);
            // Other faults, such as too many open files, pass by themselves.
            let is_damaged = |piece: &&Piece| piece.load().is_err_and(|fault| fault == piece.damage());
            let mut damaged: Vec<_> = batch.iter().filter(is_damaged).cloned().collect();
            for member in &self.others {
                if damaged.is_empty() || report.undecided.contains(&member.node) {
                    continue;
                }
                let copies = host.ask(member, &damaged, self.blocked);
                let applied = copies.as_ref().map(|copies| copies.applied);
                let (mut values, before) =
                    (copies.into_iter().flat_map(|copies| copies.values), damaged.len());
                damaged.retain(|piece| !values.next().is_some_and(|value| piece.mend(&value)));
                report.repaired += (before - damaged.len()) as u64;
                report.last_applied = report.last_applied.max(applied.unwrap_or_default());
                if applied < Some(self.snapshot) {
                    report.undecided.push(member.node.clone());
                } else if self.blocked != LogIndex(0) && applied >= Some(self.blocked) {
                    report.ahead = Some(MemberId(member.id));
                }
            }
            report.unrepaired.extend(damaged.into_iter().take(UNREPAIRED_MAX - report.unrepaired.len()));
            let is_last = batch.is_empty();
            batch.retain(|piece| piece.value().is_some());
            if is_last || !host.rewrite(batch) {
                return report;
            }
        }
    }
}
