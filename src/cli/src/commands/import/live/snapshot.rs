//! Downloads a snapshot of etcd into a temporary file.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use synod_etcd_file::{Checksum, Error, Snapshot};

use super::OUTAGE_MAX;
use super::link::Link;
use super::source::{Etcd, within};
use super::spool::unusable;
use crate::exit::{Exit, Failure};
use crate::progress;

const DOWNLOADS_MAX: u32 = 5;

pub(super) async fn take(etcd: &Etcd, directory: &Path) -> Result<Snapshot, Failure> {
    for _ in 0..DOWNLOADS_MAX {
        if let Some(file) = download(etcd, directory).await? {
            return read(move || Snapshot::open(file, Checksum::Required, |_| {})).await;
        }
    }
    Err(Failure::new(
        Exit::UNAVAILABLE,
        format!("the download of a snapshot was interrupted {DOWNLOADS_MAX} times"),
    )
    .hint("check the health of etcd and the network, and repeat the command"))
}

/// `None` if it was interrupted.
async fn download(etcd: &Etcd, directory: &Path) -> Result<Option<File>, Failure> {
    let mut file = tempfile::tempfile_in(directory).map_err(unusable)?;
    let (mut part, mut parts) = etcd.call(Link::snapshot).await?;
    let bar = progress::bytes(Some(part.remaining_bytes.saturating_add(part.blob.len() as u64)));
    loop {
        file.write_all(&part.blob).map_err(unusable)?;
        bar.inc(part.blob.len() as u64);
        match within(OUTAGE_MAX, parts.message()).await {
            Ok(Some(next)) => part = next,
            Ok(None) => return Ok(Some(file)),
            Err(_) => return Ok(None),
        }
    }
}

/// Reads on another thread, so that the watch and the session continue.
pub(super) async fn read<T: Send + 'static>(
    reading: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(reading).await.map_err(unreadable)?.map_err(unreadable)
}

pub(super) fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot read the snapshot of etcd: {error}"))
}
