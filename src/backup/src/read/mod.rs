//! Lists, plans, restores and verifies backups.

mod ancestry;
pub(crate) mod branches;
pub(crate) mod catalog;
mod cut;
pub(crate) mod namesakes;
pub(crate) mod needs;
mod plan;
pub(crate) mod progress;
pub(crate) mod replay;
mod scrub;
pub(crate) mod search;
pub(crate) mod sizes;
pub(crate) mod undo;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use synod_primitives::{Stage, open_transactions};
use synod_proto::admin::v1::{BackupWindow, RestorePlan};
use synod_replica::BootstrapConfiguration;
use synod_replica::machine::Machine;
use synod_storage::disk::RealDisk;
use synod_storage::state::{ChunkDir, MemoryStore};
use synod_types::{Error, ErrorCode, Limits, Result};
use tempfile::TempDir;

use self::branches::{timelines_in, without_branch};
use self::catalog::{Catalog, common_windows, list_packs};
use self::namesakes::Namesakes;
use self::progress::{OnProgress, Progress};
use self::replay::{each_partition, replay};
use crate::format::keys::Keys;
use crate::format::messages::Verification;
use crate::format::names::{self, Folder, Kind};
use crate::location::{Location, Settings, check_id};
use crate::store::bucket::Bucket;
use crate::store::{self, in_parallel, local_error};
use crate::time::{format_time, now_ms};

const WARNINGS_MAX: usize = 20;

/// An idle group writes its heads at least this often.
const RUNNING_MS: u64 = 60_000;

/// The backup of one group. Times are in milliseconds since 1970, and 0 means never.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// The name of the backup in its location.
    pub id: String,
    /// The group that wrote it, as `namespace/name`. Empty if it cannot be read.
    pub group: String,
    /// The number of partitions of the group.
    pub partitions: u32,
    /// The times to which the group can be restored, oldest first. Between two windows is a gap.
    pub windows: Vec<BackupWindow>,
    /// The number of bases, of all partitions.
    pub bases: u64,
    /// Every partition has a base that is at least this new.
    pub last_base_ms: u64,
    /// The size of all bases, packs and segments.
    pub bytes: u64,
    /// Whether the newest objects are encrypted.
    pub is_encrypted: bool,
    /// When the backup was last verified.
    pub verified_ms: u64,
    /// Why that verification has failed.
    pub verification_problem: Option<String>,
    /// A reason why a restore can fail, if the names, the heads or the last verification show one.
    pub problem: Option<String>,
}

/// A backup, with the traces of copies of its group.
#[derive(Clone, Debug)]
pub struct Listed {
    /// All else.
    pub summary: Summary,
    /// If two groups have written this history at the same time: its branches, and how to select or discard one.
    pub fork: Option<String>,
    /// If the group has started from copied or older volumes: the time that has the writes that they lack.
    pub later_writes: Option<String>,
}

/// The result of a successful verification.
#[derive(Clone, Debug, PartialEq)]
pub struct Verified {
    /// What was restored.
    pub plan: RestorePlan,
    /// The restored partitions, in order.
    pub partitions: Vec<VerifiedPartition>,
    /// Whether the result was stored in the backup, where the group finds it. That needs the permission to write, and happens only
    /// for the end of the backup.
    pub is_recorded: bool,
}

/// A restored state that equals the one which the group had after the same entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedPartition {
    /// The last log entry.
    pub log_index: u64,
    /// The number of keys in the state.
    pub keys: u64,
    /// The hash of the state.
    pub state_hash: String,
}

/// The backups in a location.
pub struct Repository {
    pub(crate) bucket: Bucket,
}

impl Repository {
    /// Opens a location for reading.
    ///
    /// # Errors
    /// If the settings, credentials or keys are invalid, or the directory or file cannot be read.
    pub fn open(location: &Location) -> Result<Self> {
        let mut keys = Keys::read(location.keys.as_deref())?;
        if location.requires_encryption {
            keys.require_encryption()?;
        }
        Ok(Self { bucket: Bucket::new(store::open(location, false)?, keys) })
    }

    /// All backups, in the order of their IDs. Reads no data.
    ///
    /// # Errors
    /// If the store fails.
    pub fn list(&self) -> Result<Vec<Summary>> {
        Ok(list(self)?.into_iter().map(|it| it.summary).collect())
    }

