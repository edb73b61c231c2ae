//! What the host of a verification must have, and the record that it could not run one.

use synod_types::Result;

use super::catalog::{Catalog, common_windows};
use super::{Repository, plan};
use crate::format::messages::Verification;
use crate::format::names;
use crate::location::Settings;
use crate::time::now_ms;

/// The sizes of the largest partition, because a verification restores one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needs {
    /// The state, which is in memory.
    pub state_bytes: u64,
    /// The objects and messages, which are in temporary files.
    pub disk_bytes: u64,
}

/// `None` while no time of the backup can be restored, so that a verification would fail. Reads no data.
///
/// # Errors
/// If the store fails, or the keys cannot be read.
pub fn needs(settings: &Settings) -> Result<Option<Needs>> {
    let catalogs = plan::catalogs(&Repository::open(&settings.location)?.bucket, &settings.id)?;
    let headers: Vec<_> = catalogs.iter().filter_map(|it| it.newest()?.header().ok()).collect();
    let windows: Vec<_> = catalogs.iter().map(Catalog::windows).collect();
    let has_all = headers.first().is_some_and(|it| it.partitions as usize == catalogs.len());
    let sizes = || headers.iter().filter_map(|it| it.sizes);
    Ok((has_all && !common_windows(&windows).is_empty()).then(|| Needs {
        state_bytes: sizes().map(|it| it.state_bytes).max().unwrap_or_default(),
        disk_bytes: sizes().map(|it| it.disk_bytes).max().unwrap_or_default(),
    }))
}

/// Stores a failed verification, which the group then reports. The findings of the last one stay.
///
/// # Errors
/// As [`needs`].
pub fn record_failure(settings: &Settings, problem: String) -> Result<()> {
    let bucket = Repository::open(&settings.location)?.bucket;
    let record =
        Verification { time_ms: now_ms(), problem: Some(problem), ..bucket.verification(&settings.id)? };
    bucket.write_message(&names::verification(&settings.id), &record).map(drop)
}
