//! The permission for keyspaces that etcd's Auth protects.

use crate::reason::Reason;
use crate::{AccessLevel, Error};

/// What a caller can do with a keyspace while its Auth is enabled. The permission for the application applies in addition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EtcdPermission {
    /// Nothing.
    #[default]
    Missing,
    /// The operations of this level.
    Level(AccessLevel),
    /// Everything: the caller has a certificate with all permissions, or uses the etcd port, where etcd's users decide.
    Exempt,
}

impl From<Option<AccessLevel>> for EtcdPermission {
    fn from(level: Option<AccessLevel>) -> Self {
        level.map_or(Self::Missing, Self::Level)
    }
}

impl EtcdPermission {
    /// Whether it includes the operations of a level.
    pub fn allows(self, level: AccessLevel) -> bool {
        self >= Self::Level(level)
    }

    /// The error for a caller that lacks a level. `group` is `namespace/name`.
    pub fn denial(level: AccessLevel, group: &str, keyspace: &str) -> Error {
        let name = group.rsplit('/').next().unwrap_or(group);
        let (field, option) = match level {
            AccessLevel::Read => ("Read", "read"),
            AccessLevel::Write => ("Write", "write"),
            AccessLevel::Administer => ("Delete", "delete"),
        };
        Reason::PermissionDenied.error(format!(
            "etcd's Auth protects keyspace \"{keyspace}\" of group \"{group}\": use the etcd port with a password, as in \
             `etcdctl --user NAME`, or get the etcd permission \"{option}\". In RBAC, that is the verb {} for \
             partitiongroups.synod.dev/etcd with the name {name}. In a GroupClient, set `etcd: {field}`. On plain machines, \
             add `--allow-etcd {option}` to `synod group certificates --client NAME`. Primitive resources and callers \
             without a credential cannot have it: for them, run `etcdctl auth disable` first",
            level.verb()
        ))
    }
}