    fn ids(&self) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        for id in search::names(&self.bucket)? {
            if self.bucket.store.children(&id)?.iter().any(|child| child.parse::<u32>().is_ok()) {
                ids.push(id);
            }
        }
        ids.sort_unstable();
        Ok(ids)
    }

    fn summary(&self, id: String, namesakes: &[Namesakes]) -> Result<Listed> {
        let (bucket, mut bytes) = (&self.bucket, 0);
        let mut catalogs = plan::catalogs(bucket, &id)?;
        let fork = catalogs.iter().find_map(Catalog::fork);
        let later_writes = catalogs.iter().find_map(Catalog::later_writes);
        let segments = in_parallel(&catalogs, |it| catalog::list(bucket, &it.folder, Kind::Segment))?;
        let verification = bucket.verification(&id)?;
        for (catalog, segments) in catalogs.iter_mut().zip(segments) {
            let packs = list_packs(bucket, &catalog.folder)?;
            bytes += catalog.bases().chain(&segments).map(|it| it.bytes).sum::<u64>();
            bytes += packs.iter().map(|it| it.bytes).sum::<u64>();
            *catalog = catalog.without_discarded().with(&segments);
            catalog.remove(&verification.unusable.iter().cloned().collect());
        }
        let newest = catalogs.first().and_then(Catalog::newest);
        let complete = plan::check_complete(&id, &catalogs, newest);
        let header = newest.and_then(|newest| newest.header().ok()).cloned().unwrap_or_default();
        let timelines =
            || catalogs.iter().flat_map(|it| it.timelines.iter().map(move |timeline| (it, timeline)));
        let damage = timelines().find_map(|(catalog, timeline)| {
            timeline.header().err().or_else(|| timeline.describe(&catalog.folder, timeline.holes.last()?))
        });
        let windows: Vec<_> = catalogs.iter().filter(|_| complete.is_ok()).map(Catalog::windows).collect();
        let last_bases =
            catalogs.iter().map(|it| it.bases().map(|base| base.time_ms).max().unwrap_or_default());
        let found = verification.unusable.first().map(|name| unusable_object(name));
        let fork = fork.or_else(|| namesakes.iter().find_map(|it| it.fork(Some(&id))));
        let summary = Summary {
            group: header.group,
            partitions: header.partitions,
            windows: common_windows(&windows),
            bases: catalogs.iter().flat_map(Catalog::bases).count() as u64,
            last_base_ms: last_bases.min().unwrap_or_default(),
            bytes,
            is_encrypted: catalogs.iter().any(Catalog::is_encrypted),
            verified_ms: verification.time_ms,
            verification_problem: verification.problem,
            problem: complete.err().or(damage).map(|error| error.to_string()).or(found),
            id,
        };
        Ok(Listed { summary, fork, later_writes })
    }

    /// The ID of a backup, or of the backup of a branch.
    fn choose(&self, name: Option<&str>) -> Result<String> {
        let ids = self.ids()?;
        let (code, problem) = match (name.map(without_branch), ids.as_slice()) {
            (None, [only]) => return Ok(only.clone()),
            (Some(id), _) if ids.iter().any(|known| known == id) => return Ok(id.to_owned()),
            (_, []) => return Err(Error::new(ErrorCode::NotFound, "the location contains no backup")),
            (None, _) => (ErrorCode::Invalid, "the location contains several backups"),
            (Some(_), _) => (ErrorCode::NotFound, "the location contains no backup with this ID"),
        };
        let describe = |id: &String| {
            let catalog = Catalog::without_segments(&self.bucket, Folder { id: id.clone(), partition: 0 })?;
            let header = catalog.newest().and_then(|newest| newest.header().ok());
            let about = header.map(|it| format!(" ({} until {})", it.group, format_time(it.time_ms)));
            Ok((header.map(|it| it.time_ms), format!("{id}{}", about.unwrap_or_default())))
        };
        let mut described = in_parallel(&ids, describe)?;
        described.sort_by_key(|(time_ms, _)| std::cmp::Reverse(*time_ms));
        let newest: Vec<_> = described.into_iter().take(5).map(|(_, text)| text).collect();
        Err(Error::new(code, format!("{problem}: use one of the IDs {}", newest.join(", "))))
    }

    /// Selects the writes before a time, or all writes. Without an ID, the location must have only one backup. If the backup has
    /// forked before that time, the ID must name a branch, as `synod backup list` shows it.
    ///
    /// # Errors
    /// If the backup does not cover the time, lacks an object, or cannot be read. The message names the cause.
    pub fn plan(&self, id: Option<&str>, time_ms: Option<u64>) -> Result<RestorePlan> {
        let named = timelines_in(id)?;
        let id = self.choose(id)?;
        let plan = plan::plan(&self.bucket.afresh(), &id, &named, time_ms)?;
        let highest_number = search::highest_number(&self.bucket, &id)?.max(plan.highest_number);
        Ok(RestorePlan { highest_number, ..plan })
    }

    /// Loads the state that a partition had at its cut into an empty store.
    ///
    /// # Errors
    /// If an object is missing or damaged, a key is missing, or the state differs from that of the group.
    pub fn replay(
        &self,
        plan: &RestorePlan,
        partition: u32,
        store: MemoryStore,
        progress: OnProgress<'_>,
    ) -> Result<Machine> {
        replay(&self.bucket, plan, partition, store, &mut |now, _| {
            progress(now);
            Ok(())
        })
    }

    /// Loads the initial state of a partition of a new group into an empty store. An error of `progress` cancels this. The group can
    /// have a multiple of the backup's partitions, if it has another name.
    ///
    /// # Errors
    /// As [`Repository::replay`] and [`Machine::start_new_group`].
    pub fn restore(
        &self,
        plan: &RestorePlan,
        bootstrap: &BootstrapConfiguration,
        store: MemoryStore,
        progress: &mut dyn FnMut(Progress) -> Result<()>,
    ) -> Result<Machine> {
        let placement = &bootstrap.configuration.placement;
        check_new_group(plan, &bootstrap.configuration.group, placement.slots.partitions())?;
        let parents = u32::try_from(plan.cuts.len()).unwrap_or(u32::MAX);
        let (parent, empty) = (placement.partition.get() % parents, store.clone());
        // A replica has memory for twice its limit, and the state can shrink until the cut.
        let limit = bootstrap.configuration.limits.state_bytes;
        let mut machine = replay(&self.bucket, plan, parent, store, &mut |now, bytes| {
            if bytes > limit.saturating_add(limit / 2) {
                let message = format!(
                    "the state in the backup reaches {bytes} bytes or more, but the limit is {limit}: raise limits.stateBytes"
                );
                return Err(Error::new(ErrorCode::Invalid, message));
            }
            progress(now)
        })?;
        if plan.keeps_time {
            machine.keep_time();
        }
        // With as many partitions, the new leaders ask each other for the decisions.
        let mut committed = Vec::new();
        if parents != placement.slots.partitions() {
            let open = open_transactions(machine.store(), parent)?;
            let deciders: BTreeSet<_> = open.iter().map(|step| step.transaction.decided_by).collect();
            for decider in deciders.into_iter().filter(|decider| *decider != parent) {
                let other = replay(&self.bucket, plan, decider, empty.clone(), &mut |now, _| progress(now))?;
                let steps = open_transactions(other.store(), decider)?.into_iter();
                committed.extend(steps.filter(|it| it.stage == Stage::Committed).map(|it| it.transaction));
            }
        }
        machine.start_as_share(bootstrap, plan.highest_number, &committed)?;
        Ok(machine)
    }

    /// Restores one partition after the other. Large values go into the directory `scratch`. Without a time, it also checks a share
    /// of the other objects, and stores the result in the backup.
    ///
    /// # Errors
    /// As [`Repository::plan`] and [`Repository::restore`].
    pub fn verify(
        &self,
        id: Option<&str>,
        time_ms: Option<u64>,
        scratch: &Path,
        progress: OnProgress<'_>,
    ) -> Result<Verified> {
        verify(self, id, time_ms, scratch, progress).map(|(verified, _)| verified)
    }

    fn restore_all(
        &self,
        plan: &RestorePlan,
        scratch: &Scratch,
        progress: OnProgress<'_>,
    ) -> Result<Vec<VerifiedPartition>> {
        let mut partitions = Vec::new();
        each_partition(plan, progress, |partition, progress| {
            let mut machine = self.replay(plan, partition, scratch.store()?, progress)?;
            partitions.push(VerifiedPartition {
                log_index: machine.applied().log_index.get(),
                keys: machine.store().len(),
                state_hash: machine.state_hash().to_string(),
            });
            let mut configuration = machine.configuration().clone();
            configuration.limits = Limits { state_bytes: u64::MAX, ..configuration.limits };
            let members = machine.members().iter().cloned().collect();
            let bootstrap = BootstrapConfiguration { configuration, members, accept_quorum: 0 };
            machine.start_new_group(&bootstrap, plan.highest_number)
        })?;
        Ok(partitions)
    }
}

