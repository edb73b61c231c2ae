//! Changes users, roles and permissions.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::etcd::authpb::Permission;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1::change_users_request::Change;
use synod_proto::keyspace::v1::{ChangeUsersRequest, ChangeUsersResponse};
use synod_types::{ErrorCode, Reason};

use super::{
    Access, ROOT, Role, Settings, User, UserRole, find_role, find_user, role_id, role_not_found,
    user_not_found,
};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::kinds::keyspace::emit;
use crate::kinds::keyspace::record::Header;
use crate::kinds::keyspace::write::Writer;
use crate::records::keys::Record;

/// Maximum length of the name of a user or role.
pub(super) const NAME_BYTES_MAX: u64 = 1_024;

/// Maximum length of the hash of a password.
pub(super) const HASH_BYTES_MAX: u64 = 1_024;

/// Maximum number of roles of a user.
pub(super) const ROLES_MAX: u64 = 100;

/// Maximum size of the permissions of a role. They are read with each request of its users.
pub(super) const ROLE_BYTES_MAX: usize = 64 << 10;

fn forbidden_change(why: &str) -> Failure {
    Failure::because(Reason::InvalidAuthManagement, why)
}

impl Apply for ChangeUsersRequest {
    type Response = ChangeUsersResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ChangeUsersResponse> {
        let mut writer = Writer::new(Header::writable(&context.view())?, context);
        Access::of(&writer.view(), &writer.header, self.identity.as_ref())?.root()?;
        let change = self.change.ok_or_else(|| forbidden_change("the request has no change"))?;
        let index = writer.index();
        if execute(&mut writer, change)? {
            writer.header.auth_revision = writer.header.auth_revision.max(1) + 1;
            writer.header.users_index = index;
        }
        let has_changed = writer.header.users_index == index;
        let revision = writer.finish()?;
        if has_changed {
            // Watches check their permissions again.
            emit(context, revision);
        }
        Ok(ChangeUsersResponse { revision })
    }
}

/// Returns whether the auth revision increases.
fn execute(writer: &mut Writer<'_, '_>, change: Change) -> Outcome<bool> {
    match change {
        Change::Enable(token_key) => enable(writer, token_key),
        Change::Disable(AuthDisableRequest {}) => disable(writer),
        Change::AddUser(request) => add_user(writer, request),
        Change::ChangePassword(request) => change_password(writer, request),
        Change::DeleteUser(request) => delete_user(writer, &request.name),
        Change::GrantRole(request) => grant_role(writer, request),
        Change::RevokeRole(request) => revoke_role(writer, &request),
        Change::AddRole(request) => add_role(writer, &request.name),
        Change::DeleteRole(request) => delete_role(writer, &request.role),
        Change::GrantPermission(request) => grant_permission(writer, request),
        Change::RevokePermission(request) => revoke_permission(writer, &request),
    }
}

fn enable(writer: &mut Writer<'_, '_>, token_key: Bytes) -> Outcome<bool> {
    bounds::number("length of the key", token_key.len() as u64, 1, 64)?;
    if writer.header.users_enabled > 0 {
        return Ok(false);
    }
    set_token_key(&mut writer.contents(), token_key)?;
    let index = writer.index();
    (writer.header.users_enabled, writer.header.users_index) = (index, index);
    // As in etcd, this does not increase the auth revision.
    Ok(false)
}

/// Stores the key for tokens, if users can be enabled.
pub(crate) fn set_token_key(contents: &mut Context<'_>, token_key: Bytes) -> Outcome<()> {
    bounds::number("length of the key", token_key.len() as u64, 1, 64)?;
    check_root(&contents.view())?;
    let settings = Settings { token_key, ..Settings::read(&contents.view())? };
    Ok(contents.write(Record::User, Settings::SUBKEY, &settings)?)
}

