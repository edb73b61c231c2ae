//! Users and roles of etcd clients. Commands and queries that contain an identity are checked against them.
//!
//! Invariants:
//! - A token is valid only if the password was checked after its last change, and after users were last enabled.
//! - A role that is deleted is lost by all users, even if another role gets its name.

mod change;
mod permissions;
mod read;
mod records;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::etcd::authpb::Permission;
use synod_types::Reason;

pub(super) use self::change::{check_root, set_token_key};
pub(super) use self::permissions::Access;
pub(super) use self::records::{export_role, export_user, import_role, import_user, remove, replace_role};
use crate::engine::context::{Failure, Outcome, View};
use crate::records::keys::Record;

/// The name of the user that must exist while users are enabled, and of the role that can do everything.
const ROOT: &str = "root";

/// A user. The tags are persisted, as are those below.
#[derive(Clone, PartialEq, prost::Message)]
struct User {
    /// The hash of the password. Empty: the user needs a certificate.
    #[prost(string, tag = "1")]
    password: String,
    /// The index of the command that has set the password.
    #[prost(uint64, tag = "2")]
    password_index: u64,
    /// In the order of their names. Roles that were deleted since then do not count.
    #[prost(message, repeated, tag = "3")]
    roles: Vec<UserRole>,
}

/// A role of a user.
#[derive(Clone, PartialEq, prost::Message)]
struct UserRole {
    #[prost(string, tag = "1")]
    name: String,
    /// The ID that the role had when the user got it.
    #[prost(uint64, tag = "2")]
    id: u64,
}

/// A role.
#[derive(Clone, PartialEq, prost::Message)]
struct Role {
    /// The index of the command that has added it.
    #[prost(uint64, tag = "1")]
    id: u64,
    /// In the order of their keys.
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

/// What all users share.
#[derive(Clone, PartialEq, prost::Message)]
struct Settings {
    /// The key that signs tokens. Empty while users are disabled.
    #[prost(bytes = "bytes", tag = "1")]
    token_key: Bytes,
    /// The ID of the role `root`, which users can have before it is added: the index of the command that has last deleted it.
    #[prost(uint64, tag = "2")]
    root_role: u64,
}

impl Settings {
    /// No user has an empty name, so the settings have it.
    const SUBKEY: &[u8] = b"";

    fn read(view: &View<'_>) -> Outcome<Self> {
        Ok(view.read(Record::User, Self::SUBKEY, "settings of users")?.unwrap_or_default())
    }
}

fn find_user(view: &View<'_>, name: &str) -> Outcome<Option<User>> {
    if name.is_empty() { Ok(None) } else { view.read(Record::User, name.as_bytes(), "user") }
}

fn find_role(view: &View<'_>, name: &str) -> Outcome<Option<Role>> {
    view.read(Record::Role, name.as_bytes(), "role")
}

/// The ID of a role that users can have, or `None` if there is no such role.
fn role_id(view: &View<'_>, name: &str) -> Outcome<Option<u64>> {
    if name == ROOT {
        return Ok(Some(Settings::read(view)?.root_role));
    }
    Ok(find_role(view, name)?.map(|role| role.id))
}

impl User {
    /// The roles that were not deleted.
    fn current_roles(&self, view: &View<'_>) -> Outcome<Vec<UserRole>> {
        let mut current = Vec::with_capacity(self.roles.len());
        for role in &self.roles {
            if role_id(view, &role.name)? == Some(role.id) {
                current.push(role.clone());
            }
        }
        Ok(current)
    }
}

fn user_not_found(name: &str) -> Failure {
    Failure::because(Reason::UserNotFound, format!("\"{name}\""))
}

fn role_not_found(name: &str) -> Failure {
    Failure::because(Reason::RoleNotFound, format!("\"{name}\""))
}
