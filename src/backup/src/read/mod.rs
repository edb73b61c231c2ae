//! Lists, plans, restores and verifies backups.

pub(crate) mod catalog;
mod cut;
mod plan;
pub(crate) mod replay;

use std::path::Path;
use std::sync::Arc;

use synod_proto::admin::v1::{BackupWindow, RestorePlan};
use synod_replica::BootstrapConfiguration;
use synod_replica::machine::Machine;
use synod_storage::disk::RealDisk;
use synod_storage::state::{ChunkDir, MemoryStore};
use synod_types::{Error, ErrorCode, Limits, Result};
use tempfile::TempDir;

use self::catalog::{Catalog, common_windows};
use self::replay::{each_partition, replay};
use crate::bucket::Bucket;
use crate::format::keys::Keys;
use crate::format::messages::Verification;
use crate::format::names;
use crate::location::{Location, check_id};
use crate::store::local_error;
use crate::{now_ms, store};

/// How much of a backup was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The bytes that were read.
    pub done_bytes: u64,
    /// All bytes to read.
    pub total_bytes: u64,
}

/// Is called after each frame of a base, and after each segment.
pub type OnProgress<'a> = &'a mut dyn FnMut(Progress);

/// The backup of one group. Times are in milliseconds since 1970, and 0 means never.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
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
    /// The size of all bases and segments.
    pub bytes: u64,
    /// Whether the newest objects are encrypted.
    pub is_encrypted: bool,
    /// When the backup was last verified.
    pub verified_ms: u64,
    /// Why that verification has failed.
    pub verification_problem: Option<String>,
    /// A reason why a restore can fail, if the names and the heads show one.
    pub problem: Option<String>,
}

/// The result of a successful verification.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Verified {
    /// What was restored.
    pub plan: RestorePlan,
    /// The restored partitions, in order.
    pub partitions: Vec<VerifiedPartition>,
    /// Whether the result was stored in the backup, where the group finds it. That needs the permission to write.
    pub is_recorded: bool,
}

/// A restored state that equals the one which the group had after the same entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
        let keys = Keys::read(location.keys.as_deref())?;
        Ok(Self { bucket: Bucket { store: store::open(location, false)?, keys } })
    }

    /// All backups, in the order of their IDs. Reads no data.
    ///
    /// # Errors
    /// If the store fails.
    pub fn list(&self) -> Result<Vec<Summary>> {
        self.ids()?.into_iter().map(|id| self.summary(id)).collect()
    }

    fn ids(&self) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        for id in self.bucket.store.children("")?.into_iter().filter(|id| check_id(id).is_ok()) {
            if self.bucket.store.children(&id)?.iter().any(|child| child.parse::<u32>().is_ok()) {
                ids.push(id);
            }
        }
        ids.sort_unstable();
        Ok(ids)
    }

    fn summary(&self, id: String) -> Result<Summary> {
        let catalogs = plan::catalogs(&self.bucket, &id)?;
        let newest = catalogs.first().and_then(Catalog::newest);
        let complete = plan::check_complete(&id, &catalogs, newest);
        let header = newest.and_then(|newest| newest.header().ok()).cloned().unwrap_or_default();
        let timelines =
            || catalogs.iter().flat_map(|it| it.timelines.iter().map(move |timeline| (it, timeline)));
        let damage = timelines().find_map(|(catalog, timeline)| {
            let mut chain = timeline.chain(&catalog.folder, timeline.bases.first()?.last, timeline.last);
            timeline.header().err().or_else(|| chain.find_map(Result::err))
        });
        let windows: Vec<_> = catalogs.iter().filter(|_| complete.is_ok()).map(Catalog::windows).collect();
        let last_bases =
            catalogs.iter().map(|it| it.bases().map(|base| base.time_ms).max().unwrap_or_default());
        let verification = self.bucket.verification(&id)?;
        Ok(Summary {
            group: header.group,
            partitions: header.partitions,
            windows: common_windows(&windows),
            bases: catalogs.iter().flat_map(Catalog::bases).count() as u64,
            last_base_ms: last_bases.min().unwrap_or_default(),
            bytes: timelines()
                .flat_map(|(_, it)| it.bases.iter().chain(&it.segments))
                .map(|it| it.bytes)
                .sum(),
            is_encrypted: catalogs.iter().any(Catalog::is_encrypted),
            verified_ms: verification.time_ms,
            verification_problem: verification.problem,
            problem: complete.err().or(damage).map(|error| error.to_string()),
            id,
        })
    }

    fn choose(&self, id: Option<&str>) -> Result<String> {
        let ids = self.ids()?;
        let (code, problem) = match (id, ids.as_slice()) {
            (None, [only]) => return Ok(only.clone()),
            (Some(id), _) if ids.iter().any(|known| known == id) => return Ok(id.to_owned()),
            (_, []) => return Err(Error::new(ErrorCode::NotFound, "the location contains no backup")),
            (None, _) => (ErrorCode::Invalid, "the location contains several backups"),
            (Some(_), _) => (ErrorCode::NotFound, "the location contains no backup with this ID"),
        };
        let some = ids.get(..10).unwrap_or(&ids).join(", ");
        Err(Error::new(code, format!("{problem}: use one of the IDs {some}")))
    }

    /// Selects the writes before a time, or all writes. Without an ID, the location must have only one backup.
    ///
    /// # Errors
    /// If the backup does not cover the time, lacks an object, or cannot be read. The message names the cause.
    pub fn plan(&self, id: Option<&str>, time_ms: Option<u64>) -> Result<RestorePlan> {
        plan::plan(&self.bucket, &self.choose(id)?, time_ms)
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

    /// Loads the initial state of a partition of a new group into an empty store. An error of `progress` cancels this.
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
        let (old, new) = (plan.cuts.len(), placement.slots.partitions());
        if old != new as usize {
            let message = format!("the backup has {old} partitions, not {new}: use the same number");
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        // A replica has memory for twice its limit, and the state can shrink until the cut.
        let limit = bootstrap.configuration.limits.state_bytes;
        let mut machine = replay(&self.bucket, plan, placement.partition.get(), store, &mut |now, bytes| {
            if bytes > limit.saturating_add(limit / 2) {
                let message = format!(
                    "the state in the backup reaches {bytes} bytes or more, but the limit is {limit}: raise limits.stateBytes"
                );
                return Err(Error::new(ErrorCode::Invalid, message));
            }
            progress(now)
        })?;
        machine.start_new_group(bootstrap, plan.highest_number)?;
        Ok(machine)
    }

    /// Restores one partition after the other, and stores the result in the backup. Large values go into the directory `scratch`.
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
        let (id, scratch) = (self.choose(id)?, Scratch::new(scratch)?);
        let planned = plan::plan(&self.bucket, &id, time_ms);
        // A wrong time or key of the caller says nothing about the backup.
        let plan = match planned {
            Err(error) if time_ms.is_some() || error.code() == ErrorCode::Forbidden => return Err(error),
            planned => planned,
        };
        let verified = plan.and_then(|plan| Ok((self.restore_all(&plan, &scratch, progress)?, plan)));
        let record =
            Verification { time_ms: now_ms(), problem: verified.as_ref().err().map(ToString::to_string) };
        let is_recorded = self.bucket.write_message(&names::verification(&id), &record).is_ok();
        verified.map(|(partitions, plan)| Verified { plan, partitions, is_recorded })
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