/// Checks that users can be enabled.
pub(crate) fn check_root(contents: &View<'_>) -> Outcome<()> {
    let root = find_user(contents, ROOT)?.ok_or_else(|| {
        Failure::because(Reason::NoRootUser, "add the user \"root\" with the role \"root\"")
    })?;
    if !root.current_roles(contents)?.iter().any(|role| role.name == ROOT) {
        let message = "grant the role \"root\" to the user \"root\"";
        return Err(Failure::because(Reason::NoRootRole, message));
    }
    Ok(())
}

fn disable(writer: &mut Writer<'_, '_>) -> Outcome<bool> {
    if writer.header.users_enabled == 0 {
        return Ok(false);
    }
    let settings = Settings { token_key: Bytes::new(), ..Settings::read(&writer.view())? };
    writer.contents().write(Record::User, Settings::SUBKEY, &settings)?;
    writer.header.users_enabled = 0;
    Ok(true)
}

fn save_user(writer: &mut Writer<'_, '_>, name: &str, user: &User) -> Outcome<bool> {
    writer.contents().write(Record::User, name.as_bytes(), user)?;
    Ok(true)
}

fn save_role(writer: &mut Writer<'_, '_>, name: &str, role: &Role) -> Outcome<bool> {
    writer.contents().write(Record::Role, name.as_bytes(), role)?;
    Ok(true)
}

fn existing_user(writer: &Writer<'_, '_>, name: &str) -> Outcome<User> {
    find_user(&writer.view(), name)?.ok_or_else(|| user_not_found(name))
}

fn existing_role(writer: &Writer<'_, '_>, name: &str) -> Outcome<Role> {
    find_role(&writer.view(), name)?.ok_or_else(|| role_not_found(name))
}

fn add_user(writer: &mut Writer<'_, '_>, request: AuthUserAddRequest) -> Outcome<bool> {
    let AuthUserAddRequest { name, hashed_password, options, .. } = request;
    if name.is_empty() {
        return Err(Failure::because(Reason::EmptyUser, ""));
    }
    bounds::text("name", &name, NAME_BYTES_MAX)?;
    bounds::text("hash of the password", &hashed_password, HASH_BYTES_MAX)?;
    if find_user(&writer.view(), &name)?.is_some() {
        return Err(Failure::because(Reason::UserExists, format!("\"{name}\"")));
    }
    let has_password = !options.unwrap_or_default().no_password;
    let password = if has_password { hashed_password } else { String::new() };
    save_user(writer, &name, &User { password, password_index: writer.index(), roles: Vec::new() })
}

fn change_password(writer: &mut Writer<'_, '_>, request: AuthUserChangePasswordRequest) -> Outcome<bool> {
    let AuthUserChangePasswordRequest { name, hashed_password, .. } = request;
    bounds::text("hash of the password", &hashed_password, HASH_BYTES_MAX)?;
    let mut user = existing_user(writer, &name)?;
    // A user without a password stays one, as in etcd.
    if !user.password.is_empty() {
        user.password = hashed_password;
    }
    user.password_index = writer.index();
    save_user(writer, &name, &user)
}

fn delete_user(writer: &mut Writer<'_, '_>, name: &str) -> Outcome<bool> {
    if writer.header.users_enabled > 0 && name == ROOT {
        return Err(forbidden_change("disable users before you delete the user \"root\""));
    }
    existing_user(writer, name)?;
    writer.contents().delete(Record::User, name.as_bytes())?;
    Ok(true)
}

fn grant_role(writer: &mut Writer<'_, '_>, request: AuthUserGrantRoleRequest) -> Outcome<bool> {
    let AuthUserGrantRoleRequest { user: name, role } = request;
    let mut user = existing_user(writer, &name)?;
    let id = role_id(&writer.view(), &role)?.ok_or_else(|| role_not_found(&role))?;
    user.roles = user.current_roles(&writer.view())?;
    let Err(position) = user.roles.binary_search_by(|other| other.name.cmp(&role)) else {
        return Ok(false);
    };
    bounds::count("roles", user.roles.len() + 1, ROLES_MAX)?;
    user.roles.insert(position, UserRole { name: role, id });
    save_user(writer, &name, &user)
}

