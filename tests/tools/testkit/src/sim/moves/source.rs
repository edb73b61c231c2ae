//! A model of the etcd that a move follows.

use std::collections::BTreeMap;

use synod_proto::etcd::mvccpb::KeyValue;

use crate::sim::random::SeededRandom;

#[derive(Default)]
pub(super) struct Etcd {
    pub(super) history: Vec<KeyValue>,
    pub(super) is_frozen: bool,
}

impl Etcd {
    pub(super) fn revision(&self) -> i64 {
        self.history.last().map_or(1, |last| last.mod_revision)
    }

    pub(super) fn keys_at(&self, revision: i64) -> Vec<KeyValue> {
        let versions = self.history.iter().filter(|it| it.mod_revision <= revision);
        let latest: BTreeMap<_, _> = versions.map(|it| (&it.key, it)).collect();
        latest.into_values().filter(|it| it.version > 0).cloned().collect()
    }

    pub(super) fn after(&self, revision: i64) -> &[KeyValue] {
        &self.history[self.history.partition_point(|it| it.mod_revision <= revision)..]
    }

    /// Changes keys in one revision. If `deletes`, it deletes those that exist.
    pub(super) fn write(&mut self, keys: &[&'static str], lease: i64, deletes: bool) {
        let (current, mod_revision) = (self.keys_at(self.revision()), self.revision() + 1);
        for &key in keys {
            let deletion = KeyValue { key: key.into(), mod_revision, ..Default::default() };
            let previous = current.iter().find(|it| it.key == deletion.key);
            let (create_revision, version) =
                previous.map_or((mod_revision, 1), |it| (it.create_revision, it.version + 1));
            self.history.push(if deletes && previous.is_some() {
                deletion
            } else {
                KeyValue {
                    create_revision,
                    version,
                    lease,
                    value: mod_revision.to_string().into(),
                    ..deletion
                }
            });
        }
    }

    pub(super) fn write_any(&mut self, random: &mut SeededRandom) {
        self.write(&["a", "b", "c"][random.below(3) as usize..], 0, random.one_in(3));
    }
}
