//! Reads users, roles and permissions.

use bytes::Bytes;
use synod_proto::etcd::authpb::Permission;
use synod_proto::etcd::authpb::permission::Type;
use synod_proto::keyspace::v1::check_identity_request::Requirement;
use synod_proto::keyspace::v1::{
    CheckIdentityRequest, CheckIdentityResponse, GetCredentialsRequest, GetCredentialsResponse,
    GetRoleRequest, GetRoleResponse, GetUserRequest, GetUserResponse, ListUsersRequest, ListUsersResponse,
};

use super::{Access, ROOT, Settings, find_role, find_user, role_not_found, user_not_found};
use crate::engine::context::{Failure, Outcome, View};
use crate::engine::query::Execute;
use crate::kinds::keyspace::record::Header;
use crate::records::keys::Record;
use crate::records::page::{Page, first_key};

impl Execute for CheckIdentityRequest {
    type Response = CheckIdentityResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<CheckIdentityResponse> {
        let header = Header::readable(view)?;
        let access = || Access::of(view, &header, self.identity.as_ref());
        match self.requirement() {
            Requirement::None => {}
            Requirement::User => drop(access()?),
            Requirement::Root => access()?.root()?,
        }
        Ok(CheckIdentityResponse {
            revision: header.revision,
            enabled: header.users_enabled > 0,
            auth_revision: header.auth_revision.max(1),
        })
    }
}

impl Execute for GetCredentialsRequest {
    type Response = GetCredentialsResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetCredentialsResponse> {
        let header = Header::readable(view)?;
        let contents = view.within(header.contents);
        let user = find_user(&contents, &self.user)?;
        Ok(GetCredentialsResponse {
            enabled: header.users_enabled > 0,
            token_key: Settings::read(&contents)?.token_key,
            exists: user.is_some(),
            password: user.unwrap_or_default().password,
            revision: header.revision,
        })
    }
}

impl Execute for GetUserRequest {
    type Response = GetUserResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetUserResponse> {
        let header = Header::readable(view)?;
        Access::of(view, &header, self.identity.as_ref())?.user(&self.user)?;
        let contents = view.within(header.contents);
        let user = find_user(&contents, &self.user)?.ok_or_else(|| user_not_found(&self.user))?;
        let roles = user.current_roles(&contents)?.into_iter().map(|role| role.name).collect();
        Ok(GetUserResponse { roles, revision: header.revision })
    }
}

impl Execute for GetRoleRequest {
    type Response = GetRoleResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetRoleResponse> {
        let header = Header::readable(view)?;
        Access::of(view, &header, self.identity.as_ref())?.role(&self.role)?;
        let role = find_role(&view.within(header.contents), &self.role)?;
        let mut permissions = role.ok_or_else(|| role_not_found(&self.role))?.permissions;
        if self.role == ROOT {
            let range_end = Bytes::from_static(b"\0");
            permissions =
                vec![Permission { perm_type: Type::Readwrite.into(), key: Bytes::new(), range_end }];
        }
        Ok(GetRoleResponse { permissions, revision: header.revision })
    }
}

impl Execute for ListUsersRequest {
    type Response = ListUsersResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListUsersResponse> {
        let header = Header::readable(view)?;
        Access::of(view, &header, self.identity.as_ref())?.root()?;
        let contents = view.within(header.contents);
        let record = if self.roles { Record::Role } else { Record::User };
        let mut page = Page::new(0);
        for pair in contents.scan_from(record, &first_key("", &self.after)) {
            let (subkey, _) = pair?;
            // The settings have an empty name.
            if subkey.is_empty() {
                continue;
            }
            let name = String::from_utf8(subkey).map_err(|_| Failure::unreadable("name of a user"))?;
            let bytes = name.len();
            if !page.push(name, bytes) {
                break;
            }
        }
        Ok(ListUsersResponse { names: page.items, more: page.more, revision: header.revision })
    }
}
