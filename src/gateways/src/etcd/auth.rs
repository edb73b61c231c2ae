//! The service `Auth`: users, roles and permissions. Only hashes of passwords leave this node.
//!
//! These permissions are checked in addition to those of the group: a client with a grant of Synod needs the level
//! `administer` to change users.

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use synod_proto::etcd::etcdserverpb::auth_server::Auth;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::keyspace::v1::change_users_request::Change;
use synod_proto::keyspace::v1::check_identity_request::Requirement;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};

use super::caller::{Caller, Gateway};
use super::errors::{etcd, status};
use super::identity::{credentials, sign};

/// The cost of a hash, as in etcd: about 50 ms of processor time.
const COST: u32 = 10;

/// Maximum cost of a hash from a client. Each step doubles the time for which a login delays all others.
const COST_MAX: u32 = 14;

/// Size of the key that signs tokens.
const KEY_BYTES: usize = 32;

/// One hash is computed at a time, so that passwords cannot take the time of other requests.
static HASHING: Semaphore = Semaphore::const_new(1);

/// Computes or checks a hash on another thread.
async fn hashing<T: Send + 'static>(
    compute: impl FnOnce() -> bcrypt::BcryptResult<T> + Send + 'static,
) -> Result<T, Status> {
    // Never closed.
    let permit = HASHING.acquire().await.map_err(|_| Status::internal("no permit"))?;
    let computing = tokio::task::spawn_blocking(move || {
        // The thread continues if the client cancels its request.
        let _permit = permit;
        compute()
    });
    let computed = computing.await.map_err(|_| Status::internal("the hash was not computed"))?;
    computed.map_err(|error| Status::unknown(format!("bcrypt: {error}")))
}

/// The hash of a password, or the given one if there is no password.
async fn hash(password: String, hashed: String) -> Result<String, Status> {
    if !password.is_empty() || hashed.is_empty() {
        return hashing(move || bcrypt::non_truncating_hash(password, COST)).await;
    }
    let hashed = STANDARD.decode(hashed).ok().and_then(|hashed| String::from_utf8(hashed).ok());
    let hashed = hashed.ok_or_else(no_password_user)?;
    let cost = hashed.parse::<bcrypt::HashParts>().map_err(|_| no_password_user())?.get_cost();
    if cost > COST_MAX {
        return Err(Status::invalid_argument(format!(
            "the password hash has bcrypt cost {cost}: use at most {COST_MAX}"
        )));
    }
    Ok(hashed)
}

/// Bytes that cannot be guessed.
fn secret() -> Result<[u8; KEY_BYTES], Status> {
    let mut secret = [0; KEY_BYTES];
    SystemRandom::new().fill(&mut secret).map_err(|_| Status::internal("no random numbers"))?;
    Ok(secret)
}

fn no_password_user() -> Status {
    Status::unknown("auth: authentication failed, password was given for no password user")
}

fn failed() -> Status {
    etcd(Code::InvalidArgument, "authentication failed, invalid user ID or password")
}

impl Caller {
    /// Changes users, roles or permissions.
    async fn change(&self, change: Change) -> Result<Option<ResponseHeader>, Status> {
        let request = keyspace::ChangeUsersRequest { identity: None, change: Some(change) };
        let changed: keyspace::ChangeUsersResponse = self.write(Write::KeyspaceChangeUsers(request)).await?;
        Ok(self.header(changed.revision))
    }

    /// The names of all users, or of all roles.
    async fn names(&self, roles: bool) -> Result<(Option<ResponseHeader>, Vec<String>), Status> {
        let mut names = Vec::new();
        loop {
            let after = names.last().cloned().unwrap_or_default();
            let list = Read::KeyspaceListUsers(keyspace::ListUsersRequest { identity: None, roles, after });
            let (page, _) = self.read::<keyspace::ListUsersResponse>(list).await.map_err(status)?;
            names.extend(page.names);
            if !page.more {
                return Ok((self.header(page.revision), names));
            }
        }
    }
}

/// Implements calls that change something and return only a header.
macro_rules! service {
    ($($name:ident: $Request:ident -> $Response:ident = $Change:ident,)* { $($other:tt)* }) => {
        #[synod_proto::service]
        impl Auth for Gateway {
            $(async fn $name(&self, request: Request<$Request>) -> Result<Response<$Response>, Status> {
                let caller = self.caller(&request)?;
                let header = caller.change(Change::$Change(request.into_inner())).await?;
                Ok(Response::new($Response { header }))
            })*

            $($other)*
        }
    };
}

