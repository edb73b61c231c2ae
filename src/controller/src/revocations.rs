//! Gives the nodes of a group the list of revoked callers. Each node stores its list, and keeps the one with the highest version.

use std::time::Duration;

use synod_api::v1alpha1 as api;
pub use synod_grants::revocations::{Credential, check, have_same_entries, key};
use synod_grants::revocations::{not_lifted, since_ms, whole_seconds};
use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
use synod_proto::admin::v1::RevokeRequest;
use synod_types::{CERTIFICATE_PREFIX, Error, shortened};

use super::membership::{AdminChannel, within};
use crate::message::join_names;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The entries and the lifts of a spec, as a list without a version.
pub fn declared(revoked: &[api::Revocation]) -> RevocationList {
    let lifts = revoked.iter().filter(|revoked| revoked.lifted_at.is_some()).flat_map(to_wire).collect();
    RevocationList { version: 0, entries: entries(revoked), lifts }
}

/// The entries for the revocations in a spec, except those that it lifts.
pub fn entries(revoked: &[api::Revocation]) -> Vec<Revocation> {
    revoked.iter().filter(|revoked| revoked.lifted_at.is_none()).flat_map(to_wire).collect()
}

fn to_wire(revoked: &api::Revocation) -> impl Iterator<Item = Revocation> {
    let (kind, name) = match (&revoked.certificate, &revoked.user) {
        (Some(name), None) => (CallerKind::Certificate, name.clone()),
        (None, Some(name)) => (CallerKind::User, name.clone()),
        _ => (CallerKind::Unspecified, String::new()),
    };
    // 0 would mean all credentials.
    let milliseconds = |time: jiff::Timestamp| time.as_millisecond().max(1).cast_unsigned();
    let entry = Revocation {
        kind: kind.into(),
        name,
        issued_before_ms: revoked.issued_before.as_ref().map_or(0, |time| milliseconds(time.0)),
        since_ms: revoked.lifted_at.as_ref().map_or(0, |time| milliseconds(time.0)),
    };
    // The audit log has a prefix before each name, and users copy it. A real name could have that prefix, too.
    let prefix = if kind == CallerKind::User { "user:" } else { CERTIFICATE_PREFIX };
    let plain =
        entry.name.strip_prefix(prefix).map(|name| Revocation { name: name.to_owned(), ..entry.clone() });
    plain.into_iter().chain([entry])
}

/// A time of issue, as `issuedBefore` has it.
pub fn time_text(issued_ms: u64) -> String {
    jiff::Timestamp::from_millisecond(issued_ms.cast_signed()).unwrap_or_default().to_string()
}

/// The list that all nodes must have.
#[derive(Debug)]
pub struct Wanted {
    /// [Send](send) it to each node that [lacks](Wanted::is_on_node) it.
    pub list: RevocationList,
    /// The entries of the list that are not declared. They stay in force, because nothing lifts them.
    pub not_lifted: Vec<Revocation>,
    /// The declared lifts whose time is still to come. Their callers are revoked meanwhile.
    postponed: Vec<Revocation>,
}

impl Wanted {
    /// Combines what a spec [declares](declared) with the lists that nodes report.
    ///
    /// A new version is at least the time, so that it is also above that of a node that has not answered.
    pub fn new<'a>(
        mut list: RevocationList,
        reported: impl IntoIterator<Item = &'a RevocationList>,
        now_ms: u64,
    ) -> Self {
        // Such a lift would also end each revocation that begins before its time.
        let postponed = Vec::from_iter(list.lifts.extract_if(.., |lift| lift.since_ms > now_ms));
        list.entries.extend(postponed.iter().cloned());
        let mut latest = Vec::from_iter(reported);
        let version = latest.iter().map(|list| list.version).max().unwrap_or(0);
        latest.retain(|list| list.version == version);
        let mut in_force = RevocationList { version, ..RevocationList::default() };
        in_force.entries.extend(latest.iter().flat_map(|list| &list.entries).cloned());
        sort_and_dedup(&mut in_force.entries);
        for entry in &mut list.entries {
            let found = in_force.entries.binary_search_by(|other| key(other).cmp(&key(entry)));
            entry.since_ms = match found.ok().and_then(|index| in_force.entries.get(index)) {
                Some(earlier) => since_ms(earlier, &in_force),
                None => whole_seconds(now_ms),
            };
        }
        let not_lifted = not_lifted(&in_force, &list);
        list.entries.extend(not_lifted.iter().cloned());
        sort_and_dedup(&mut list.entries);
        let is_current = latest.iter().all(|latest| have_same_entries(&latest.entries, &list.entries));
        let is_known = is_current && (version > 0 || list.entries.is_empty());
        list.version = if is_known { version } else { now_ms.max(version.saturating_add(1)) };
        Self { list, not_lifted, postponed }
    }

    /// Whether a node that reports this list needs no other.
    pub fn is_on_node(&self, reported: &RevocationList) -> bool {
        reported.version == self.list.version && have_same_entries(&reported.entries, &self.list.entries)
    }

    /// Names the callers that are [not lifted](Wanted::not_lifted), and both fixes. `field` is the path of the declared list.
    pub fn problem(&self, field: &str) -> Option<String> {
        if let Some(lift) = self.postponed.first() {
            return Some(format!(
                "{field} has a `liftedAt` in the future for {:?}, which lifts nothing yet: use the current time in UTC",
                shortened(&lift.name)
            ));
        }
        let first = self.not_lifted.first()?;
        let names =
            Vec::from_iter(self.not_lifted.iter().map(|entry| format!("{:?}", shortened(&entry.name))));
        let names = join_names(&names);
        let kind = if first.kind() == CallerKind::User { "user" } else { "certificate" };
        Some(format!(
            "{field} lacks or weakens the revocation of {names}, which stays in force: restore the current entry. To lift a \
             revocation instead, list it with `liftedAt`, as in `{{{kind}: {:?}, liftedAt: \"{}\"}}`, or with a later time",
            first.name,
            time_text(first.since_ms)
        ))
    }
}

