//! The permission for requests of a gateway that no replica checks.

use synod_types::{AccessLevel, Error};

use super::Caller;

impl Caller {
    /// Checks that the grant of the sender, if it has one, lets it administer an application.
    pub(crate) fn check_administers(&self, application: &str) -> Result<(), Error> {
        let Self::Granted(grant) = self else { return Ok(()) };
        let level = grant.user.level.max(grant.user.applications.get(application).copied());
        if level >= Some(AccessLevel::Administer) {
            return Ok(());
        }
        Err(AccessLevel::Administer.denial(&grant.user.name, &grant.group, Some(application)))
    }
}