/// As [`Repository::verify`]. Also returns warnings about the damage that has not prevented the restore.
///
/// # Errors
/// As [`Repository::verify`].
pub fn verify(
    repository: &Repository,
    id: Option<&str>,
    time_ms: Option<u64>,
    scratch: &Path,
    progress: OnProgress<'_>,
) -> Result<(Verified, Vec<String>)> {
    let named = timelines_in(id)?;
    let (id, scratch) = (repository.choose(id)?, Scratch::new(scratch)?);
    let own = Repository { bucket: repository.bucket.afresh() };
    let fork = plan::catalogs(&own.bucket, &id)?.iter().find_map(Catalog::fork);
    // A wrong key of the caller, an outage, a fork or an earlier time says nothing about the end of the backup.
    let says_nothing = |error: &Error| {
        error.is_retryable()
            || error.code() == ErrorCode::Forbidden
            || fork.is_some() && error.code() == ErrorCode::Conflict
    };
    let plan = plan::plan(&own.bucket, &id, &named, time_ms);
    let restored = plan.and_then(|plan| Ok((own.restore_all(&plan, &scratch, progress)?, plan)));
    let (mut is_recorded, mut record) = (false, Verification::default());
    if time_ms.is_none() && named.is_empty() && !restored.as_ref().is_err_and(says_nothing) {
        let problem = restored.as_ref().err().map(ToString::to_string);
        let findings = scrub::scrub(&own.bucket, &id, &own.bucket.verification(&id)?)?;
        record = Verification { time_ms: now_ms(), problem, ..findings };
        is_recorded = own.bucket.write_message(&names::verification(&id), &record).is_ok();
    }
    let mut unusable = own.bucket.unusable();
    unusable.extend(record.unusable);
    let unusable = unusable.iter().map(|name| unusable_object(name));
    let holes = record.holes.iter().map(|hole| {
        format!(
            "partition {} has a gap from {} until its next base",
            hole.partition,
            format_time(hole.time_ms)
        )
    });
    // The credentials can be limited to this backup.
    let namesakes = Namesakes::of_all(&own.bucket).unwrap_or_default();
    let forks = fork.into_iter().chain(namesakes.iter().filter_map(|it| it.fork(Some(&id))));
    let later_writes = restored.as_ref().ok().map(|(_, plan)| plan.later_writes.clone());
    let forks = forks.chain(later_writes.filter(|it| !it.is_empty()));
    let warnings = forks.chain(holes).chain(unusable).take(WARNINGS_MAX).collect();
    restored.map(|(partitions, plan)| (Verified { plan, partitions, is_recorded }, warnings))
}

