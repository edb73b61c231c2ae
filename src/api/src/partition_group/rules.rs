//! The CEL rules of a `PartitionGroup`. `testdata/partition_group_rules.yaml` has test cases for each.

use kube::core::Rule;
use synod_types::Limits;

use super::sets::SET_PARTITIONS_MAX;
use super::spec::{MEMBERS_MAX, REPLICAS_MAX};
use crate::names::{GROUP_NAME_MAX, GROUP_NAME_PATTERN, PARTITION_NAME_PATTERN};
use crate::rule::{rule, rule_with};
use crate::size::{cel_bytes, cel_quantity};

/// Maximum number of partitions with protocol `Log`. The operator polls every replica, and the status has the configuration
/// of every partition.
pub(super) const LOG_PARTITIONS_MAX: u32 = 128;

/// Minimum size of a volume: it holds the log, the snapshots, and temporary files while they are written.
const SIZE_MIN: &str = "1Gi";

pub(super) fn name_length_is_valid() -> Rule {
    rule_with(
        format!("size(self.metadata.name) <= {GROUP_NAME_MAX}"),
        &format!(
            "metadata.name has %d characters: use at most {GROUP_NAME_MAX}, because it is part of the names of pods \
             and Services"
        ),
        &["size(self.metadata.name)"],
    )
}

pub(super) fn name_is_valid_service_name() -> Rule {
    rule_with(
        format!("self.metadata.name.matches('{GROUP_NAME_PATTERN}')"),
        "metadata.name \"%s\" is not valid for a Service: use lowercase letters, digits and dashes, start with a \
         letter, and end with a letter or digit",
        &["self.metadata.name"],
    )
}

pub(super) fn name_is_not_reserved() -> Rule {
    rule_with(
        format!("!self.metadata.name.matches('{PARTITION_NAME_PATTERN}')"),
        "metadata.name \"%s\" is reserved for partitions: use a name that does not end in -p<number> or \
         -p<number>-peers",
        &["self.metadata.name"],
    )
}

/// Accepts numbers out of range: other checks already reject them.
pub(super) fn voting_replicas_are_odd() -> Rule {
    rule_with(
        format!(
            "self.protocol.type == 'Log' || self.replicas % 2 == 1 || self.replicas < 1 || self.replicas > \
             {REPLICAS_MAX}"
        ),
        "an even number of replicas adds no fault tolerance: use %d or %d instead of %d",
        &["self.replicas - 1", "self.replicas + 1", "self.replicas"],
    )
    .field_path(".replicas")
}

/// The range of the field also rejects 0, but cannot say what to use instead.
pub(super) fn replicas_are_not_zero() -> Rule {
    rule("self.replicas != 0", "a partition needs at least 1 replica: to stop all pods and keep the data, set spec.hibernated to true")
        .field_path(".replicas")
}

pub(super) fn member_count_is_limited() -> Rule {
    rule_with(
        format!("self.partitions * self.replicas <= {MEMBERS_MAX}"),
        &format!(
            "%d partitions with %d replicas are %d members, and a group can have at most {MEMBERS_MAX}: reduce one \
             of the two, or use several groups"
        ),
        &["self.partitions", "self.replicas", "self.partitions * self.replicas"],
    )
    .field_path(".partitions")
}

pub(super) fn sets_fit_partitions() -> Rule {
    rule_with(
        "!has(self.sets) || self.sets <= self.partitions",
        "%d node sets are more than the %d partitions: use 1 to %d, or restore a backup into more partitions",
        &["self.sets", "self.partitions", "self.partitions"],
    )
    .field_path(".sets")
}

pub(super) fn max_sets_is_in_range() -> Rule {
    rule_with(
        "!has(self.maxSets) || (has(self.sets) && self.sets <= self.maxSets && self.maxSets <= self.partitions)",
        "use maxSets together with sets, and with a number from sets to the %d partitions",
        &["self.partitions"],
    )
    .field_path(".maxSets")
}

pub(super) fn service_name_is_valid() -> Rule {
    rule_with(
        format!("self.matches('{GROUP_NAME_PATTERN}') && !self.matches('{PARTITION_NAME_PATTERN}')"),
        "\"%s\" is not valid for the Service: use lowercase letters, digits and dashes, start with a letter, and do not end \
         in -p<number> or -p<number>-peers",
        &["self"],
    )
}

