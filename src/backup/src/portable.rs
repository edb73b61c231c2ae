//! Portable files: a backup with one base for each partition, from another backup or from a running group.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use prost::Message as _;
use synod_proto::admin::v1::{ExportBackupResponse, RestorePlan};
use synod_replica::machine::Machine;
use synod_types::{Error, ErrorCode, Result};

use crate::format::frames::{Version, seal};
use crate::format::keys::Keys;
use crate::format::names::Folder;
use crate::location::Location;
use crate::read::progress::OnProgress;
use crate::read::replay::each_partition;
use crate::read::{Repository, Scratch};
use crate::store::file::FileWriter;
use crate::store::{Object, local_error, parent};
use crate::write::EXPORT_ID;
use crate::write::checkpoint::Checkpoint;

/// The only timeline of each partition.
const TIMELINE: u64 = 1;

/// Adds the state of a partition to a file. All partitions get the same time, so that the file has a window.
fn add(file: &mut FileWriter, keys: &Keys, plan: &RestorePlan, machine: &Machine) -> Result<()> {
    let mut checkpoint = Checkpoint::of(machine, plan.time_ms);
    checkpoint.header.number = checkpoint.header.number.max(plan.highest_number);
    let folder = Folder { id: plan.backup_id.clone(), partition: checkpoint.partition };
    let head = checkpoint.header.encode_to_vec();
    let name = folder.object(&checkpoint.base(TIMELINE)).name;
    file.add(&name, seal(&keys.current, &name, Version::Plain, checkpoint.into_frames()?)?)?;
    let name = folder.head(TIMELINE);
    file.add(&name, seal(&keys.current, &name, Version::Plain, std::iter::once(Ok(head)))?)
}

impl Repository {
    /// Writes the states that a plan selects into one file, encrypted with `keys`, and returns its size. The name must end in
    /// `.synod`. Large values pass through the directory `scratch`. After an error, an existing file is unchanged.
    ///
    /// # Errors
    /// As [`Repository::replay`], and if the file cannot be written.
    pub fn write_file(
        &self,
        plan: &RestorePlan,
        path: &Path,
        keys: Option<&Path>,
        scratch: &Path,
        progress: OnProgress<'_>,
    ) -> Result<u64> {
        let (keys, mut file, scratch) =
            (Keys::read(keys)?, FileWriter::create(path)?, Scratch::new(scratch)?);
        each_partition(plan, progress, |partition, progress| {
            add(&mut file, &keys, plan, &self.replay(plan, partition, scratch.store()?, progress)?)
        })?;
        file.finish()
    }
}

/// Collects what the leaders of all partitions send in response to `ExportBackup`.
pub struct Export {
    scratch: Scratch,
    /// The objects that have not ended, by name.
    open: BTreeMap<String, File>,
    /// For each partition: `None` before its first head, then the number of its heads since the window has opened.
    heads: Vec<Option<u32>>,
    /// Whether the clock of each leader has passed the times of all bases.
    has_window: bool,
}

impl Export {
    /// Keeps the objects in a temporary directory in `scratch`.
    ///
    /// # Errors
    /// If that cannot be created.
    pub fn new(scratch: &Path, partitions: u32) -> Result<Self> {
        Ok(Self {
            scratch: Scratch::new(scratch)?,
            open: BTreeMap::new(),
            heads: vec![None; partitions as usize],
            has_window: false,
        })
    }

    /// Stores the next message of any partition.
    ///
    /// # Errors
    /// If the message is invalid, or the disk fails.
    pub fn add(&mut self, message: &ExportBackupResponse) -> Result<()> {
        let object = Object { name: message.name.clone(), bytes: 0 };
        let partition =
            object.name.split('/').nth(1).and_then(|number| number.parse().ok()).unwrap_or_default();
        let folder = Folder { id: EXPORT_ID.to_owned(), partition };
        let is_head = folder.parse_head(&object).is_some();
        if !is_head && folder.parse(&object).is_none() {
            return Err(Error::new(
                ErrorCode::Invalid,
                "the node has sent an unknown object: update this program",
            ));
        }
        let path = self.scratch.path().join(&object.name);
        let (unfinished, open) = (path.with_extension("part"), self.open.remove(&object.name));
        let store = || {
            fs::create_dir_all(parent(&path))?;
            let mut file = open.map_or_else(|| File::create(&unfinished), Ok)?;
            file.write_all(&message.data)?;
            if message.is_last { fs::rename(&unfinished, &path).map(|()| None) } else { Ok(Some(file)) }
        };
        if let Some(file) = store().map_err(|error| local_error("write", &path, &error))? {
            self.open.insert(object.name, file);
        } else if is_head {
            if let Some(heads) = self.heads.get_mut(partition as usize) {
                *heads = Some(heads.unwrap_or_default() + u32::from(self.has_window));
            }
            self.has_window =
                self.has_window || self.heads.iter().all(Option::is_some) && self.plan().is_ok();
        }
        Ok(())
    }

    /// Whether the objects contain a state of the whole group. Call it after messages with `is_last`.
    pub fn is_complete(&self) -> bool {
        // Each partition must end after the window has opened, whatever its clock shows. Its next head can be older than that.
        self.heads.iter().all(|heads| *heads >= Some(2)) && self.plan().is_ok()
    }

    fn plan(&self) -> Result<(Repository, RestorePlan)> {
        let repository = Repository::open(&Location::new(self.scratch.path().to_string_lossy()))?;
        let plan = repository.plan(Some(EXPORT_ID), None)?;
        Ok((repository, plan))
    }

    /// As [`Repository::write_file`].
    ///
    /// # Errors
    /// As there, and if the export is not complete.
    pub fn write_file(
        self,
        path: &Path,
        keys: Option<&Path>,
        progress: OnProgress<'_>,
    ) -> Result<(RestorePlan, u64)> {
        let (repository, plan) = self.plan()?;
        let bytes = repository.write_file(&plan, path, keys, self.scratch.path(), progress)?;
        Ok((plan, bytes))
    }
}
