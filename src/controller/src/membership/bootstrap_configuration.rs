//! The configuration with which a partition is bootstrapped. It is decided once, persisted, and sent to each initial
//! member.

use serde::{Deserialize, Serialize};
use synod_api::v1alpha1::LimitsSpec;
use synod_proto::admin::v1::BootstrapRequest;
use synod_proto::admin::v1::bootstrap_request::AtLevel;
use synod_proto::types::v1 as wire;
use synod_types::{Error, Limits, MemberId, PartitionId, slot_count};

use crate::backup::Restore;

/// The configuration with which a partition is bootstrapped.
///
/// It must be persisted before any member receives it, and must never change for the same partition. Then it is safe
/// to send it to a waiting initial member at any time and any number of times. Such a member never had data, so it
/// ends in the same state as if it had received the configuration at once and then been shut down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BootstrapConfiguration {
    /// The initial members.
    #[serde(alias = "founders")]
    pub initial_members: Vec<NewMember>,
    /// The number of partitions in the group.
    pub partitions: u32,
    /// The number of hash slots.
    pub slots: u32,
    /// The limits of the partition. All that have a fixed default are set, because the defaults can change in a later version.
    pub limits: LimitsSpec,
    /// The time of the decision, in milliseconds since 1970. It is the first value of the partition's clock.
    #[serde(alias = "bornMs")]
    pub bootstrapped_ms: u64,
    /// With protocol `Paxos`: how many voters store a write before it is acknowledged. `None` for a majority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept_quorum: Option<u32>,
    /// The backup with which the partition starts. `None` if it starts empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
    /// The feature level at which the partition starts. `None` for the first one, or that of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u32>,
}

/// A member that is added to a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewMember {
    /// The member ID of the replica.
    #[serde(with = "number")]
    pub id: MemberId,
    /// The node of the replica.
    pub node: String,
    /// The address for other replicas, as host:port.
    pub peer_address: String,
    /// The address for clients and administrators, as host:port.
    pub client_address: String,
}

impl BootstrapConfiguration {
    /// Creates the configuration for a partition of a new group with `partitions` partitions.
    ///
    /// # Errors
    /// If the number of partitions is invalid.
    pub fn new(
        initial_members: Vec<NewMember>,
        partitions: u32,
        limits: &Limits,
        bootstrapped_ms: u64,
    ) -> Result<Self, Error> {
        Ok(Self {
            initial_members,
            partitions,
            slots: slot_count(partitions)?,
            limits: limits.into(),
            bootstrapped_ms,
            accept_quorum: None,
            restore: None,
            feature_level: None,
        })
    }

    /// Whether a member is one of the initial members.
    pub fn is_initial_member(&self, member: MemberId) -> bool {
        self.initial_members.iter().any(|new_member| new_member.id == member)
    }

    pub(crate) fn request(&self, group: &str, partition: PartitionId) -> BootstrapRequest {
        let limits: Limits = self.limits.clone().resolve();
        let members = self.initial_members.iter().map(NewMember::to_wire).collect();
        let (members, at_level) = match self.feature_level {
            Some(feature_level) => (Vec::new(), Some(AtLevel { feature_level, members })),
            None => (members, None),
        };
        BootstrapRequest {
            group: group.to_owned(),
            partition: partition.get(),
            members,
            at_level,
            partitions: self.partitions,
            slots: self.slots,
            limits: Some(wire::Limits::from(&limits)),
            bootstrapped_ms: self.bootstrapped_ms,
            accept_quorum: self.accept_quorum.unwrap_or(0),
        }
    }
}

impl NewMember {
    pub(super) fn to_wire(&self) -> wire::Member {
        wire::Member {
            id: self.id.get(),
            node: self.node.clone(),
            peer_address: self.peer_address.clone(),
            client_address: self.client_address.clone(),
            role: wire::MemberRole::Unspecified as i32,
        }
    }
}

/// Serialization of member IDs as numbers.
mod number {
    use serde::{Deserialize, Deserializer, Serializer};
    use synod_types::MemberId;

    pub(super) fn serialize<S: Serializer>(id: &MemberId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(id.get())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MemberId, D::Error> {
        u64::deserialize(deserializer).map(MemberId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_contains_members_limits_and_slots() {
        let new_member = |id| NewMember {
            id: MemberId(id),
            node: format!("node-{id}"),
            peer_address: format!("host:{id}"),
            client_address: format!("host:1{id}"),
        };
        let limits = Limits { waiters: 7, ..Limits::default() };
        let bootstrap_configuration =
            BootstrapConfiguration::new(vec![new_member(1), new_member(2)], 3, &limits, 99).unwrap();
        let request = bootstrap_configuration.request("default/sample", PartitionId(2));
        assert_eq!((request.partition, request.partitions, request.slots), (2, 3, 32_766));
        assert_eq!((request.bootstrapped_ms, request.members.len()), (99, 2));
        assert_eq!(Limits::from(&request.limits.unwrap()), limits);
        assert_eq!(request.members[1].peer_address, "host:2");
        assert!(BootstrapConfiguration::new(Vec::new(), 0, &limits, 99).is_err());
    }
}
