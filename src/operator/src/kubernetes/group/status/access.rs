//! The conditions that tell who can access the data of a group and administer it. Pure.

use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{AccessType, EtcdAccess, EtcdSpec, NetworkPolicyMode, SecuritySpec, TlsType};

use crate::kubernetes::condition::NewCondition;

/// Whether clients need permissions.
pub(crate) fn access_controlled(
    security: &SecuritySpec,
    serves_atomix: bool,
    etcd: Option<&EtcdSpec>,
) -> NewCondition {
    let everyone = "every process that can reach the client port can read and change all data";
    let (is_true, reason, message) = match (security.tls.tls_type, security.access) {
        (TlsType::PlainText, _) => {
            let fix = match security.network_policy {
                NetworkPolicyMode::Enabled => "check that the network plugin enforces the NetworkPolicy",
                NetworkPolicyMode::Disabled => "set spec.security.networkPolicy to Enabled",
            };
            let message = format!(
                "{everyone}, because spec.security.tls.type is PlainText. Every process that can reach the admin \
                 port can also remove members and delete their data: {fix}, or use a group with TLS"
            );
            (false, reasons::PLAIN_TEXT, message)
        }
        (_, AccessType::Open) => {
            (false, reasons::OPEN_ACCESS, format!("{everyone}, because spec.security.access is Open"))
        }
        (_, AccessType::Rbac) if serves_atomix => {
            let message = "every process that can reach the port for Atomix clients can read and change data without \
                           permissions, because spec.atomix2019 is set";
            (false, reasons::OPEN_ACCESS, message.to_owned())
        }
        // The operator cannot see whether the users of etcd are enabled.
        (_, AccessType::Rbac) => {
            let mut message = "clients need permissions for partitiongroups/data in RBAC".to_owned();
            if etcd.is_some_and(|etcd| etcd.access == Some(EtcdAccess::Open)) {
                message += ", except on the etcd port, because spec.etcd.access is Open: check with `etcdctl auth status` \
                            that its keys require passwords";
            }
            (true, reasons::RECONCILED, message)
        }
    };
    NewCondition::new(conditions::ACCESS_CONTROLLED, is_true, reason, message)
}

/// Whether the replicas reject the revoked callers.
pub(crate) fn revocations_applied((reason, message): &(&str, String)) -> NewCondition {
    NewCondition::new(
        conditions::REVOCATIONS_APPLIED,
        *reason == reasons::RECONCILED,
        reason,
        super::truncated(message),
    )
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;
    use serde_json::json;

    use super::*;
    use crate::kubernetes::condition::merge;

    #[test]
    fn access_is_controlled_only_with_tls_and_rbac() {
        for (tls_type, access, expected) in [
            (TlsType::Operator, AccessType::Rbac, reasons::RECONCILED),
            (TlsType::Secret, AccessType::Rbac, reasons::RECONCILED),
            (TlsType::Operator, AccessType::Open, reasons::OPEN_ACCESS),
            (TlsType::PlainText, AccessType::Rbac, reasons::PLAIN_TEXT),
            (TlsType::PlainText, AccessType::Open, reasons::PLAIN_TEXT),
        ] {
            let mut security = SecuritySpec::default();
            (security.tls.tls_type, security.access) = (tls_type, access);
            let condition = access_controlled(&security, false, None);
            let condition = merge(&[], vec![condition], None, Timestamp::UNIX_EPOCH).remove(0);
            assert_eq!(condition.reason, expected);
            assert_eq!(condition.status == "True", expected == reasons::RECONCILED);
        }
    }

    #[test]
    fn group_without_tls_reports_that_administration_is_open() {
        for (network_policy, fix) in [
            (NetworkPolicyMode::Enabled, "check that the network plugin enforces the NetworkPolicy"),
            (NetworkPolicyMode::Disabled, "set spec.security.networkPolicy to Enabled"),
        ] {
            let mut security = SecuritySpec::default();
            (security.tls.tls_type, security.network_policy) = (TlsType::PlainText, network_policy);
            let condition = access_controlled(&security, false, None);
            let message = merge(&[], vec![condition], None, Timestamp::UNIX_EPOCH).remove(0).message;
            assert!(message.contains("admin port") && message.contains(fix), "{message}");
        }
    }

    #[test]
    fn controlled_access_names_an_open_etcd_port() {
        for access in [None, Some("Certificate"), Some("Open")] {
            let etcd: EtcdSpec = serde_json::from_value(json!({"access": access})).unwrap();
            let condition = access_controlled(&SecuritySpec::default(), false, Some(&etcd));
            let condition = merge(&[], vec![condition], None, Timestamp::UNIX_EPOCH).remove(0);
            assert_eq!(condition.status, "True");
            assert_eq!(condition.message.contains("spec.etcd.access"), access == Some("Open"));
        }
    }

    #[test]
    fn bug_access_is_not_controlled_with_atomix_clients() {
        let condition = access_controlled(&SecuritySpec::default(), true, None);
        let condition = merge(&[], vec![condition], None, Timestamp::UNIX_EPOCH).remove(0);
        assert_eq!(condition.status, "False");
        assert!(condition.message.contains("spec.atomix2019"), "{}", condition.message);
    }
}
