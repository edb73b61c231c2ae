//! Counts by name, in bounded memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_proto::admin::v1::Account;

/// A full table forgets the less busy half of its rows. So a name with a 512th of the recent requests keeps its row.
pub(super) const ROWS_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) requests: u64,
    pub(super) bytes: u64,
    pub(super) rejections: u64,
    pub(super) waited_us: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Row {
    /// Has no numbers.
    pub(super) name: Arc<Account>,
    /// The key of the row of its application.
    pub(super) application: u64,
    pub(super) total: Counts,
    /// The total at the start of the previous and of the current period.
    marks: [Counts; 2],
}

impl Row {
    /// Orders rows by their recent requests, and idle ones by their earlier requests.
    pub(super) const fn rank(&self) -> (u64, u64) {
        (self.total.requests - self.marks[0].requests, self.total.requests)
    }

    /// The name with its rates, if it is not idle. The previous period has started `span` ago.
    pub(super) fn rates(&self, span: Duration) -> Option<Account> {
        let rate = |count: fn(&Counts) -> u64| {
            (count(&self.total) - count(&self.marks[0])) as f64 / span.as_secs_f64()
        };
        (self.total != self.marks[0]).then(|| Account {
            requests_per_second: rate(|it| it.requests),
            request_bytes_per_second: rate(|it| it.bytes),
            rejections_per_second: rate(|it| it.rejections),
            waiting_seconds_per_second: rate(|it| it.waited_us) / 1e6,
            ..Account::clone(&self.name)
        })
    }
}

/// Rows by a hash of their names.
#[derive(Clone, Debug, Default)]
pub(super) struct Table(BTreeMap<u64, Row>);

impl Table {
    pub(super) fn get(&self, key: u64) -> Option<&Row> {
        self.0.get(&key)
    }

    pub(super) fn get_mut(&mut self, key: u64) -> Option<&mut Row> {
        self.0.get_mut(&key)
    }

    /// The row with a key. `name` names a new one.
    pub(super) fn row(&mut self, key: u64, application: u64, name: impl FnOnce() -> Account) -> &mut Row {
        if self.0.len() >= ROWS_MAX && !self.0.contains_key(&key) {
            let mut rows = Vec::from_iter(std::mem::take(&mut self.0));
            rows.select_nth_unstable_by_key(ROWS_MAX / 2, |(_, row)| row.rank());
            self.0 = rows.into_iter().skip(ROWS_MAX / 2).collect();
        }
        self.0.entry(key).or_insert_with(|| Row {
            name: Arc::new(name()),
            application,
            total: Counts::default(),
            marks: Default::default(),
        })
    }

    pub(super) fn start_period(&mut self) {
        self.0.values_mut().for_each(|row| row.marks = [row.marks[1], row.total]);
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.0.values()
    }

    /// The busiest rows.
    pub(super) fn first(&self, count: usize) -> Vec<&Row> {
        let mut rows = Vec::from_iter(self.rows());
        rows.sort_by_key(|row| std::cmp::Reverse(row.rank()));
        rows.truncate(count);
        rows
    }
}
