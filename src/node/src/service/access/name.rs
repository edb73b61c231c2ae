//! The name of a caller, in the audit log and in the accounts.

use std::fmt;
use std::sync::Arc;

/// Maximum size of a name. A certificate or another node chooses it, and each forwarded stream carries it.
const BYTES_MAX: usize = 600;

/// The authentication method and the name of a caller: `user:NAME`, `certificate:NAME` or `etcd:NAME`. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name(Arc<str>);

impl Name {
    /// A user of Kubernetes.
    pub(crate) fn of_user(name: &str) -> Self {
        Self::new(&["user:", name].concat())
    }

    /// A client with a scope, or the common name of another certificate.
    pub(crate) fn of_certificate(name: &str) -> Self {
        Self::new(&[synod_types::CERTIFICATE_PREFIX, name].concat())
    }

    /// A user of etcd that has sent its token.
    pub(crate) fn of_etcd_user(name: &str) -> Self {
        Self::new(&["etcd:", name].concat())
    }

    /// A whole name, as another node sends it.
    pub(super) fn new(name: &str) -> Self {
        Self(name.get(..name.floor_char_boundary(BYTES_MAX)).unwrap_or_default().into())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
