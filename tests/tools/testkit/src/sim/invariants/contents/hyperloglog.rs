//! A HyperLogLog counts nearly the number of different items, and an item that was added before does not change it.
//!
//! Merges are not covered: their requests are larger than those of the workload.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_proto::hyperloglog::v1 as wire;

use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, check_due, checked_by, require, same};
use crate::sim::kinds::Profile;

pub(in crate::sim) fn profile() -> Profile {
    // With fewer registers than the default, more items would share one than the tolerance allows.
    checked_by::<HyperLogLog>()
        .with_versions()
        .with_options(OfType::Hyperloglog(wire::Options { precision: 15 }))
}

#[derive(Default)]
struct HyperLogLog {
    items: BTreeSet<Bytes>,
    deadline_ms: Option<u64>,
    version: u64,
}

impl Model for HyperLogLog {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        match command {
            Write::HyperloglogAdd(add) if add.items.iter().all(|item| self.items.contains(item)) => {
                done.returns(wire::AddResponse { changed: false })?;
            }
            Write::HyperloglogAdd(add) => {
                self.items.extend(add.items);
                if done.response::<wire::AddResponse>()?.changed {
                    self.version = done.index;
                }
            }
            Write::HyperloglogExpire(expire) if expire.ttl_ms == Some(0) => *self = Self::default(),
            Write::HyperloglogExpire(expire) => self.deadline_ms = done.deadline(expire.ttl_ms),
            _ => {}
        }
        Ok(())
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        if matches!(event, Event::Hyperloglog(wire::Event { deleted: true })) && !self.items.is_empty() {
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
        same("version", state.version(Read::HyperloglogVersion, "")?, self.version)?;
        let wire::CountResponse { count } = state.read(Read::HyperloglogCount(Default::default()))?;
        let items = self.items.len() as u64;
        // Two items can have the same register.
        let tolerance = items.saturating_sub(1).div_ceil(10);
        require(count.abs_diff(items) <= tolerance, &format!("counts {count} for {items} items"))
    }
}
