//! What backups need of the state machine: applied entries that can be replayed, and the start of a new group or a copy from a state.

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::{
    self as primitives, GAP, Loss, NUMBERS_PER_MS, Placement, TransactionStep, epoch, skip_lost,
};
use synod_proto::log::v1::BeginEpoch;
use synod_proto::map::v1::Transaction;
use synod_protocol::{EntryKind, Membership};
use synod_storage::state::{Fault, StateHash};
use synod_types::{Error, ErrorCode, Index, LogTime, PastFeature, Position, SessionId};

use super::{Applied, BootstrapConfiguration, Configuration, Effects, History, Machine, chosen_sessions};

/// An entry that was applied. Its replay does not depend on the replication protocol.
#[derive(Clone, Debug)]
pub struct AppliedEntry {
    /// The data of a normal entry, or the description of the member that a membership entry adds.
    pub data: Bytes,
    /// The result of a membership entry.
    pub membership: Option<Membership>,
    /// The steps of transactions that the entry has taken.
    pub steps: Vec<TransactionStep>,
    /// The progress after the entry.
    pub applied: Applied,
    /// The hash of the state after the entry.
    pub state_hash: StateHash,
}

/// The numbers of a group that is restored at this time begin at least here.
pub const fn number_by_clock(now: LogTime) -> u64 {
    now.get().saturating_mul(NUMBERS_PER_MS).saturating_add(GAP)
}

impl Machine {
    /// Describes the entry that was applied last.
    pub fn describe_applied(
        &self,
        kind: EntryKind,
        data: Bytes,
        steps: Vec<TransactionStep>,
    ) -> AppliedEntry {
        let membership = (kind == EntryKind::Membership).then(|| self.members.membership().clone());
        AppliedEntry { data, membership, steps, applied: self.applied(), state_hash: self.state_hash() }
    }

    /// Turns this into the initial state of a partition of a new group. All initial members get the same state.
    ///
    /// Sessions, locks and undecided transactions end, and watches cannot resume. All numbers continue above those of the old
    /// group: above `highest`, the last index or position that it is known to have reached, and above those that it can have issued
    /// until now. See [`BootstrapConfiguration::write`].
    ///
    /// # Errors
    /// If the new group has other partitions or too little space, or the store fails. Discard the state then.
    pub fn start_new_group(&mut self, bootstrap: &BootstrapConfiguration, highest: u64) -> Result<(), Error> {
        self.check_placement(&bootstrap.configuration)?;
        self.start_as_share(bootstrap, highest, &[])
    }

    /// Lets all numbers jump as in a restore. Sessions and locks stay: the partition can be the original after all, and their holders
    /// would not learn of an early end in time.
    pub(super) fn begin_epoch(&mut self, begin: BeginEpoch) -> Result<(), Fault> {
        if epoch(&*self.store)? == begin.epoch {
            return Ok(());
        }
        let now = LogTime(self.query_environment().wall_ms());
        let applied = &mut self.context.applied;
        let highest = begin.highest_number.max(applied.index.get()).max(applied.position.get());
        let floor = highest.max(number_by_clock(now));
        let gap = if highest < floor { 1 } else { GAP };
        applied.index = Index(floor.saturating_add(gap));
        applied.position = Position(applied.index.get());
        self.history.restart(applied.position);
        let environment = self.context.environment(self.context.applied.index, SessionId::default());
        let clock_ms = floor.saturating_sub(GAP) / NUMBERS_PER_MS;
        let loss = Loss { floor, length: gap, epoch: begin.epoch, clock_ms, age_ms: 0 };
        skip_lost(&mut *self.store, environment, loss)?;
        // A session that began after the copy must not continue as if it still had its locks.
        chosen_sessions::reject_before(&mut *self.store, now.get())
    }

    /// Ends all transactions, because their records name the old partitions. Then keeps only what belongs to the new one.
    fn divide(&mut self, new: &Placement, committed: &[Transaction]) -> Result<(), Error> {
        loop {
            self.context.applied.index = self.context.applied.index.next();
            let environment = self.context.environment(self.context.applied.index, SessionId::default());
            if !primitives::end_transaction(&mut *self.store, environment, committed)? {
                break;
            }
        }
        let old = std::mem::replace(&mut self.context.configuration.placement, new.clone());
        let environment = self.context.environment(self.context.applied.index, SessionId::default());
        Ok(primitives::keep_share(&mut *self.store, environment, old.partition, old.slots.partitions())?)
    }

