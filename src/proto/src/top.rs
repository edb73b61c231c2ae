//! The accounts of several replicas.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::admin::v1::{Account, TopResponse};

impl TopResponse {
    /// Adds the parts. Each list keeps this many of the busiest accounts, and then those among as many of the largest.
    pub fn sum(parts: impl IntoIterator<Item = Self>, count: usize) -> Self {
        let mut sums = [const { BTreeMap::new() }; 3];
        for Self { applications, primitives, clients, nodes: _ } in parts {
            for (sums, accounts) in sums.iter_mut().zip([applications, primitives, clients]) {
                accounts.into_iter().for_each(|account| add(sums, account));
            }
        }
        let [applications, primitives, clients] = sums.map(|sums| first(sums.into_values().collect(), count));
        Self { applications, primitives, clients, nodes: Vec::new() }
    }
}

impl Account {
    /// The mean time from the arrival of a request to its reply, in seconds.
    pub fn mean_waiting_seconds(&self) -> Option<f64> {
        (self.requests_per_second > 0.0).then(|| self.waiting_seconds_per_second / self.requests_per_second)
    }
}

fn add(sums: &mut BTreeMap<([String; 5], u32), Account>, new: Account) {
    let names = [&new.application, &new.name, &new.program, &new.user, &new.address].map(String::clone);
    let sum = sums.entry((names, new.kind)).and_modify(|sum| {
        sum.requests_per_second += new.requests_per_second;
        sum.request_bytes_per_second += new.request_bytes_per_second;
        sum.rejections_per_second += new.rejections_per_second;
        sum.waiting_seconds_per_second += new.waiting_seconds_per_second;
        sum.stored_bytes += new.stored_bytes;
        sum.share_of_limit = sum.share_of_limit.into_iter().chain(new.share_of_limit).reduce(f64::max);
    });
    sum.or_insert(new);
}

fn first(mut accounts: Vec<Account>, count: usize) -> Vec<Account> {
    accounts.sort_by_key(|it| Reverse(it.stored_bytes));
    let mut by_size = Vec::from_iter(accounts.into_iter().enumerate());
    by_size.sort_by(|(_, one), (_, other)| other.requests_per_second.total_cmp(&one.requests_per_second));
    let is_kept =
        |by_load, by_size, it: &Account| by_load < count || (by_size < count && it.stored_bytes > 0);
    let kept =
        by_size.into_iter().enumerate().filter(|(by_load, (by_size, it))| is_kept(*by_load, *by_size, it));
    kept.map(|(_, (_, account))| account).collect()
}
