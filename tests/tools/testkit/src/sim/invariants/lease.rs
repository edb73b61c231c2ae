//! While a replica has a valid lease and serves reads without confirmation, no other member leads in a later term (Raft
//! thesis §6.4.1; F6 in the list of faults).

use std::collections::BTreeMap;

use synod_protocol::{Leadership, Role};
use synod_types::{MemberId, Monotonic, Term};

use super::{Check, Violation};

/// The leases, in simulated time.
#[derive(Debug, Default)]
pub(in crate::sim) struct Leases {
    valid_until: BTreeMap<MemberId, (Term, Monotonic)>,
    last_term: Term,
}

impl Leases {
    /// Checks the leadership of a member, and the end of its lease in simulated time.
    pub(in crate::sim) fn check(
        &mut self,
        now: Monotonic,
        member: MemberId,
        leadership: Leadership,
        until: Option<Monotonic>,
    ) -> Check {
        match until {
            Some(until) => drop(self.valid_until.insert(member, (leadership.term, until))),
            None => drop(self.valid_until.remove(&member)),
        }
        if leadership.role == Role::Leader {
            self.last_term = self.last_term.max(leadership.term);
        }
        let stale = self.valid_until.iter().find(|(_, (term, until))| *term < self.last_term && *until > now);
        let Some((holder, (term, until))) = stale else { return Ok(()) };
        let what = format!(
            "member {holder} has a lease of term {term} until {until:?}, but there is a leader in term {}",
            self.last_term
        );
        Err(Violation::new("leases exclude other leaders", what))
    }

    /// Removes the lease of a process that has ended.
    pub(in crate::sim) fn forget(&mut self, member: MemberId) {
        self.valid_until.remove(&member);
    }
}