pub(super) fn sets_limit_partitions() -> Rule {
    rule_with(
        format!("!has(self.sets) || self.partitions <= {SET_PARTITIONS_MAX}"),
        &format!(
            "node sets are for at most {SET_PARTITIONS_MAX} partitions, but the group has %d: remove this field"
        ),
        &["self.partitions"],
    )
    .field_path(".sets")
}

pub(super) fn sets_exclude_atomix_2019() -> Rule {
    rule(
        "!has(self.sets) || !has(self.atomix2019)",
        "Atomix clients of 2019 need pods for each partition: remove sets or atomix2019",
    )
    .field_path(".sets")
}

pub(super) fn partitions_are_immutable() -> Rule {
    rule_with(
        "self == oldSelf",
        "the number of partitions cannot be changed: leave it at %d, or create another group",
        &["oldSelf"],
    )
}

pub(super) fn survivor_is_member_id() -> Rule {
    rule_with(
        "self.matches('^[1-9][0-9]*$')",
        "\"%s\" is not a member ID: use the number from the condition QuorumLost, in quotes",
        &["self"],
    )
}

pub(super) fn option_requires_protocol(field: &str, protocol: &str) -> Rule {
    rule_with(
        format!("!has(self.{field}) || self.type == '{protocol}'"),
        &format!(
            "options of {protocol} are not allowed with protocol %s: remove them, or use type {protocol}"
        ),
        &["self.type"],
    )
    .field_path(format!(".{field}"))
}

pub(super) fn accept_quorum_is_immutable() -> Rule {
    rule(
        "has(self.acceptQuorum) == has(oldSelf.acceptQuorum) && (!has(self.acceptQuorum) || self.acceptQuorum == \
         oldSelf.acceptQuorum)",
        "acceptQuorum cannot be changed: leave it as it was, or create another group",
    )
    .field_path(".acceptQuorum")
}

/// A quorum above the majority would tolerate fewer failures, and make writes slower.
pub(super) fn replicas_fit_accept_quorum() -> Rule {
    rule_with(
        "!has(self.protocol.acceptQuorum) || self.replicas >= 2 * self.protocol.acceptQuorum - 1",
        "too few replicas for acceptQuorum %d: use at least %d",
        &["self.protocol.acceptQuorum", "2 * self.protocol.acceptQuorum - 1"],
    )
    .field_path(".replicas")
}

pub(super) fn log_partitions_are_limited() -> Rule {
    rule(
        format!("self.protocol.type != 'Log' || self.partitions <= {LOG_PARTITIONS_MAX}"),
        &format!(
            "protocol Log allows at most {LOG_PARTITIONS_MAX} partitions: use fewer, or use several groups"
        ),
    )
    .field_path(".partitions")
}

pub(super) fn protocol_is_immutable() -> Rule {
    rule_with(
        "self == oldSelf",
        "the protocol cannot be changed: leave it at %s, or create another group",
        &["oldSelf"],
    )
}

pub(super) fn election_timeout_fits_heartbeats() -> Rule {
    rule_with(
        "self.electionTimeoutMs >= 5 * self.heartbeatMs",
        "%d is too short: use at least 5 times heartbeatMs, which is %d, so that a late heartbeat does not start an \
         election",
        &["self.electionTimeoutMs", "5 * self.heartbeatMs"],
    )
    .field_path(".electionTimeoutMs")
}

pub(super) fn size_is_quantity() -> Rule {
    rule_with(
        is_size("self"),
        "\"%s\" is not a valid size: use a number with a unit, for example 10Gi",
        &["self"],
    )
}

pub(super) fn size_has_minimum() -> Rule {
    rule_with(
        format!("!{} || {}.compareTo(quantity('{SIZE_MIN}')) >= 0", is_size("self"), cel_quantity("self")),
        &format!("%s is too small: use at least {SIZE_MIN}"),
        &["self"],
    )
}

/// The CEL expression that checks whether a string is a size. It accepts only quantities without sign and exponent.
/// Kubernetes also accepts the others, but some of them overflow when the rules run outside of the API server.
fn is_size(text: &str) -> String {
    format!("{text}.matches('^[0-9]{{1,15}}([.][0-9]{{1,3}})?( ?([KMGTPE]iB?|[kMGTPE]B?|KB))?$')")
}

