//! The message about the failures that a group tolerates. Pure.

use synod_api::ProtocolType;

use super::observe::ObservedPartition;
use crate::membership::tolerated_failures;

/// Describes the partition that tolerates the fewest failures.
pub(super) fn describe(protocol: ProtocolType, observed: &[ObservedPartition]) -> String {
    let tolerated = observed.iter().map(|partition| tolerated_failures(&partition.observation));
    let Some((tolerated, partition)) = tolerated.zip(0_u32..).min() else { return String::new() };
    let condition = match protocol {
        ProtocolType::Log => ", while an operator and the API server are available",
        ProtocolType::Raft | ProtocolType::Paxos => "",
    };
    match tolerated {
        None => format!("none: partition {partition} has no leader"),
        Some(0) => format!("none: the loss of another replica can stop partition {partition}"),
        Some(1) => format!("the loss of 1 replica of each partition{condition}"),
        Some(replicas) => format!("the loss of {replicas} replicas of each partition{condition}"),
    }
}
