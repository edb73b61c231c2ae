//! The places that keep objects: a directory, a cloud, or one portable file.

pub(crate) mod bucket;
#[cfg(feature = "cloud")]
mod checksum;
#[cfg(feature = "cloud")]
mod cloud;
mod directory;
pub(crate) mod file;
#[cfg(feature = "cloud")]
mod http;
pub(crate) mod objects;
mod open;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_types::{Error, ErrorCode, Result};

pub(crate) use self::open::open;
pub(crate) use crate::format::names::Object;

/// Number of requests that one task sends at once.
pub(crate) const REQUESTS_AT_ONCE: usize = 16;

/// The same for requests with much data, which is in memory meanwhile.
pub(crate) const TRANSFERS_AT_ONCE: usize = 4;

/// Whether a listing can end with an object.
pub(crate) type IsLast = Arc<dyn Fn(&Object) -> bool + Send + Sync>;

/// Objects by name. `/` separates the parts of a name. Every call ends in bounded time.
pub(crate) trait Store: Send + Sync {
    /// All objects below a directory.
    fn list(&self, dir: &str) -> Result<Vec<Object>>;

    /// The objects below a directory whose names follow `after`, at least up to the first that `is_last`.
    fn list_after(&self, dir: &str, after: &str, _is_last: IsLast) -> Result<Vec<Object>> {
        Ok(self.list(dir)?.into_iter().filter(|object| object.name.as_str() > after).collect())
    }

    /// The last parts of the names of the directories in a directory.
    fn children(&self, dir: &str) -> Result<Vec<String>>;

    /// A part of an object, shorter or empty at its end.
    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes>;

    /// Creates or replaces an object of roughly `expected_bytes`, atomically and durably. With 0, it does not wait for an outage to end.
    fn write(
        &self,
        name: &str,
        expected_bytes: u64,
        blocks: &mut dyn Iterator<Item = Result<Bytes>>,
    ) -> Result<()>;

    /// Removes an object if it exists.
    fn delete(&self, name: &str) -> Result<()>;

    /// Removes what killed writers have left below a directory at least `age` ago, unless that is the job of the store.
    fn delete_unfinished(&self, _dir: &str, _age: Duration) -> Result<()> {
        Ok(())
    }
}

pub(crate) fn missing(name: &str) -> Error {
    Error::new(ErrorCode::NotFound, format!("the backup object \"{name}\" is missing"))
}

pub(crate) fn local_error(action: &str, path: &Path, error: &std::io::Error) -> Error {
    let is_missing = error.kind() == std::io::ErrorKind::NotFound;
    let code = if is_missing { ErrorCode::NotFound } else { ErrorCode::Unavailable };
    Error::new(code, format!("cannot {action} \"{}\": {error}", path.display()))
}

/// The directory of a file.
pub(crate) fn parent(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Runs requests for all items, several at once. Returns their results in order, or the first error.
pub(crate) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    request: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let work = |share: &[T]| share.iter().map(&request).collect::<Result<Vec<_>>>();
    if items.len() <= 1 {
        return work(items);
    }
    std::thread::scope(|scope| {
        let shares = items.chunks(items.len().div_ceil(REQUESTS_AT_ONCE));
        let threads: Vec<_> =
            shares.map(|share| std::thread::Builder::new().spawn_scoped(scope, || work(share))).collect();
        let mut results = Vec::with_capacity(items.len());
        for thread in threads {
            results
                .extend(thread.map_err(|error| no_thread(&error))?.join().unwrap_or_else(|_| Err(ended()))?);
        }
        Ok(results)
    })
}

/// Runs work on a thread of its own.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop).map_err(|error| no_thread(&error))
}

fn no_thread(error: &std::io::Error) -> Error {
    Error::new(ErrorCode::ResourceExhausted, format!("cannot start a thread: {error}"))
}

pub(crate) fn ended() -> Error {
    Error::new(ErrorCode::Unavailable, "the work on the backup has stopped")
}
