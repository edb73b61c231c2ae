//! A top-k list is sorted, and no count is too high. While all items fit into the list, the counts are exact.

use std::collections::BTreeMap;
use std::iter::repeat;

use bytes::Bytes;
use synod_proto::top_k::v1 as wire;

use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, check_due, checked_by, require, same};
use crate::sim::kinds::Profile;

pub(in crate::sim) fn profile() -> Profile {
    let options = wire::Options { k: 3, decay_percent: 50, ..wire::Options::default() };
    checked_by::<TopK>().with_versions().with_options(OfType::TopK(options))
}

/// The default length of the list.
const K: usize = 10;

#[derive(Default)]
struct TopK {
    /// The length of the list. It is set when items are added.
    k: usize,
    counts: BTreeMap<Bytes, u32>,
    deadline_ms: Option<u64>,
    version: u64,
}

impl TopK {
    fn add(&mut self, added: impl Iterator<Item = (Bytes, u32)>, done: &Done) {
        self.k = match &done.options {
            Some(OfType::TopK(options)) if options.k > 0 => options.k as usize,
            _ => K,
        };
        for (item, count) in added {
            self.version = done.index;
            if count > 0 {
                *self.counts.entry(item).or_default() += count;
            }
        }
    }
}

impl Model for TopK {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        match command {
            Write::TopKAdd(add) => {
                self.add(add.items.into_iter().zip(add.counts.into_iter().chain(repeat(1))), done)
            }
            Write::TopKMerge(merge) => self.add(merge.items.into_iter().map(|it| (it.item, it.count)), done),
            Write::TopKExpire(expire) if expire.ttl_ms == Some(0) => *self = Self::default(),
            Write::TopKExpire(expire) => self.deadline_ms = done.deadline(expire.ttl_ms),
            _ => {}
        }
        Ok(())
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        if matches!(event, Event::TopK(wire::Event { deleted: true })) && self.version != 0 {
            check_due(std::mem::take(self).deadline_ms, now_ms)?;
        }
        Ok(())
    }

    fn version_of(&self, _: &str) -> Option<u64> {
        Some(self.version)
    }

    fn renew_version(&mut self, _: &str, version: u64) {
        self.version = version;
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        same("version", state.version(Read::TopKVersion, "")?, self.version)?;
        let wire::ListResponse { items } = state.read(Read::TopKList(Default::default()))?;
        require(items.iter().rev().is_sorted_by_key(|item| item.count), "not sorted by count")?;
        same("length", items.len(), self.counts.len().min(self.k))?;
        items.iter().try_for_each(|wire::Counted { item, count }| {
            let added = self.counts.get(item).copied().unwrap_or(0);
            same("count", *count, if self.counts.len() <= self.k { added } else { added.min(*count) })
        })
    }
}
