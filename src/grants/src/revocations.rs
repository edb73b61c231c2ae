//! Which credentials a list of revocations rejects, and when one of its entries ends.
//!
//! An entry ends only by an act that names a time after its start. An older file or manifest has no such time, so it cannot admit
//! a revoked caller again. The authors of lists and the nodes all apply this rule through [`not_lifted`].

use std::collections::BTreeSet;

use synod_proto::access::v1::{CallerKind, Revocation, RevocationList};
use synod_types::{Error, ErrorCode};

/// Maximum number of entries in a list.
pub const ENTRIES_MAX: usize = 4_096;

/// Maximum size of all names in a list. Each connection between nodes starts with the list.
const NAMES_BYTES_MAX: usize = 512 << 10;

/// A grant or a certificate, as far as revocations concern it.
#[derive(Clone, Copy, Debug)]
pub struct Credential<'a> {
    /// `Client` for a certificate with a scope, and `Certificate` for the others.
    pub kind: CallerKind,
    /// The name of the user or the client, or the common name.
    pub name: &'a str,
    /// Unix time in milliseconds.
    pub issued_ms: u64,
}

impl Credential<'_> {
    /// Whether an entry revokes this credential.
    pub fn is_revoked_by(&self, entry: &Revocation) -> bool {
        let has_kind = entry.kind() == self.kind
            || (entry.kind(), self.kind) == (CallerKind::Certificate, CallerKind::Client);
        has_kind
            && entry.name == self.name
            && (entry.issued_before_ms == 0 || self.issued_ms < entry.issued_before_ms)
    }
}

/// What an entry revokes, without the time of its start.
pub fn key(entry: &Revocation) -> (i32, &str, u64) {
    (entry.kind, &entry.name, entry.issued_before_ms)
}

/// Whether two lists have the same entries. Their times and lifts can differ, because nodes of 0.1.3 drop those.
pub fn have_same_entries(one: &[Revocation], other: &[Revocation]) -> bool {
    BTreeSet::from_iter(one.iter().map(key)) == BTreeSet::from_iter(other.iter().map(key))
}

/// When an entry of a list came into force. If that is unknown, it was at the latest when the list got its version.
pub fn since_ms(entry: &Revocation, list: &RevocationList) -> u64 {
    if entry.since_ms > 0 { entry.since_ms } else { whole_seconds(list.version) }
}

/// Rounds a time in milliseconds down, because users write times in whole seconds.
pub const fn whole_seconds(time_ms: u64) -> u64 {
    time_ms / 1_000 * 1_000
}

/// The entries of `current` that must stay in force in addition to `next`, which neither includes nor lifts them.
pub fn not_lifted(current: &RevocationList, next: &RevocationList) -> Vec<Revocation> {
    // The operator's ledger has the entries of declared clients, and ends them when their certificates have expired.
    let declared = current.entries.iter().filter(|entry| entry.kind() != CallerKind::Client);
    let dated = declared.map(|entry| Revocation { since_ms: since_ms(entry, current), ..entry.clone() });
    dated.filter(|entry| !is_ended_by(entry, next)).collect()
}

fn is_ended_by(entry: &Revocation, next: &RevocationList) -> bool {
    let has_same_caller = |other: &&Revocation| other.kind == entry.kind && other.name == entry.name;
    // An entry for all credentials can give way to one for those that existed at its start. That frees the name.
    let must_cover_ms = if entry.issued_before_ms == 0 { entry.since_ms } else { entry.issued_before_ms };
    let covers = |other: &Revocation| other.issued_before_ms == 0 || other.issued_before_ms >= must_cover_ms;
    next.entries.iter().filter(has_same_caller).any(covers)
        || next.lifts.iter().filter(has_same_caller).any(|lift| lift.since_ms >= entry.since_ms)
}

