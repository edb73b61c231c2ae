//! Metrics for the status of each group. The label `group` has the same value as in the metrics of its replicas.

use std::sync::Arc;

use kube::ResourceExt as _;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_api::v1alpha1::{PartitionGroup, PartitionPhase};

use super::directory::is_stopped;

#[derive(Default)]
pub(super) struct GroupMetrics {
    conditions: Family<[(&'static str, String); 4], Gauge>,
    has_leader: Family<[(&'static str, String); 2], Gauge>,
    move_stuck: Family<[(&'static str, String); 2], Gauge>,
}

impl GroupMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "On the active operator: the current conditions of each group; always 1";
        registry.register("group_condition", help, self.conditions.clone());
        let help = "On the active operator: 1 if the partition has a leader; missing until it had its first one, and while it is hibernated";
        registry.register("partition_has_leader", help, self.has_leader.clone());
        let help = "On the active operator, for a partition that must move to another node set: 1 if the move is stuck";
        registry.register("partition_move_stuck", help, self.move_stuck.clone());
    }

    /// Replaces all series with those of these groups.
    pub(super) fn set(&self, groups: &[Arc<PartitionGroup>]) {
        self.conditions.clear();
        self.has_leader.clear();
        self.move_stuck.clear();
        for group in groups.iter().filter(|group| group.metadata.deletion_timestamp.is_none()) {
            let Some(status) = &group.status else { continue };
            let name = format!("{}/{}", group.namespace().unwrap_or_default(), group.name_any());
            for condition in &status.conditions {
                self.add_condition(&name, &condition.type_, &condition.status, &condition.reason);
            }
            for placement in
                status.sets.iter().flat_map(|sets| &sets.partitions).filter(|it| it.moving_to.is_some())
            {
                self.add_move(&name, placement.id, placement.stuck);
            }
            for partition in status.partitions.iter().filter(|_| !is_stopped(status)) {
                if !matches!(partition.phase, PartitionPhase::Pending | PartitionPhase::Bootstrapping) {
                    self.add_partition(&name, partition.id, partition.phase == PartitionPhase::Serving);
                }
            }
        }
    }

    pub(super) fn add_condition(&self, group: &str, condition: &str, status: &str, reason: &str) {
        let labels = [("group", group), ("condition", condition), ("status", status), ("reason", reason)];
        self.conditions.get_or_create(&labels.map(|(name, value)| (name, value.to_owned()))).set(1);
    }

    pub(super) fn add_move(&self, group: &str, partition: u32, is_stuck: bool) {
        let labels = [("group", group.to_owned()), ("partition", partition.to_string())];
        self.move_stuck.get_or_create(&labels).set(is_stuck.into());
    }

    pub(super) fn add_partition(&self, group: &str, partition: u32, has_leader: bool) {
        let labels = [("group", group.to_owned()), ("partition", partition.to_string())];
        self.has_leader.get_or_create(&labels).set(has_leader.into());
    }
}
