//! Storage of numbered records.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::prefix::check_prefix;
use crate::{PrefixedLog, lock};

/// Records, ordered by number. Each acceptor and each ID generator needs its own log.
///
/// A change is atomic, and durable when the call returns. After a failed change, all calls must fail.
pub trait Log: Send {
    /// Stores a record. It replaces one with the same number.
    fn record(&mut self, number: u64, data: &[u8]) -> io::Result<()>;

    /// The records with these numbers, in order.
    fn range(&self, numbers: Range<u64>) -> io::Result<Vec<(u64, Vec<u8>)>>;

    /// The highest number of a record.
    fn last(&self) -> io::Result<Option<u64>>;

    /// Removes the records with these numbers.
    fn remove(&mut self, numbers: Range<u64>) -> io::Result<()>;

    /// The record with this number, which must be less than `u64::MAX`.
    fn get(&self, number: u64) -> io::Result<Option<Vec<u8>>> {
        Ok(self.range(number..number.saturating_add(1))?.pop().map(|(_, data)| data))
    }
}

/// A log that lasts as long as the process. Clones share their records, so a test can restart an acceptor.
#[derive(Clone, Debug, Default)]
pub struct MemoryLog(Arc<Contents>);

#[derive(Debug, Default)]
struct Contents {
    records: Mutex<BTreeMap<u64, Vec<u8>>>,
    prefixed: Mutex<BTreeMap<String, MemoryLog>>,
}

impl MemoryLog {
    pub(crate) fn records(&self) -> MutexGuard<'_, BTreeMap<u64, Vec<u8>>> {
        lock(&self.0.records)
    }
}

impl PrefixedLog for MemoryLog {
    fn with_prefix(&self, prefix: &str) -> io::Result<Self> {
        check_prefix(prefix)?;
        Ok(lock(&self.0.prefixed).entry(prefix.to_owned()).or_default().clone())
    }
}

impl Log for MemoryLog {
    fn record(&mut self, number: u64, data: &[u8]) -> io::Result<()> {
        self.records().insert(number, data.to_vec());
        Ok(())
    }

    fn range(&self, numbers: Range<u64>) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let numbers = numbers.start..numbers.end.max(numbers.start);
        Ok(self.records().range(numbers).map(|(number, data)| (*number, data.clone())).collect())
    }

    fn last(&self) -> io::Result<Option<u64>> {
        Ok(self.records().keys().next_back().copied())
    }

    fn remove(&mut self, numbers: Range<u64>) -> io::Result<()> {
        self.records().retain(|number, _| !numbers.contains(number));
        Ok(())
    }
}
