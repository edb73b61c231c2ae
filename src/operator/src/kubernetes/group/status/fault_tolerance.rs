//! The message about the failures that a group tolerates. Pure.

use synod_api::v1alpha1::{Configuration, ProtocolType};
use synod_controller::membership::tolerated_failures;

use super::placement::{Domain, Sharing};
use crate::kubernetes::group::node_set::{NodeSet, replica_of};
use crate::kubernetes::group::partition::Partition;

/// Describes the partition that tolerates the fewest failures. `stored` is the register of a group with protocol `Log`.
pub(crate) fn describe(
    protocol: ProtocolType,
    stored: &[Configuration],
    sets: &[NodeSet],
    observed: &[Partition],
) -> String {
    // A replica whose claim was deleted does not survive a restart.
    let tolerated = observed.iter().map(|observed| {
        let voters = observed.observation.leader()?.1.members.iter().filter(|it| it.votes);
        let replicas = voters.filter_map(|voter| replica_of(sets, &voter.node));
        let deleted = replicas.filter(|(_, replica)| replica.is_claim_deleted()).count();
        Some(tolerated_failures(&observed.observation)?.saturating_sub(deleted))
    });
    let replicas = describe_minimum(protocol, stored, tolerated);
    if replicas.starts_with("none") {
        return replicas;
    }
    let mut parts = vec![replicas];
    for domain in [Domain::Node, Domain::Zone] {
        let Some(sharing) = Sharing::worst(observed, domain) else { continue };
        let (noun, cause) = (domain.noun(), sharing.describe());
        parts.push(match (sharing.tolerated, domain) {
            (0, Domain::Node) => return format!("none: {cause}"),
            (0, Domain::Zone) => format!("not the loss of a zone: {cause}"),
            (1, _) => format!("the loss of only 1 {noun}: {cause}"),
            (count, _) => format!("the loss of only {count} {noun}s: {cause}"),
        });
    }
    parts.join("; ")
}

fn describe_minimum(
    protocol: ProtocolType,
    stored: &[Configuration],
    tolerated: impl Iterator<Item = Option<usize>>,
) -> String {
    let tolerated = tolerated.zip(0_u32..).map(|(tolerated, partition)| {
        // There is no failover until a lost configuration is rebuilt.
        let can_fail_over = protocol != ProtocolType::Log
            || stored.iter().any(|it| it.partition == partition && !it.members.is_empty());
        (tolerated.map(|replicas| if can_fail_over { replicas } else { 0 }), partition)
    });
    let Some((tolerated, partition)) = tolerated.min() else { return String::new() };
    let condition = match protocol {
        // An operator that starts after the loss cannot verify the configuration.
        ProtocolType::Log => ", while the API server is available and an operator runs without a restart",
        ProtocolType::Raft | ProtocolType::Paxos => "",
    };
    match tolerated {
        None => format!("none: partition {partition} has no leader"),
        Some(0) => format!("none: the loss of another replica can stop partition {partition}"),
        Some(1) => format!("the loss of 1 replica of each partition{condition}"),
        Some(replicas) => format!("the loss of {replicas} replicas of each partition{condition}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_group_needs_a_stored_configuration_and_an_operator_that_keeps_running() {
        let message =
            |stored: &[Configuration]| describe_minimum(ProtocolType::Log, stored, [Some(1)].into_iter());
        assert_eq!(
            message(&[Configuration { members: vec![1, 2], ..Configuration::default() }]),
            "the loss of 1 replica of each partition, while the API server is available and an operator runs without \
             a restart"
        );
        let none = "none: the loss of another replica can stop partition 0";
        assert_eq!(message(&[]), none, "lost");
        assert_eq!(message(&[Configuration::default()]), none, "revoked");
    }
}