service! {
    auth_disable: AuthDisableRequest -> AuthDisableResponse = Disable,
    user_delete: AuthUserDeleteRequest -> AuthUserDeleteResponse = DeleteUser,
    user_grant_role: AuthUserGrantRoleRequest -> AuthUserGrantRoleResponse = GrantRole,
    user_revoke_role: AuthUserRevokeRoleRequest -> AuthUserRevokeRoleResponse = RevokeRole,
    role_add: AuthRoleAddRequest -> AuthRoleAddResponse = AddRole,
    role_delete: AuthRoleDeleteRequest -> AuthRoleDeleteResponse = DeleteRole,
    role_grant_permission: AuthRoleGrantPermissionRequest -> AuthRoleGrantPermissionResponse = GrantPermission,
    role_revoke_permission: AuthRoleRevokePermissionRequest -> AuthRoleRevokePermissionResponse = RevokePermission,
    {
        async fn auth_enable(
            &self,
            request: Request<AuthEnableRequest>,
        ) -> Result<Response<AuthEnableResponse>, Status> {
            let caller = self.caller(&request)?;
            let key = secret()?;
            let header = caller.change(Change::Enable(key.to_vec().into())).await?;
            Ok(Response::new(AuthEnableResponse { header }))
        }

        async fn auth_status(
            &self,
            request: Request<AuthStatusRequest>,
        ) -> Result<Response<AuthStatusResponse>, Status> {
            let caller = self.caller(&request)?;
            let check = Read::KeyspaceCheckIdentity(keyspace::CheckIdentityRequest::default());
            let (found, _) = caller.read::<keyspace::CheckIdentityResponse>(check).await.map_err(status)?;
            let keyspace::CheckIdentityResponse { revision, enabled, auth_revision } = found;
            Ok(Response::new(AuthStatusResponse { header: caller.header(revision), enabled, auth_revision }))
        }

        async fn authenticate(
            &self,
            request: Request<AuthenticateRequest>,
        ) -> Result<Response<AuthenticateResponse>, Status> {
            let caller = self.caller(&request)?;
            caller.admit().await.map_err(status)?;
            let AuthenticateRequest { name, password } = request.into_inner();
            let (user, index) = credentials(self.keyspace()?, name.clone()).await.map_err(status)?;
            if !user.enabled {
                return Err(etcd(Code::FailedPrecondition, "authentication is not enabled"));
            }
            if !user.exists {
                return Err(failed());
            }
            let hash = user.password;
            if hash.is_empty() {
                return Err(no_password_user());
            }
            if !hashing(move || bcrypt::verify(password, &hash)).await? {
                return Err(failed());
            }
            let token = sign(&user.token_key, &name, index);
            Ok(Response::new(AuthenticateResponse { header: caller.header(user.revision), token }))
        }

        async fn user_add(
            &self,
            request: Request<AuthUserAddRequest>,
        ) -> Result<Response<AuthUserAddResponse>, Status> {
            let caller = self.caller(&request)?;
            caller.require(Requirement::Root).await?;
            let mut user = request.into_inner();
            let (password, hashed) =
                (std::mem::take(&mut user.password), std::mem::take(&mut user.hashed_password));
            if !user.options.unwrap_or_default().no_password {
                user.hashed_password = hash(password, hashed).await?;
            }
            let header = caller.change(Change::AddUser(user)).await?;
            Ok(Response::new(AuthUserAddResponse { header }))
        }

        async fn user_change_password(
            &self,
            request: Request<AuthUserChangePasswordRequest>,
        ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
            let caller = self.caller(&request)?;
            caller.require(Requirement::Root).await?;
            let AuthUserChangePasswordRequest { name, mut password, hashed_password } = request.into_inner();
            if password.is_empty() && hashed_password.is_empty() {
                // As in etcd, no password is valid after this change, not even an empty one.
                password = STANDARD.encode(secret()?);
            }
            let hashed_password = hash(password, hashed_password).await?;
            let user = AuthUserChangePasswordRequest { name, password: String::new(), hashed_password };
            let header = caller.change(Change::ChangePassword(user)).await?;
            Ok(Response::new(AuthUserChangePasswordResponse { header }))
        }

        async fn user_get(
            &self,
            request: Request<AuthUserGetRequest>,
        ) -> Result<Response<AuthUserGetResponse>, Status> {
            let caller = self.caller(&request)?;
            let user = request.into_inner().name;
            let get = Read::KeyspaceGetUser(keyspace::GetUserRequest { identity: None, user });
            let (found, _) = caller.read::<keyspace::GetUserResponse>(get).await.map_err(status)?;
            Ok(Response::new(AuthUserGetResponse { header: caller.header(found.revision), roles: found.roles }))
        }

        async fn user_list(
            &self,
            request: Request<AuthUserListRequest>,
        ) -> Result<Response<AuthUserListResponse>, Status> {
            let (header, users) = self.caller(&request)?.names(false).await?;
            Ok(Response::new(AuthUserListResponse { header, users }))
        }

        async fn role_get(
            &self,
            request: Request<AuthRoleGetRequest>,
        ) -> Result<Response<AuthRoleGetResponse>, Status> {
            let caller = self.caller(&request)?;
            let role = request.into_inner().role;
            let get = Read::KeyspaceGetRole(keyspace::GetRoleRequest { identity: None, role });
            let (found, _) = caller.read::<keyspace::GetRoleResponse>(get).await.map_err(status)?;
            let header = caller.header(found.revision);
            Ok(Response::new(AuthRoleGetResponse { header, perm: found.permissions }))
        }

        async fn role_list(
            &self,
            request: Request<AuthRoleListRequest>,
        ) -> Result<Response<AuthRoleListResponse>, Status> {
            let (header, roles) = self.caller(&request)?.names(true).await?;
            Ok(Response::new(AuthRoleListResponse { header, roles }))
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::{HASHING, STANDARD, hash, hashing};

    #[tokio::test]
    async fn cancelled_request_keeps_its_turn_until_the_hash_is_computed() {
        let (finish, finished) = tokio::sync::oneshot::channel::<()>();
        assert!(hashing(move || Ok(finished.blocking_recv())).now_or_never().is_none());
        assert_eq!(HASHING.available_permits(), 0);
        drop(finish);
        hashing(|| Ok(())).await.unwrap();
    }

    #[tokio::test]
    async fn expensive_hash_is_rejected() {
        for cost in [14, 15, 31] {
            let hashed = base64::Engine::encode(&STANDARD, format!("$2b${cost}${}", ".".repeat(53)));
            assert_eq!(hash(String::new(), hashed).await.is_ok(), cost == 14);
        }
    }
}
