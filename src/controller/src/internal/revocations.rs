//! Gives the nodes of a group the list of revoked callers. Each node stores its list, and keeps the one with the highest version.

use std::time::Duration;

use synod_api::v1alpha1 as api;
pub use synod_grants::internal::revocations::{Credential, check};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
use synod_proto::admin::v1::RevokeRequest;
use synod_types::Error;
use synod_types::internal::CERTIFICATE_PREFIX;

use super::membership::{AdminChannel, within};

const TIMEOUT: Duration = Duration::from_secs(5);

/// The entries for the revocations in a spec.
pub fn entries(revoked: &[api::Revocation]) -> Vec<Revocation> {
    let entry = |revoked: &api::Revocation| {
        let (kind, name) = match (&revoked.certificate, &revoked.user) {
            (Some(name), None) => (CallerKind::Certificate, name.clone()),
            (None, Some(name)) => (CallerKind::User, name.clone()),
            _ => (CallerKind::Unspecified, String::new()),
        };
        // 0 would mean all credentials.
        let before =
            revoked.issued_before.as_ref().map(|time| time.0.as_millisecond().max(1).cast_unsigned());
        Revocation { kind: kind.into(), name, issued_before_ms: before.unwrap_or(0) }
    };
    // The audit log has a prefix before each name, and users copy it. A real name could have that prefix, too.
    let with_plain_name = |entry: Revocation| {
        let prefix = if entry.kind() == CallerKind::User { "user:" } else { CERTIFICATE_PREFIX };
        let plain =
            entry.name.strip_prefix(prefix).map(|name| Revocation { name: name.to_owned(), ..entry.clone() });
        plain.into_iter().chain([entry])
    };
    revoked.iter().map(entry).flat_map(with_plain_name).collect()
}

/// A time of issue, as `issuedBefore` has it.
pub fn time_text(issued_ms: u64) -> String {
    jiff::Timestamp::from_millisecond(issued_ms.cast_signed()).unwrap_or_default().to_string()
}

/// The list that all nodes must have, given those that they report. [Send](send) it to each node that reports another one.
///
/// A new version is at least the time, so that it is also above that of a node that has not answered.
pub fn wanted_list<'a>(
    mut entries: Vec<Revocation>,
    reported: impl IntoIterator<Item = &'a RevocationList>,
    now_ms: u64,
) -> RevocationList {
    entries.sort_by(|a, b| (a.kind, &a.name, a.issued_before_ms).cmp(&(b.kind, &b.name, b.issued_before_ms)));
    entries.dedup();
    let reported = Vec::from_iter(reported);
    let latest = reported.iter().map(|list| list.version).max().unwrap_or(0);
    let is_current = reported.iter().all(|list| list.version < latest || list.entries == entries);
    let is_known = is_current && (latest > 0 || entries.is_empty());
    RevocationList { version: if is_known { latest } else { now_ms.max(latest.saturating_add(1)) }, entries }
}

/// Sends a list to a node, which applies and stores it.
///
/// # Errors
/// If the node does not respond, or rejects the list.
pub async fn send(node: &AdminChannel, list: &RevocationList) -> Result<(), Error> {
    within(TIMEOUT, node.client().revoke(RevokeRequest { list: Some(list.clone()) })).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(version: u64, names: &[&str]) -> RevocationList {
        let entry = |name: &&str| Revocation { name: (*name).to_owned(), ..Revocation::default() };
        RevocationList { version, entries: names.iter().map(entry).collect() }
    }

    #[test]
    fn bug_name_with_the_prefix_of_the_audit_log_revokes_its_caller() {
        let revoked: Vec<api::Revocation> =
            serde_json::from_str(r#"[{"certificate": "certificate:a"}, {"user": "user:b"}]"#).unwrap();
        let names = Vec::from_iter(entries(&revoked).into_iter().map(|entry| entry.name));
        assert_eq!(names, ["a", "certificate:a", "b", "user:b"]);
    }

    #[test]
    fn list_gets_a_new_version_only_if_the_latest_one_differs() {
        for (reported, names, expected) in [
            (vec![list(0, &[])], &[][..], list(0, &[])),
            (vec![], &["a"], list(100, &["a"])),
            (vec![list(0, &[])], &["a"], list(100, &["a"])),
            (vec![list(7, &["a", "b"]), list(3, &["c"])], &["b", "a", "b"], list(7, &["a", "b"])),
            (vec![list(7, &["a"]), list(7, &["b"])], &["a"], list(100, &["a"])),
            (vec![list(7, &["a"]), list(200, &["b"])], &["a"], list(201, &["a"])),
            (vec![list(7, &["a"])], &[], list(100, &[])),
        ] {
            assert_eq!(wanted_list(list(0, names).entries, &reported, 100), expected, "{reported:?}");
        }
    }
}
