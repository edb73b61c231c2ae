//! The names of release cd5f0c6 that have changed since. Programs that use them still compile.
//!
//! Most enums are re-exported, because `use MapChange::*` does not work with a type alias. The compiler does not warn
//! about a deprecated re-export.

use crate::admin::Admin;
use crate::controller::{ApiServer, Controller, ControllerCa};
use crate::resolver::{FixedResolver, Topology};
use crate::{Credentials, Fence, Ownership, Result, Trust};

#[deprecated(note = "use `lock::Event`")]
pub use crate::lock::Event as LockEvent;
#[deprecated(note = "use `lock::Mode`")]
pub use crate::lock::Mode as LockMode;
#[deprecated(note = "use `map::Change`")]
pub use crate::map::Change as MapChange;
#[deprecated(note = "use `set::Change`")]
pub use crate::set::Change as SetChange;
#[deprecated(note = "use `value::Change`")]
pub use crate::value::Change as ValueChange;

/// Declares deprecated type aliases.
macro_rules! aliases {
    ($($Old:ident = $New:ty, $note:literal;)+) => {$(
        #[doc = "A former name."]
        #[deprecated(note = $note)]
        pub type $Old = $New;
    )+};
}

aliases! {
    Description = crate::PrimitiveDescription, "use `PrimitiveDescription`";
    CounterChange = crate::counter::Change, "use `counter::Change`";
    Candidacy = crate::election::Candidacy, "use `election::Candidacy`";
    ElectionTerm = crate::election::Term, "use `election::Term`";
    Acquire = crate::lock::Acquire, "use `lock::Acquire`";
    Guard = crate::lock::Guard, "use `lock::Guard`";
    LockChange = crate::lock::Change, "use `lock::Change`";
    LockHolder = crate::lock::Holder, "use `lock::Holder`";
    LockStatus = crate::lock::Status, "use `lock::Status`";
    LockWaiter = crate::lock::Waiter, "use `lock::Waiter`";
    Entry = crate::map::Entry, "use `map::Entry`";
    Insert = crate::map::Insert, "use `map::Insert`";
    Put = crate::map::Put, "use `map::Put`";
    Remove = crate::map::Remove, "use `map::Remove`";
    Transaction = crate::map::Transaction, "use `map::Transaction`";
    TransactionResult = crate::map::TransactionResult, "use `map::TransactionResult`";
    Update = crate::map::Update, "use `map::Update`";
    Add = crate::set::Add, "use `set::Add`";
    DeleteValue = crate::value::Delete, "use `value::Delete`";
    InsertValue = crate::value::Insert, "use `value::Insert`";
    SetValue = crate::value::Set, "use `value::Set`";
    UpdateValue = crate::value::Update, "use `value::Update`";
    // No re-export: after `use HoldState::*`, the pattern `Doubtful` would be a variable that also matches `Lost`.
    HoldState = Ownership, "use `Ownership`";
}

impl Ownership {
    /// The former name of [`Ownership::Unconfirmed`]. It also works as a pattern.
    #[deprecated(note = "use `Ownership::Unconfirmed`")]
    #[expect(non_upper_case_globals, reason = "it was a variant")]
    pub const Doubtful: Self = Self::Unconfirmed;
}

impl Admin {
    /// The former name of [`Admin::with_trust`].
    #[deprecated(note = "use `Admin::with_trust`")]
    pub fn trusting(trust: &Trust, address: &str) -> Result<Self> {
        Self::with_trust(trust, address)
    }
}

impl ApiServer {
    /// The former name of [`ApiServer::in_cluster`].
    #[deprecated(note = "use `ApiServer::in_cluster`")]
    pub fn of_pod() -> Result<Self> {
        Self::in_cluster()
    }
}

impl crate::election::Candidacy {
    /// The former name of [`fence`](Self::fence).
    #[deprecated(note = "use `Candidacy::fence`")]
    pub fn leads(&self) -> Option<Fence> {
        self.fence()
    }
}

impl Controller {
    /// The former name of [`Controller::with_ca`].
    #[deprecated(note = "use `Controller::with_ca`")]
    pub fn trusting(ca: ControllerCa, address: &str, credentials: Credentials) -> Result<Self> {
        Self::with_ca(ca, address, credentials)
    }
}

impl FixedResolver {
    /// The former name of [`FixedResolver::from_topology`].
    #[deprecated(note = "use `FixedResolver::from_topology`")]
    pub const fn of(topology: Topology) -> Self {
        Self::from_topology(topology)
    }
}

impl Trust {
    /// The former name of [`Trust::ca`].
    #[deprecated(note = "use `Trust::ca`")]
    pub fn authorities(ca_pem: impl Into<String>) -> Result<Self> {
        Self::ca(ca_pem)
    }

    /// The former name of [`Trust::ca_or_plain_text`].
    #[deprecated(note = "use `Trust::ca_or_plain_text`")]
    pub fn said(ca_pem: &str) -> Result<Self> {
        Self::ca_or_plain_text(ca_pem)
    }
}

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use crate::{HoldState, Ownership};

    #[test]
    fn match_with_the_former_names_is_exhaustive() {
        let name = |state| match state {
            HoldState::Held => "held",
            HoldState::Doubtful => "doubtful",
            HoldState::Lost => "lost",
        };
        let states = [Ownership::Held, Ownership::Unconfirmed, Ownership::Lost];
        assert_eq!(states.map(name), ["held", "doubtful", "lost"]);
    }
}