/// As [`Repository::plan`], but without a plan if the destination is known to have no such backup. Without an ID,
/// selects the newest backup of a group, other than the one in the settings.
///
/// # Errors
/// [`ErrorCode::Corrupt`] if the backup is incomplete. Otherwise as [`Repository::open`] and [`Repository::plan`].
pub fn plan_if_exists(settings: &Settings, group: &str, id: Option<&str>) -> Result<Option<RestorePlan>> {
    if settings.location.is_missing_directory()? {
        return Ok(None);
    }
    let repository = Repository::open(&settings.location)?;
    let (bucket, store) = (&repository.bucket, &repository.bucket.store);
    let id = match id {
        Some(id) => {
            check_id(id)?;
            (!store.children(id)?.is_empty()).then(|| id.to_owned())
        }
        None => {
            let namesakes = Namesakes::of(bucket, group, &mut BTreeSet::from([settings.id.clone()]))?;
            namesakes.newest()?.map(|it| it.id.clone())
        }
    };
    let Some(id) = id else { return Ok(None) };
    repository.plan(Some(&id), None).map(Some).map_err(|error| {
        let code = if error.code() == ErrorCode::NotFound { ErrorCode::Corrupt } else { error.code() };
        Error::new(code, format!("the backup \"{id}\" exists, but: {}", error.message()))
    })
}

