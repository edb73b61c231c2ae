//! The features that depend on the feature level of a partition, and the level of each.
//!
//! A [`Feature`] is above [`FeatureLevel::OLDEST_SERVED`], so a client can meet a partition without it. Every partition
//! that serves has each [`PastFeature`], but old logs and backups have entries from before it.

use crate::FeatureLevel;

macro_rules! features {
    (
        $(#[$enum_doc:meta])*
        $enum:ident:
        $($level:literal => { $($(#[$doc:meta])* $name:ident,)* })*
    ) => {
        $(#[$enum_doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $enum {
            $($($(#[$doc])* $name,)*)*
        }

        impl $enum {
            #[cfg(test)]
            const ALL: &[Self] = &[$($(Self::$name,)*)*];

            /// The first level that has this feature.
            #[inline]
            pub const fn level(self) -> FeatureLevel {
                match self {
                    $($(Self::$name)|* => FeatureLevel($level),)*
                }
            }
        }
    };
}

// The features of a level never change after its release.
features! {
    /// A command or a behavior that a partition can lack while it serves.
    Feature:
    6 => {
        /// Each new leader advances the index to the clock, so fencing tokens also rise after a rollback of the volumes.
        TokensByClock,
        /// The first revision of a keyspace can follow the clock until an import replaces it.
        ProvisionalRevisions,
        /// An increment that would overflow fails, unless it asks to wrap.
        CheckedCounters,
        /// An undo must translate times. It evicts no entry, ends no follower, outdates no token, and counts what it leaves out.
        HarmlessUndo,
        /// A new limit of a stream keeps the messages that wait for consumers. A consumer counts the messages that limits remove unread.
        UnreadMessages,
        /// A change of options can require that the stored options are those that the caller has read.
        ExpectedOptions,
        /// The error of a transaction with too many operations says that the limit is for one partition.
        NamedTransactionLimit,
        /// A command can encode the partition 0 in its field `partition`.
        ExplicitPartition,
    }
}

features! {
    /// A change of the state machine at a level up to [`FeatureLevel::OLDEST_SERVED`].
    ///
    /// The behavior before it is a data format: an entry must have the same result, and access the store in the same
    /// way, whenever it is replayed.
    PastFeature:
    2 => {
        /// Commands and log entries have a budget of work. A rejected command is undone.
        WorkBudget,
        /// The limit of the state counts what a command adds, instead of the size of its request.
        QuotaByEffect,
        /// New messages of streams and queues are in the table `Payloads`.
        PayloadsOnDisk,
        /// After a recovery or a restore, the numbers of new primitives start at the floor of the partition.
        NumberFloor,
        /// The ID of a session is unique in the group.
        UniqueSessionIds,
        /// Lists and queues can move items to another partition.
        Transfers,
        /// A write of equal bytes gives a new version, unless it has `skip_if_equal`.
        EqualWritesChangeVersion,
        /// A retry of a publish or an upload does not conflict with its first attempt.
        RetriesWithoutConflict,
        /// A cache rejects an entry that alone exceeds its limit.
        CacheEntryLimit,
        /// The limit in the options of a semaphore also applies to waiting requests.
        SemaphoreLimitForWaiters,
        /// A lock stores the length of its lock delay.
        StoredLockDelay,
        /// A message fails when its last delivery ends, instead of at the next access.
        PromptDeadLetters,
        /// Streams remember failed messages. Streams and queues can redrive a single one.
        RedriveOne,
        /// The removal of a message from a stream ends its deliveries.
        TrackedDeliveries,
        /// An idle consumer does not expire before the waits of its pending messages end.
        ConsumerExpiryAfterDeliveries,
        /// An upload can take the space of replaced objects.
        ReclaimableChunks,
        /// A keyspace can import data of etcd. New leases skip the IDs that exist.
        KeyspaceImport,
    }
    3 => {
        /// Results and events refer to the payloads of messages. The subject and size of a message are in memory.
        PayloadReferences,
        /// The changes of a keyspace stay in memory, so a compaction reads no file.
        ChangesInMemory,
        /// A large command continues over several entries, or gets more work, instead of failing.
        LargeCommands,
        /// A full volume rejects every command that adds data, and the log gets only the hash of a large one.
        VolumeGuard,
        /// The messages of a partition have a limit of their own.
        MessageLimit,
        /// A move that the destination rejects leaves its source as it was.
        ExactReturns,
        /// The numbers of a restored group follow the clock, however many restores came before.
        NumbersByClock,
        /// A partition remembers the last write of an ended session, so it knows that a later one has not happened.
        LastWriteOfEndedSession,
        /// Locks and semaphores store since when a request holds or waits.
        LockAges,
        /// A dead letter has the time and the cause of its failure.
        FailureCauses,
    }
    4 => {
        /// A counter that its first use has created disappears when it expires.
        ExpiredCountersEnd,
        /// Any number of locks can guard a primitive.
        UnlimitedGuards,
        /// A leader change gives leases a short grace, instead of restarting them.
        LeaseGrace,
        /// The subject of a new message counts once toward the limit of the state.
        UncountedEnvelopes,
        /// On a full volume, a compaction frees as much as in a full partition.
        CompactionOnFullVolume,
        /// On a full volume, each entry removes some content of replaced and deleted objects.
        ChunksOnFullVolume,
        /// The error of a rejected message names `messageBytes`.
        NamedMessageLimit,
        /// A message of a queue has an ID, headers and times. Queues and streams store errors, workers and excused deliveries.
        MessageRecords,
        /// An import can follow a running etcd, or skip revisions. A keyspace can be frozen.
        KeyspaceMoves,
        /// A new, restored or recovered partition gets a new cluster ID. Revisions follow a slower clock than other numbers.
        Epochs,
    }
    5 => {
        /// Locks, semaphores and elections can use half of the reserve of a full partition.
        CoordinationReserve,
        /// Messages that time out together are separated before one of them becomes a dead letter.
        CrashBlame,
        /// Queues and consumers count how their deliveries end.
        DeliveryCounts,
        /// A queue can be paused, and can have a maximum rate and a maximum age of its dead letters.
        QueueControls,
        /// A message that is postponed by 0 goes behind the others.
        PostponeToEnd,
        /// A delivery that was in progress at the time of a backup does not count after a restore or an undo.
        RestoredDeliveries,
    }
}

impl FeatureLevel {
    /// Whether this level has a feature.
    #[inline]
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >= feature.level().0
    }

    /// Whether this level is from before a feature. That is true only for the entries of an old log or backup.
    #[inline]
    pub const fn replays_before(self, feature: PastFeature) -> bool {
        self.0 < feature.level().0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_served_level_has_no_feature_and_latest_has_all() {
        for &feature in Feature::ALL {
            assert!(!FeatureLevel::OLDEST_SERVED.has(feature), "{feature:?}");
            assert!(FeatureLevel::LATEST.has(feature), "{feature:?}");
        }
    }

    #[test]
    fn only_levels_that_are_not_served_replay_before_a_past_feature() {
        for &feature in PastFeature::ALL {
            assert!(FeatureLevel::FIRST.replays_before(feature), "{feature:?}");
            assert!(!feature.level().replays_before(feature), "{feature:?}");
            assert!(!FeatureLevel::OLDEST_SERVED.replays_before(feature), "{feature:?}");
        }
    }
}
