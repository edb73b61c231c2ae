//! Users and roles in the form in which they are imported and exported.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::authpb;
use synod_storage::state::Blob;
use synod_types::ErrorCode;

use super::change::{HASH_BYTES_MAX, NAME_BYTES_MAX, ROLE_BYTES_MAX, ROLES_MAX};
use super::{Role, User, UserRole, find_role, role_id};
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::records::keys::Record;

fn text(field: &str, bytes: &[u8]) -> Outcome<String> {
    let invalid = |_| Failure::rejected(ErrorCode::Invalid, format!("the {field} is not UTF-8"));
    String::from_utf8(bytes.to_vec()).map_err(invalid)
}

pub(crate) fn import_role(contents: &mut Context<'_>, role: authpb::Role) -> Outcome<()> {
    let id = contents.environment.index.get();
    store_role(contents, role, id)
}

/// As [`import_role`], but the users of an existing role keep it.
pub(crate) fn replace_role(contents: &mut Context<'_>, role: authpb::Role) -> Outcome<()> {
    let existing = find_role(&contents.view(), &text("name of a role", &role.name)?)?;
    let id = existing.map_or(contents.environment.index.get(), |existing| existing.id);
    store_role(contents, role, id)
}

/// Removes a user or a role if it exists.
pub(crate) fn remove(contents: &mut Context<'_>, record: Record, name: &[u8]) -> Outcome<()> {
    bounds::bytes("name", name, NAME_BYTES_MAX)?;
    Ok(contents.delete(record, name)?)
}

fn store_role(contents: &mut Context<'_>, role: authpb::Role, id: u64) -> Outcome<()> {
    let name = text("name of a role", &role.name)?;
    bounds::name("name of a role", &name, NAME_BYTES_MAX)?;
    let mut permissions = role.key_permission;
    permissions.sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
    let role = Role { id, permissions };
    bounds::length(&format!("role \"{name}\""), role.encoded_len(), 0, ROLE_BYTES_MAX as u64)?;
    Ok(contents.write(Record::Role, name.as_bytes(), &role)?)
}

/// Roles that do not exist give no permission, and are left out.
pub(crate) fn import_user(contents: &mut Context<'_>, mut user: authpb::User) -> Outcome<()> {
    let (name, password) = (text("name of a user", &user.name)?, text("hash of a password", &user.password)?);
    bounds::name("name of a user", &name, NAME_BYTES_MAX)?;
    bounds::text("hash of a password", &password, HASH_BYTES_MAX)?;
    bounds::count(&format!("roles for the user \"{name}\""), user.roles.len(), ROLES_MAX)?;
    user.roles.sort();
    user.roles.dedup();
    let mut roles = Vec::new();
    for name in user.roles {
        roles.extend(role_id(&contents.view(), &name)?.map(|id| UserRole { name, id }));
    }
    let user = User { password, password_index: contents.environment.index.get(), roles };
    Ok(contents.write(Record::User, name.as_bytes(), &user)?)
}

pub(crate) fn export_role(name: &[u8], stored: Blob) -> Outcome<authpb::Role> {
    let role: Role = decode(stored, "role")?;
    Ok(authpb::Role { name: Bytes::copy_from_slice(name), key_permission: role.permissions })
}

/// `None` for the settings, which have an empty name.
pub(crate) fn export_user(contents: &View<'_>, name: &[u8], stored: Blob) -> Outcome<Option<authpb::User>> {
    if name.is_empty() {
        return Ok(None);
    }
    let user: User = decode(stored, "user")?;
    Ok(Some(authpb::User {
        name: Bytes::copy_from_slice(name),
        roles: user.current_roles(contents)?.into_iter().map(|role| role.name).collect(),
        options: Some(authpb::UserAddOptions { no_password: user.password.is_empty() }),
        password: user.password.into(),
    }))
}
