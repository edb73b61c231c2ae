//! The account of a node. Before each step, a replica reports what it uses, and learns what remains for it.

use std::collections::BTreeMap;

use super::{Logs, Space, Volume, guaranteed_bytes};
use crate::StatePressure;

/// The maximum of the guaranteed share of a volume.
const GUARANTEED_BYTES_MAX: u64 = 256 << 20;

/// While space is ample, a log has up to this many segments in addition to its entries.
const AMPLE_SEGMENTS: u64 = 4;

/// What the file system reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Measurement {
    /// The size of the volume.
    pub total_bytes: u64,
    /// Its free space.
    pub free_bytes: u64,
}

/// What one replica uses and needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The state, as its limit counts it.
    pub state_bytes: u64,
    /// The objects and messages.
    pub file_bytes: u64,
    /// The size of the next snapshot.
    pub snapshot_bytes: u64,
    /// The part of it that is on the volume already.
    pub written_bytes: u64,
    /// The snapshots that the next one can replace.
    pub saved_bytes: u64,
    /// The spare segments of the log.
    pub spare_bytes: u64,
    /// The segments that snapshots can remove.
    pub removable_bytes: u64,
    /// The space that the next segment is about to take.
    pub needed_bytes: u64,
}

impl Claim {
    const fn unwritten_bytes(&self) -> u64 {
        self.snapshot_bytes.saturating_sub(self.written_bytes)
    }

    const fn unused_bytes(&self, guaranteed: u64) -> u64 {
        guaranteed.saturating_sub(self.state_bytes + self.file_bytes)
    }
}

/// What remains for one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allowance {
    /// The volume, with the reserve that the writes of this replica must leave. `None` if it is unknown.
    pub volume: Option<Volume>,
    /// The free space for this replica and its own reserve.
    pub free_bytes: u64,
    /// The space of the node. Unless it is ample, all replicas and logs must free what they can.
    pub space: Space,
    /// As in the claim.
    pub removable_bytes: u64,
    /// The number of other replicas in a set.
    pub neighbors: u64,
    /// The size of their states, if it counts toward the limit of this one.
    pub neighbor_state_bytes: u64,
}

/// All claims together.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    state: u64,
    /// What the next snapshots still need.
    snapshots: u64,
    /// The segments that a shortage frees.
    logs: u64,
    needed: u64,
    /// The reserve for snapshots and logs.
    reserve: u64,
    /// The guaranteed share of each replica, and what all of them do not use of it.
    guaranteed: u64,
    unused: u64,
    /// The number of replicas that are beyond that share.
    beyond: u64,
    /// The largest snapshot, and the most that one has written. They count only outside of a set.
    largest: u64,
    written: u64,
}

impl Sums {
    /// Adds or subtracts a claim. The maxima never fall.
    fn change(&mut self, claim: &Claim, by: impl Fn(u64, u64) -> u64) {
        let unused = claim.unused_bytes(self.guaranteed);
        self.state = by(self.state, claim.state_bytes);
        self.snapshots = by(self.snapshots, claim.unwritten_bytes());
        self.logs = by(self.logs, claim.spare_bytes + claim.removable_bytes);
        self.needed = by(self.needed, claim.needed_bytes);
        self.unused = by(self.unused, unused);
        self.beyond = by(self.beyond, u64::from(unused == 0));
        self.largest = self.largest.max(claim.snapshot_bytes);
        self.written = self.written.max(claim.written_bytes);
    }

    const fn might_lose_a_maximum(&self, earlier: &Claim, claim: &Claim) -> bool {
        (earlier.snapshot_bytes == self.largest && claim.snapshot_bytes < self.largest)
            || (earlier.written_bytes == self.written && claim.written_bytes < self.written)
    }

    /// A replica that is beyond its guaranteed share must leave those of the others.
    const fn volume(&self, measured: Measurement, is_beyond_its_share: bool) -> Volume {
        let reserve_bytes = self.reserve + if is_beyond_its_share { self.unused } else { 0 };
        Volume { total_bytes: measured.total_bytes, free_bytes: measured.free_bytes, reserve_bytes }
    }
}

/// The memory and the volume that the replicas of a node share.
#[derive(Clone, Debug)]
pub struct Account {
    logs: Logs,
    shares_state_limit: bool,
    claims: BTreeMap<u64, Claim>,
    /// The sums of the last report, so that a step does not visit all replicas.
    known: Option<Sums>,
    space: Space,
}

impl Account {
    /// An account without replicas. Only those in a set can share the limit of the state.
    pub const fn new(logs: Logs, shares_state_limit: bool) -> Self {
        let shares_state_limit = shares_state_limit && logs.is_in_set;
        Self { logs, shares_state_limit, claims: BTreeMap::new(), known: None, space: Space::Ample }
    }