/// Of equal entries, one with a known start remains.
fn sort_and_dedup(entries: &mut Vec<Revocation>) {
    entries.sort_by(|a, b| key(a).cmp(&key(b)).then(b.since_ms.cmp(&a.since_ms)));
    entries.dedup_by(|a, b| key(a) == key(b));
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
        RevocationList { version, entries: names.iter().map(entry).collect(), lifts: Vec::new() }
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
            (vec![list(7, &["a"]), list(7, &["b"])], &["a"], list(100, &["a", "b"])),
            (vec![list(7, &["c"]), list(200, &["b"])], &["a"], list(201, &["a", "b"])),
            (vec![list(7, &["a"])], &[], list(7, &["a"])),
        ] {
            assert_eq!(Wanted::new(list(0, names), &reported, 100).list, expected, "{reported:?}");
        }
    }

    #[test]
    fn bug_no_older_spec_lifts_or_weakens_a_revocation() {
        let none = "[]";
        let dated = r#"[{"user": "a", "issuedBefore": "1970-01-01T00:00:01Z"}]"#;
        let all = r#"[{"user": "a"}]"#;
        let lifted = r#"[{"user": "a", "liftedAt": "1970-01-01T00:00:06Z"}]"#;
        let reused = r#"[{"user": "a", "issuedBefore": "1970-01-01T00:00:10Z"}]"#;
        let mut of_node = RevocationList::default();
        // One step in each second, from 1. The times are those of the entries in force.
        let steps = [
            (dated, &[1_000][..], false),
            (none, &[1_000], true),
            (all, &[0], false),
            (none, &[0], true),
            (dated, &[0, 1_000], true),
            (lifted, &[], false),
            (none, &[], false),
            (all, &[0], false),
            (lifted, &[0], true),
            (reused, &[10_000], false),
            (dated, &[1_000, 10_000], true),
        ];
        for (second, (spec, in_force, is_reported)) in (1..).zip(steps) {
            let spec: Vec<api::Revocation> = serde_json::from_str(spec).unwrap();
            let wanted = Wanted::new(declared(&spec), [&of_node], second * 1_000);
            let times = Vec::from_iter(wanted.list.entries.iter().map(|entry| entry.issued_before_ms));
            assert_eq!(
                (&times[..], wanted.problem("revoked").is_some()),
                (in_force, is_reported),
                "{second}"
            );
            assert_eq!(not_lifted(&of_node, &wanted.list), [], "the node agrees at {second}");
            of_node = wanted.list;
        }
    }

    #[test]
    fn bug_time_in_the_future_lifts_nothing_before_it_has_come() {
        let spec = r#"[{"user": "a", "liftedAt": "1970-01-01T00:00:09Z"}]"#;
        let spec: Vec<api::Revocation> = serde_json::from_str(spec).unwrap();
        let early = Wanted::new(declared(&spec), [], 2_000);
        assert_eq!((early.list.entries.len(), early.list.lifts.len()), (1, 0));
        assert!(early.problem("revoked").unwrap().contains("in the future"));
        let due = Wanted::new(declared(&spec), [&early.list], 9_000);
        assert_eq!((due.list.entries.len(), due.problem("revoked")), (0, None));
    }

    #[test]
    fn node_that_drops_times_and_lifts_causes_no_new_version() {
        let spec = r#"[{"user": "a"}, {"user": "b", "liftedAt": "1970-01-01T00:00:01Z"}]"#;
        let spec: Vec<api::Revocation> = serde_json::from_str(spec).unwrap();
        let mut sent = Wanted::new(declared(&spec), [], 2_000).list;
        sent.version = 5_000;
        let entries = sent.entries.iter().map(|entry| Revocation { since_ms: 0, ..entry.clone() }).collect();
        let of_old_node = RevocationList { version: sent.version, entries, lifts: Vec::new() };
        let wanted = Wanted::new(declared(&spec), [&of_old_node, &sent], 9_000);
        assert_eq!(wanted.list, sent);
        assert!(wanted.is_on_node(&of_old_node));
    }
}
