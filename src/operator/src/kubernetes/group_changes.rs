//! Detects the changes of a group after which its primitives must be reconciled.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use kube::runtime::watcher::Event;
use synod_api::v1alpha1::{PartitionGroup, PartitionPhase, PartitionStatus, Primitive};

use super::directory::namespace_of;
use synod_controller::service::GroupKey;

/// The last known state of each group.
#[derive(Default)]
pub(super) struct GroupChanges(HashMap<GroupKey, GroupState>);

/// The part of a group that affects its primitives. An election does not.
#[derive(PartialEq, Eq)]
struct GroupState {
    uid: Option<String>,
    /// The number of partitions with a quorum.
    available: usize,
    /// A recovery can lose the creation of a primitive.
    recovered_from: Vec<String>,
}

impl GroupState {
    fn of(group: &PartitionGroup) -> Self {
        let partitions = group.status.iter().flat_map(|status| &status.partitions);
        let has_quorum = |partition: &&PartitionStatus| {
            matches!(partition.phase, PartitionPhase::Serving | PartitionPhase::Electing)
        };
        Self {
            uid: group.uid(),
            available: partitions.clone().filter(has_quorum).count(),
            recovered_from: partitions.filter_map(|partition| partition.recovered_from.clone()).collect(),
        }
    }
}

impl GroupChanges {
    /// Records a watch event, and returns the primitives of the groups that it has changed.
    pub(super) fn affected_primitives(
        &mut self,
        event: &Event<PartitionGroup>,
        groups: &Store<PartitionGroup>,
        primitives: &Store<Primitive>,
    ) -> Vec<Arc<Primitive>> {
        let changed = self.update(event, groups);
        if changed.is_empty() {
            return Vec::new();
        }
        primitives
            .state_filter(|it| changed.contains(&(it.namespace().unwrap_or_default(), it.spec.group.clone())))
    }

    fn update(&mut self, event: &Event<PartitionGroup>, groups: &Store<PartitionGroup>) -> HashSet<GroupKey> {
        let key = |group: &PartitionGroup| (namespace_of(group), group.name_any());
        match event {
            Event::Init | Event::InitApply(_) => HashSet::new(),
            Event::Apply(group) => {
                let before = self.0.insert(key(group), GroupState::of(group));
                (before.as_ref() != self.0.get(&key(group))).then(|| key(group)).into_iter().collect()
            }
            Event::Delete(group) => {
                self.0.remove(&key(group));
                HashSet::from([key(group)])
            }
            Event::InitDone => {
                let current =
                    groups.state().iter().map(|group| (key(group), GroupState::of(group))).collect();
                let before = std::mem::replace(&mut self.0, current);
                let all = before.keys().chain(self.0.keys());
                all.filter(|key| before.get(*key) != self.0.get(*key)).cloned().collect()
            }
        }
    }
}