fn revoke_role(writer: &mut Writer<'_, '_>, request: &AuthUserRevokeRoleRequest) -> Outcome<bool> {
    let AuthUserRevokeRoleRequest { name, role } = request;
    if writer.header.users_enabled > 0 && name == ROOT && role == ROOT {
        return Err(forbidden_change(
            "disable users before you revoke the role \"root\" of the user \"root\"",
        ));
    }
    let mut user = existing_user(writer, name)?;
    user.roles = user.current_roles(&writer.view())?;
    let count = user.roles.len();
    user.roles.retain(|other| other.name != *role);
    if user.roles.len() == count {
        let message = format!("\"{name}\" does not have \"{role}\"");
        return Err(Failure::because(Reason::RoleNotGranted, message));
    }
    save_user(writer, name, &user)
}

fn add_role(writer: &mut Writer<'_, '_>, name: &str) -> Outcome<bool> {
    if name.is_empty() {
        return Err(Failure::because(Reason::EmptyRole, ""));
    }
    bounds::text("name", name, NAME_BYTES_MAX)?;
    if find_role(&writer.view(), name)?.is_some() {
        return Err(Failure::because(Reason::RoleExists, format!("\"{name}\"")));
    }
    save_role(writer, name, &Role { id: writer.index(), permissions: Vec::new() })
}

fn delete_role(writer: &mut Writer<'_, '_>, name: &str) -> Outcome<bool> {
    if writer.header.users_enabled > 0 && name == ROOT {
        return Err(forbidden_change("disable users before you delete the role \"root\""));
    }
    existing_role(writer, name)?;
    if name == ROOT {
        let settings = Settings { root_role: writer.index(), ..Settings::read(&writer.view())? };
        writer.contents().write(Record::User, Settings::SUBKEY, &settings)?;
    }
    writer.contents().delete(Record::Role, name.as_bytes())?;
    Ok(true)
}

fn grant_permission(writer: &mut Writer<'_, '_>, request: AuthRoleGrantPermissionRequest) -> Outcome<bool> {
    let AuthRoleGrantPermissionRequest { name, perm } = request;
    let permission = perm.ok_or_else(|| Failure::because(Reason::PermissionNotGiven, ""))?;
    let Permission { key, range_end, .. } = &permission;
    let is_valid = matches!(&**range_end, [] | [0]) || key < range_end;
    if key.is_empty() || !is_valid {
        return Err(forbidden_change("the permission has no key, or an empty range"));
    }
    let mut role = existing_role(writer, &name)?;
    let position = role.permissions.binary_search_by(|other| {
        (&other.key, &other.range_end).cmp(&(&permission.key, &permission.range_end))
    });
    match position {
        Ok(position) => {
            role.permissions.remove(position);
            role.permissions.insert(position, permission);
        }
        Err(position) => role.permissions.insert(position, permission),
    }
    if role.encoded_len() > ROLE_BYTES_MAX {
        let message = format!("the role has more than {ROLE_BYTES_MAX} bytes: use several roles");
        return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
    }
    save_role(writer, &name, &role)
}

fn revoke_permission(
    writer: &mut Writer<'_, '_>,
    request: &AuthRoleRevokePermissionRequest,
) -> Outcome<bool> {
    let AuthRoleRevokePermissionRequest { role: name, key, range_end } = request;
    let mut role = existing_role(writer, name)?;
    let count = role.permissions.len();
    role.permissions.retain(|other| (&other.key, &other.range_end) != (key, range_end));
    if role.permissions.len() == count {
        let message = format!("\"{name}\" does not have this range");
        return Err(Failure::because(Reason::PermissionNotGranted, message));
    }
    save_role(writer, name, &role)
}
