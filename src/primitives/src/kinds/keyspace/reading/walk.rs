//! Visits the keys of an interval in steps.

use bytes::Bytes;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_storage::state::{Blob, Table};

use crate::engine::context::{Outcome, View};
use crate::kinds::keyspace::history::{self, Found};
use crate::kinds::keyspace::interval::Interval;
use crate::kinds::keyspace::record::key_value;
use crate::records::keys::{self, Record};

/// The work of a step. A unit is about that of comparing or copying one byte.
#[derive(Default)]
pub(super) struct Work(usize);

impl Work {
    /// The work after which a step ends. Tests use a small one, so that they pause everywhere.
    pub(super) const STEP: usize = if cfg!(test) { 4 * Self::KEY } else { 256 << 10 };

    /// The work of passing a key.
    pub(super) const KEY: usize = 256;

    pub(super) const fn add(&mut self, work: usize) {
        self.0 += work;
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.0 >= Self::STEP
    }
}

/// A key as of the revision of the read.
pub(super) enum Version {
    /// A record of the current revision, which need not be decoded.
    Stored {
        key: Blob,
        stored: Blob,
    },
    Past(Found),
}

impl Version {
    fn key(&self) -> &[u8] {
        match self {
            Self::Stored { key, .. } => keys::subkey(key),
            Self::Past(found) => found.key(),
        }
    }

    /// How many bytes [`Version::read`] copies from a file.
    pub(super) const fn archived_bytes(&self) -> usize {
        if let Self::Past(found) = self { found.archived_bytes() } else { 0 }
    }

    pub(super) fn read(self, view: &View<'_>, work: &mut Work) -> Outcome<KeyValue> {
        work.add(Work::KEY + self.archived_bytes());
        match self {
            Self::Stored { key, stored } => key_value(keys::subkey(&key).to_vec(), stored),
            Self::Past(found) => Ok(found.read(view)?.unwrap_or_default()),
        }
    }
}

/// The keys that are left to visit.
pub(super) struct Walk {
    /// `None` at the end.
    rest: Option<Interval>,
    /// `None` is the current revision.
    past: Option<i64>,
}

impl Walk {
    pub(super) fn new(key: &Bytes, range_end: &Bytes, past: Option<i64>) -> Self {
        Self { rest: Some(Interval::new(key, range_end)), past }
    }

    /// Visits existing keys in ascending order, until the step has done its work. Returns whether the walk has ended: after
    /// the last key, or because `visit` has returned false.
    pub(super) fn step(
        &mut self,
        view: &View<'_>,
        work: &mut Work,
        mut visit: impl FnMut(Version, &mut Work) -> Outcome<bool>,
    ) -> Outcome<bool> {
        let Some(interval) = self.rest.take() else { return Ok(true) };
        for version in versions(view, &interval, self.past) {
            let version = version?;
            if !interval.reaches(version.key()) {
                break;
            }
            if work.is_exhausted() {
                self.rest = Some(Interval {
                    start: Bytes::copy_from_slice(version.key()),
                    end: interval.end.clone(),
                });
                return Ok(false);
            }
            work.add(Work::KEY);
            if !matches!(version, Version::Past(Found::Missing(_))) && !visit(version, work)? {
                break;
            }
        }
        Ok(true)
    }
}

/// The keys from the start of an interval on.
fn versions<'a>(
    view: &'a View<'a>,
    interval: &'a Interval,
    past: Option<i64>,
) -> Box<dyn Iterator<Item = Outcome<Version>> + 'a> {
    if past.is_some() {
        return Box::new(history::scan_at(view, interval, past).map(|found| found.map(Version::Past)));
    }
    let items = view.store.scan(Table::Data, keys::data_from(view.primitive, Record::Item, &interval.start));
    Box::new(items.map(|item| Ok(item.map(|(key, stored)| Version::Stored { key, stored })?)))
}