/// Checks the entries of a list.
///
/// # Errors
/// [`ErrorCode::Invalid`].
pub fn check(entries: &[Revocation]) -> Result<(), Error> {
    let bytes: usize = entries.iter().map(|entry| entry.name.len()).sum();
    let message = if entries.len() > ENTRIES_MAX || bytes > NAMES_BYTES_MAX {
        format!(
            "{} revocations with {bytes} bytes: use at most {ENTRIES_MAX} with {NAMES_BYTES_MAX} bytes. Lift those \
             whose credentials have expired, or replace the CA",
            entries.len()
        )
    } else if entries.iter().any(|entry| entry.name.is_empty() || entry.kind() == CallerKind::Unspecified) {
        "a revocation names no caller: set either certificate or user".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::new(ErrorCode::Invalid, message))
}

#[cfg(test)]
mod tests {
    use CallerKind::{Certificate, Client, User};

    use super::*;

    fn entry(kind: CallerKind, name: &str, issued_before_ms: u64) -> Revocation {
        Revocation { kind: kind.into(), name: name.to_owned(), issued_before_ms, since_ms: 0 }
    }

    #[test]
    fn entry_ends_only_by_a_time_after_its_start() {
        let user = |issued_before_ms| entry(User, "a", issued_before_ms);
        let lift = |name, since_ms| Revocation { since_ms, ..entry(User, name, 0) };
        // In force since 5 seconds: by its own time, or by the version of a list that has passed a node of 0.1.3.
        for (version, since_ms) in [(9_000, 5_000), (5_999, 0)] {
            for (in_force, entries, lifts, stays) in [
                (user(0), vec![], vec![], true),
                (user(0), vec![user(0)], vec![], false),
                (
                    user(0),
                    vec![entry(Certificate, "a", 0), entry(User, "b", 0)],
                    vec![lift("b", 5_000)],
                    true,
                ),
                (user(0), vec![user(4_000)], vec![], true),
                (user(0), vec![user(5_000)], vec![], false),
                (user(0), vec![], vec![lift("a", 4_000)], true),
                (user(0), vec![], vec![lift("a", 5_000)], false),
                (user(3_000), vec![user(2_000)], vec![], true),
                (user(8_000), vec![user(7_000)], vec![], true),
                (user(3_000), vec![user(4_000)], vec![], false),
                (user(3_000), vec![user(0)], vec![], false),
                (user(3_000), vec![user(2_000)], vec![lift("a", 5_000)], false),
                (entry(Client, "a", 3_000), vec![], vec![], false),
            ] {
                let current = vec![Revocation { since_ms, ..in_force.clone() }];
                let current = RevocationList { version, entries: current, lifts: Vec::new() };
                let next = RevocationList { version: 10_000, entries, lifts };
                let expected = Vec::from_iter(stays.then_some(Revocation { since_ms: 5_000, ..in_force }));
                assert_eq!(not_lifted(&current, &next), expected, "{current:?} {next:?}");
            }
        }
    }

    #[test]
    fn entry_revokes_only_its_kind_name_and_period() {
        for (entry, expected) in [
            (entry(User, "a", 0), [true, false, false]),
            (entry(Certificate, "a", 0), [false, true, true]),
            (entry(Client, "a", 0), [false, false, true]),
            (entry(Certificate, "b", 0), [false; 3]),
            (entry(Certificate, "a", 100), [false; 3]),
            (entry(Certificate, "a", 101), [false, true, true]),
        ] {
            let revoked = [User, Certificate, Client]
                .map(|kind| Credential { kind, name: "a", issued_ms: 100 }.is_revoked_by(&entry));
            assert_eq!(revoked, expected, "{entry:?}");
        }
    }

    #[test]
    fn list_is_bounded_and_names_its_callers() {
        assert_eq!(check(&vec![entry(User, "a", 0); ENTRIES_MAX]), Ok(()));
        for entries in [
            vec![entry(User, "a", 0); ENTRIES_MAX + 1],
            vec![entry(User, &"a".repeat(NAMES_BYTES_MAX + 1), 0)],
            vec![entry(User, "", 0)],
            vec![entry(CallerKind::Unspecified, "a", 0)],
        ] {
            assert_eq!(check(&entries).unwrap_err().code(), ErrorCode::Invalid);
        }
    }
}
