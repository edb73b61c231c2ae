//! The permissions of a client. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_api::v1alpha1::{ClientAccess, GroupClientSpec};
use synod_grants::ClientIdentity;

/// Values that allow the same are equal: an application is listed only if it has more than `access`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    access: Option<ClientAccess>,
    applications: BTreeMap<String, ClientAccess>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etcd: Option<ClientAccess>,
}

impl Permissions {
    pub(super) fn new(
        access: Option<ClientAccess>,
        mut applications: BTreeMap<String, ClientAccess>,
    ) -> Self {
        applications.retain(|_, own| Some(*own) > access);
        Self { access, applications, etcd: None }
    }

    pub(super) fn of(spec: &GroupClientSpec) -> Self {
        let applications = spec.applications.iter().map(|it| (it.name.clone(), it.access)).collect();
        Self { etcd: spec.etcd, ..Self::new(spec.access, applications) }
    }

    fn level(&self, application: &str) -> Option<ClientAccess> {
        self.applications.get(application).copied().or(self.access)
    }

    /// What both allow.
    pub(super) fn intersection(&self, other: &Self) -> Self {
        let names = self.applications.keys().chain(other.applications.keys());
        let both = names.filter_map(|name| Some((name.clone(), self.level(name).min(other.level(name))?)));
        Self { etcd: self.etcd.min(other.etcd), ..Self::new(self.access.min(other.access), both.collect()) }
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        self.intersection(other) == *other
    }

    /// An upper bound for the size of the applications in JSON.
    pub(super) fn bytes(&self) -> usize {
        self.applications.keys().map(|name| 2 * name.len() + 12).sum()
    }

    /// `group` is `namespace/name`.
    pub(super) fn identity(&self, group: &str, name: &str, issued_ms: u64) -> ClientIdentity {
        ClientIdentity {
            group: group.to_owned(),
            name: name.to_owned(),
            issued_ms,
            level: self.access.map(Into::into),
            applications: self.applications.iter().map(|(name, it)| (name.clone(), (*it).into())).collect(),
            etcd: self.etcd.map(Into::into),
        }
    }
}
