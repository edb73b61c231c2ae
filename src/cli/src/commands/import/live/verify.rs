//! Compares the keys of the copy with those of etcd at the same revision.

use bytes::Bytes;
use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::record::Item;
use tokio::time::timeout;

use super::destination::KEYS;
use super::feed::overtaken;
use super::link::{Link, probe, zero};
use super::source::GLANCE;
use super::{Halt, Mover, SETBACKS_MAX};
use crate::exit::{Exit, Failure};
use crate::output::{excerpt, quoted};
use crate::progress;

/// A page that is equal on both sides.
struct Page {
    keys: u64,
    next: Option<Bytes>,
}

impl Mover<'_> {
    /// Compares all keys. After a compaction, it continues at a later revision.
    pub(super) async fn verify(&mut self) -> Result<(), Halt> {
        let bar = progress::phase("comparing", self.group.own_state().await?.keys);
        let comparing = async {
            let (mut next, mut setbacks) = (Some(zero()), 0);
            while let Some(start) = next.clone() {
                if let Some(page) = self.compare_page(start).await? {
                    bar.inc(page.keys);
                    (next, setbacks) = (page.next, 0);
                } else if setbacks == SETBACKS_MAX {
                    return Err(overtaken(self.group.progress.revision));
                } else {
                    setbacks += 1;
                    self.approach().await?;
                }
            }
            Ok(())
        };
        progress::with_phase(&bar, comparing).await
    }

    /// Compares as much as the pause of writes allows: the number of keys, and the page of the last change.
    pub(super) async fn spot_check(&self) -> Result<(), Halt> {
        let both = futures::future::try_join(self.compare_count(), self.compare_page(self.last_key.clone()));
        timeout(GLANCE, both).await.map_or(Ok(()), |compared| compared.map(drop))
    }

    async fn compare_count(&self) -> Result<(), Halt> {
        let (revision, keys) = (self.group.progress.revision, self.group.own_state().await?.keys);
        let counting = move |link: Link| link.range(RangeRequest { range_end: zero(), ..probe(revision) });
        match self.etcd.call(counting).await? {
            Some(range) if range.count.unsigned_abs() != keys => Err(differs("the number of keys", revision)),
            _ => Ok(()),
        }
    }

    /// `None` if etcd has compacted the revision. The page of the copy sets the range, because etcd cannot limit the size of a
    /// response, and counts all keys of a range regardless of the limit.
    async fn compare_page(&self, key: Bytes) -> Result<Option<Page>, Halt> {
        let page = self.group.page(std::iter::once(KEYS).chain(key.iter().copied()).collect()).await?;
        let versions = page.records.into_iter().filter_map(|record| match record.item {
            Some(Item::Version(version)) => Some(version),
            _ => None,
        });
        let copied: Vec<KeyValue> = versions.collect();
        let (revision, next) = (self.group.progress.revision, page.next.get(1..).map(Bytes::copy_from_slice));
        let (range_end, limit) = (next.clone().unwrap_or_else(zero), copied.len() as i64 + 1);
        let request = RangeRequest { key, range_end, limit, revision, ..Default::default() };
        let Some(range) = self.etcd.call(|link: Link| link.range(request.clone())).await? else {
            return Ok(None);
        };
        match first_difference(&copied, &range.kvs) {
            Some(key) => Err(differs(&format!("the key {}", quoted(&excerpt(key))), revision)),
            None => Ok(Some(Page { keys: copied.len() as u64, next })),
        }
    }
}

fn first_difference<'a>(one: &'a [KeyValue], other: &'a [KeyValue]) -> Option<&'a Bytes> {
    let equal = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    one.get(equal).into_iter().chain(other.get(equal)).map(|version| &version.key).min()
}

pub(super) fn differs(what: &str, revision: i64) -> Halt {
    let failure =
        Failure::new(Exit::CONDITION, format!("the copy differs from etcd at revision {revision}: {what}"));
    Halt::Unfit(
        failure.hint("compare the members with `etcdctl endpoint hashkv --cluster`, and repeat the command"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_difference_names_a_missing_or_changed_key_on_either_side() {
        let key = |key: &'static str, lease: i64| KeyValue { key: key.into(), lease, ..Default::default() };
        let all = [key("a", 0), key("b", 0), key("c", 0)];
        assert_eq!(first_difference(&all, &all), None);
        for other in [vec![key("a", 0)], vec![key("a", 0), key("c", 0)], vec![key("a", 0), key("b", 7)]] {
            assert_eq!(first_difference(&all, &other), Some(&all[1].key));
            assert_eq!(first_difference(&other, &all), Some(&all[1].key));
        }
    }
}