/// `field` is `limits` or `requests`. The rule names the resources, because the map has no bound for the cost estimate of
/// the API server. Only an integer differs from its text: the evaluator of `synod dev` has no function `type`.
pub(super) fn resources_are_quantities(field: &str) -> Rule {
    let is_valid = |name: &str| {
        let value = format!("self.{field}['{name}']");
        format!("(!('{name}' in self.{field}) || {value} != string({value}) || isQuantity({value}))")
    };
    let all = ["cpu", "memory", "ephemeral-storage"].map(is_valid).join(" && ");
    rule(
        format!("!has(self.{field}) || ({all})"),
        "cpu, memory and ephemeral-storage must be quantities: use for example 500m, 512Mi or 1Gi",
    )
    .field_path(format!(".{field}"))
}

pub(super) fn restored_group_is_immutable() -> Rule {
    rule(
        "has(self.restoreFrom) == has(oldSelf.restoreFrom) && (!has(self.restoreFrom) || self.restoreFrom == \
         oldSelf.restoreFrom)",
        "restoreFrom applies only to new groups: leave it as it was, or delete the group and create it again",
    )
    .field_path(".restoreFrom")
}

pub(super) fn restored_group_is_uid() -> Rule {
    rule_with(
        "self.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')",
        "\"%s\" is not the UID of a group: use the one from the condition Ready",
        &["self"],
    )
}

/// Space for the other fields of a request.
const REQUEST_OVERHEAD_BYTES: u64 = 1_024;

pub(super) fn request_fits_key_and_value() -> Rule {
    let default = Limits::default();
    let request = limit_or("requestBytes", default.request_bytes);
    let key = limit_or("keyBytes", default.key_bytes);
    let value = limit_or("valueBytes", default.value_bytes);
    rule_with(
        format!("{request} >= {key} + {value} + {REQUEST_OVERHEAD_BYTES}"),
        "%d bytes are too few for the longest key and value: increase requestBytes to at least %d, or reduce valueBytes",
        &[&request, &format!("{key} + {value} + {REQUEST_OVERHEAD_BYTES}")],
    )
    .field_path(".requestBytes")
}

/// The CEL expression for the value of a limit, or its default.
fn limit_or(field: &str, default: u64) -> String {
    format!("(has(self.{field}) ? {} : {default})", cel_bytes(&format!("self.{field}")))
}

pub(super) fn secret_name_matches_type() -> Rule {
    rule_with(
        "has(self.secretName) == (self.type == 'Secret')",
        "secretName is required with type Secret and not allowed with other types: the type is %s",
        &["self.type"],
    )
    .field_path(".secretName")
}

pub(super) fn revocation_names_one_caller() -> Rule {
    rule("has(self.certificate) != has(self.user)", "set either certificate or user")
}

pub(super) fn plain_text_requires_network_policy() -> Rule {
    rule(
        "self.tls.type != 'PlainText' || self.networkPolicy == 'Enabled'",
        "without TLS, only the NetworkPolicy prevents every pod from deleting the data of the group: use Enabled, or \
         another TLS type",
    )
    .field_path(".networkPolicy")
}

pub(super) fn tls_is_immutable() -> Rule {
    rule(
        "self == oldSelf",
        "the TLS settings cannot be changed: leave them as they were, or create another group",
    )
}

pub(super) fn labels_are_not_reserved() -> Rule {
    rule(
        "self.all(key, !key.startsWith('synod.dev/') && key != 'app.kubernetes.io/name' && key != \
         'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && (key != 'app.kubernetes.io/component' || \
         self[key] != 'operator'))",
        "the operator reserves the prefix synod.dev/, and of app.kubernetes.io/ the labels name, instance, managed-by and \
         component=operator: use another label",
    )
}

pub(super) fn names_are_dns_names() -> Rule {
    rule(
        "self.all(name, name.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?[.])*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))",
        "each item must be a DNS name: use lowercase letters, digits, dashes and dots, for example synod.example.com",
    )
}

pub(super) fn annotations_are_not_reserved() -> Rule {
    rule(
        "self.all(key, !key.startsWith('synod.dev/'))",
        "the annotation prefix synod.dev/ is reserved for the operator: use another prefix",
    )
}

pub(super) fn origins_have_no_path() -> Rule {
    rule(
        "self.all(origin, origin == '*' || origin.matches('^[a-z-]+://[^/,$ ]+$'))",
        "each origin must be * or a scheme and a host without a path: use for example https://shop.example:8443",
    )
}

pub(super) fn variables_are_not_reserved() -> Rule {
    rule(
        "self.all(variable, !variable.name.startsWith('SYNOD_'))",
        "variables that start with SYNOD_ are reserved for the operator: use another name",
    )
}
