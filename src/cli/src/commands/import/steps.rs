//! Groups the items of a keyspace into the steps of an import.

use std::collections::VecDeque;

use prost::Message as _;
use synod_etcd_file::Error;
use synod_proto::keyspace::v1::Record;
use synod_proto::keyspace::v1::record::Item;

/// Maximum size of a step, unless a single record is larger.
pub(super) const STEP_BYTES: usize = 768 << 10;

/// Maximum number of records in a step.
pub(super) const STEP_RECORDS: usize = 2_000;

pub(super) struct Steps<I> {
    pub(super) items: I,
    /// The records that were read, but not added yet.
    pub(super) unsent: VecDeque<Record>,
    pub(super) bytes_max: usize,
}

impl<I: Iterator<Item = Result<Item, Error>>> Steps<I> {
    /// The records of the next step, which remain in `unsent`. None at the end.
    pub(super) fn next(&mut self) -> Result<Vec<Record>, Error> {
        let (mut records, mut total) = (Vec::new(), 0);
        while records.len() < STEP_RECORDS {
            if records.len() == self.unsent.len() {
                self.unsent.extend(self.items.next().transpose()?.map(|item| Record { item: Some(item) }));
            }
            let Some(record) = self.unsent.get(records.len()) else { break };
            total += bytes(record);
            if total > self.bytes_max && !records.is_empty() {
                break;
            }
            records.push(record.clone());
        }
        Ok(records)
    }
}

/// The size of a record in a step, at most.
pub(super) fn bytes(record: &Record) -> usize {
    record.encoded_len() + 5
}
