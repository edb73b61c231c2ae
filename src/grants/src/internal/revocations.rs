//! Which credentials a list of revocations rejects.

use synod_proto::access::v1::{CallerKind, Revocation};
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

/// Checks the entries of a list.
///
/// # Errors
/// [`ErrorCode::Invalid`].
pub fn check(entries: &[Revocation]) -> Result<(), Error> {
    let bytes: usize = entries.iter().map(|entry| entry.name.len()).sum();
    let message = if entries.len() > ENTRIES_MAX || bytes > NAMES_BYTES_MAX {
        format!(
            "{} revocations with {bytes} bytes: use at most {ENTRIES_MAX} with {NAMES_BYTES_MAX} bytes. Remove those \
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
        Revocation { kind: kind.into(), name: name.to_owned(), issued_before_ms }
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