/// As [`Repository::list`], with forks and later writes.
///
/// # Errors
/// If the store fails.
pub fn list(repository: &Repository) -> Result<Vec<Listed>> {
    let namesakes = Namesakes::of_all(&repository.bucket)?;
    repository.ids()?.into_iter().map(|id| repository.summary(id, &namesakes)).collect()
}

/// Gives up a branch of a backup that has forked, or a backup that has forked from another one. Returns its end. This deletes nothing,
/// and has no effect after a further write.
///
/// # Errors
/// [`ErrorCode::Conflict`] if it is not one of several branches. Otherwise as [`Repository::plan`].
pub fn discard(repository: &Repository, name: &str) -> Result<u64> {
    let bucket = &repository.bucket;
    let named = timelines_in(Some(name))?;
    let id = repository.choose(Some(name))?;
    if named.is_empty() {
        for namesakes in Namesakes::of_all(bucket)? {
            if let Some(until_ms) = namesakes.discard(bucket, &id)? {
                return Ok(until_ms);
            }
        }
    }
    branches::discard(bucket, &plan::catalogs(bucket, &id)?, &named)
}

/// A warning for a restore of the end of a backup, if it lacks writes, or its group seems to be running.
pub fn source_warning(plan: &RestorePlan, now_ms: u64) -> Option<String> {
    if !plan.later_writes.is_empty() {
        return Some(plan.later_writes.clone());
    }
    let age_ms = now_ms.saturating_sub(plan.cuts.iter().map(|cut| cut.time_ms).max()?);
    (age_ms <= RUNNING_MS).then(|| {
        format!(
            "{} has written this backup {}s ago. If it still runs, both groups grant the same locks: let no program use both",
            plan.group,
            age_ms / 1_000
        )
    })
}

/// Rejects a group, given as `namespace/name`, that cannot start from a plan.
///
/// # Errors
/// [`ErrorCode::Invalid`], with the remedy.
pub fn check_new_group(plan: &RestorePlan, group: &str, partitions: u32) -> Result<()> {
    let (old, new) = (plan.cuts.len(), partitions as usize);
    let message = if new == 0 || !new.is_multiple_of(old) {
        format!("the backup has {old} partitions, not {new}: use the same number, or a multiple")
    } else if new != old && plan.group == group {
        // Clients of all releases fail if the name changes, but older ones ignore a new count.
        format!(
            "the group {group} had {old} partitions, and its running clients would see only a part of the data in {new}: \
             give the new group another name"
        )
    } else {
        return Ok(());
    };
    Err(Error::new(ErrorCode::Invalid, message))
}

fn unusable_object(name: &str) -> String {
    let or_its_packs = if name.contains("/bases/") { ", needs a damaged pack," } else { "" };
    format!(
        "the backup object \"{name}\" is damaged{or_its_packs} or needs another key, or is unencrypted although encryption is required"
    )
}

/// A temporary directory, which is removed when this is dropped.
pub(crate) struct Scratch(TempDir);

impl Scratch {
    pub(crate) fn new(parent: &Path) -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let created =
            std::fs::create_dir_all(parent).and_then(|()| builder.prefix("synod-").tempdir_in(parent));
        created.map(Self).map_err(|error| local_error("create a directory in", parent, &error))
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// An empty store with its large values here. The previous one must be gone.
    pub(crate) fn store(&self) -> Result<MemoryStore> {
        let dir = ChunkDir::open(Arc::new(RealDisk), self.path().join("chunks"));
        dir.map(MemoryStore::with_chunks_in)
            .map_err(|error| Error::new(ErrorCode::Unavailable, error.to_string()))
    }
}