    /// Replaces the claim of a replica. `id` is any number that no other replica of the node has.
    pub fn report(&mut self, id: u64, claim: Claim, measured: Option<Measurement>) -> Allowance {
        match (self.claims.insert(id, claim), self.known.as_mut()) {
            (Some(earlier), Some(sums))
                if self.logs.is_in_set || !sums.might_lose_a_maximum(&earlier, &claim) =>
            {
                sums.change(&earlier, u64::wrapping_sub);
                sums.change(&claim, u64::wrapping_add);
            }
            _ => self.known = None,
        }
        let sums = self.sums(measured.map_or(0, |it| it.total_bytes));
        self.known = Some(sums);
        self.space = measured.map_or(Space::Ample, |it| self.judge(&sums, it));
        let volume = measured.map(|it| sums.volume(it, claim.unused_bytes(sums.guaranteed) == 0));
        let own = claim.unwritten_bytes() + self.logs.own_reserve_bytes(self.replicas());
        let free = |it: Volume| it.free_bytes.saturating_add(own).saturating_sub(it.reserve_bytes);
        Allowance {
            volume,
            free_bytes: volume.map_or(u64::MAX, free),
            space: self.space,
            removable_bytes: claim.removable_bytes,
            neighbors: if self.logs.is_in_set { self.replicas() - 1 } else { 0 },
            neighbor_state_bytes: if self.shares_state_limit { sums.state - claim.state_bytes } else { 0 },
        }
    }

    /// Removes the claim of a replica that has stopped.
    pub fn remove(&mut self, id: u64) {
        self.claims.remove(&id);
        self.known = None;
    }

    /// The volume, with the largest reserve that a replica must leave.
    pub fn volume(&self, measured: Measurement) -> Volume {
        let sums = self.sums(measured.total_bytes);
        sums.volume(measured, sums.beyond > 0)
    }

    /// The space for the data of one more replica, after the node has freed all it can.
    pub fn room_bytes(&self, measured: Measurement) -> u64 {
        let (sums, replicas) = (self.sums(measured.total_bytes), self.replicas());
        let freed = self.claims.values().map(|it| {
            (it.saved_bytes + it.spare_bytes + it.removable_bytes).saturating_sub(it.snapshot_bytes)
        });
        // The new replica gets a guaranteed share, too.
        let guaranteed = if replicas == 0 { 0 } else { self.guaranteed(measured.total_bytes, replicas + 1) };
        let shares = guaranteed + self.claims.values().map(|it| it.unused_bytes(guaranteed)).sum::<u64>();
        let needed = sums.snapshots + shares + self.logs.least_bytes(replicas + 1);
        measured.free_bytes.saturating_add(freed.sum()).saturating_sub(needed)
    }

    fn replicas(&self) -> u64 {
        self.claims.len() as u64
    }

    fn guaranteed(&self, total_bytes: u64, replicas: u64) -> u64 {
        if self.logs.is_in_set {
            guaranteed_bytes(total_bytes, replicas).min(GUARANTEED_BYTES_MAX)
        } else {
            0
        }
    }

    fn sums(&self, total_bytes: u64) -> Sums {
        let guaranteed = self.guaranteed(total_bytes, self.replicas());
        let sums = self.known.filter(|it| it.guaranteed == guaranteed).unwrap_or_else(|| {
            let mut sums = Sums { guaranteed, ..Sums::default() };
            self.claims.values().for_each(|claim| sums.change(claim, u64::wrapping_add));
            sums
        });
        // Outside of a set, a node that is short of space saves one snapshot at a time.
        let snapshots =
            if self.logs.is_in_set { sums.snapshots } else { sums.largest.saturating_sub(sums.written) };
        Sums { reserve: snapshots + self.logs.reserve_bytes(self.replicas()), ..sums }
    }

    /// A shortage starts before the reserve is reached, and before the logs cause a warning. It ends only if all that it has freed
    /// fits again.
    fn judge(&self, sums: &Sums, measured: Measurement) -> Space {
        let (volume, replicas) = (sums.volume(measured, sums.beyond > 0), self.replicas());
        if volume.free_bytes < volume.reserve_bytes {
            return Space::Full;
        }
        let ample_log = AMPLE_SEGMENTS * self.logs.segment_bytes + self.logs.own_reserve_bytes(replicas);
        let (more_logs, more_snapshots) = if self.space == Space::Ample {
            (sums.needed, 0)
        } else {
            (replicas * ample_log, sums.snapshots)
        };
        let later =
            Volume { free_bytes: volume.free_bytes.saturating_sub(more_logs + more_snapshots), ..volume };
        let is_near = later.free_bytes < sums.snapshots + sums.unused + 2 * self.logs.reserve_bytes(replicas);
        let is_mostly_logs = 2 * (sums.logs + more_logs) > later.used_bytes();
        if is_near || (is_mostly_logs && later.pressure() > StatePressure::Low) {
            Space::Short
        } else {
            Space::Ample
        }
    }
}