    fn check_placement(&self, new: &Configuration) -> Result<(), Error> {
        let (old, new) = (&self.configuration().placement, &new.placement);
        if old == new {
            return Ok(());
        }
        let [old, new] = [old, new].map(|it| {
            format!("partition {} of {} with {} slots", it.partition, it.slots.partitions(), it.slots.slots())
        });
        let message = format!("the backup has {old}, not {new}: use the same number of partitions");
        Err(Error::new(ErrorCode::Invalid, message))
    }

    fn check_size(&self, new: &Configuration) -> Result<(), Error> {
        let bytes = self.store.bytes();
        if bytes <= primitives::state_bytes_with_reserve(&new.limits) {
            return Ok(());
        }
        let message = format!(
            "the state in the backup has {bytes} bytes, but the limit is {}: raise limits.stateBytes",
            new.limits.state_bytes
        );
        Err(Error::new(ErrorCode::Invalid, message))
    }

    /// As [`Self::start_new_group`], also for a group with a multiple of the partitions. This must be the state of the new
    /// partition's number modulo the old count. `committed` has the transactions that other partitions have decided so.
    pub fn start_as_share(
        &mut self,
        bootstrap: &BootstrapConfiguration,
        highest: u64,
        committed: &[Transaction],
    ) -> Result<(), Error> {
        let placement = self.configuration().placement.clone();
        let is_divided = placement != bootstrap.configuration.placement;
        if !is_divided {
            self.check_size(&bootstrap.configuration)?;
        }
        let (now, old_start) =
            (bootstrap.configuration.bootstrapped_at, self.configuration().bootstrapped_at);
        let level = self.configuration().feature_level.max(PastFeature::NumberFloor.level());
        let (requested, age_ms) = (bootstrap.configuration.feature_level, self.age_ms(now.get()));
        // A bootstrap configuration without epochs selects the old numbering. The first leader raises the level afterward.
        let feature_level =
            if requested.replays_before(PastFeature::Epochs) { level } else { level.max(requested) };
        self.context.configuration =
            Configuration { feature_level, placement, ..bootstrap.configuration.clone() };
        let applied = &mut self.context.applied;
        if self.keeps_time {
            // The first leader then measures the offset, and log time continues. The age above needs the old one.
            applied.wall_offset_ms = None;
        }
        let highest = highest.max(applied.index.get()).max(applied.position.get());
        let clock = now.get().saturating_mul(NUMBERS_PER_MS);
        let (floor, gap) =
            if !level.replays_before(PastFeature::NumbersByClock) && highest < number_by_clock(now) {
                // A gap for each generation would put the restore of a restore above a later restore of the original.
                (number_by_clock(now), 1)
            } else {
                // The old group is ahead of the clock. A later restore must still start above this one.
                let since_start = now.get().saturating_sub(old_start.get()).saturating_mul(NUMBERS_PER_MS);
                (highest.saturating_add(since_start).max(clock), GAP)
            };
        (applied.index, applied.position) =
            (Index(floor.saturating_add(gap)), Position(floor.saturating_add(gap)));
        self.history = History::after(applied.position);
        let environment = self.context.environment(self.context.applied.index, SessionId::default());
        primitives::release_all(&mut *self.store, environment)?;
        // This is later than `now` if `highest` shows that the clock is behind.
        let clock_ms = environment.index.get().saturating_sub(GAP) / NUMBERS_PER_MS;
        let loss = Loss { floor, length: gap, epoch: bootstrap.epoch(), clock_ms, age_ms };
        skip_lost(&mut *self.store, environment, loss)?;
        for (session, _) in self.session_timeouts_ms()? {
            self.context.applied.index = self.context.applied.index.next();
            self.entry_start = self.context.meter.total();
            self.close_session(session, 0, &mut Effects::default())??;
            self.changes.clear();
        }
        if is_divided {
            self.divide(&bootstrap.configuration.placement, committed)?;
            self.check_size(&bootstrap.configuration)?;
        }
        self.context.configuration.save(&mut *self.store)?;
        self.drop_changes()?;
        // A session that began after this state must not continue as if it still had its locks.
        chosen_sessions::reject_before(&mut *self.store, now.get())?;
        let metadata = bootstrap.metadata();
        for member in &bootstrap.members {
            let about = member.encode_to_vec().into();
            self.members.change(&mut *self.store, metadata.membership.clone(), &about)?;
        }
        Ok(self.finish(metadata.index, metadata.term)?)
    }

    /// Call this before [`Self::start_new_group`], so that the time since this state does not count for its deadlines.
    pub const fn keep_time(&mut self) {
        self.keeps_time = true;
    }
}
