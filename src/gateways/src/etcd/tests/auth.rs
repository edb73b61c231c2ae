//! Users, roles and permissions.

use std::sync::Arc;

use synod_proto::etcd::authpb::permission::Type;
use synod_proto::etcd::authpb::{Permission, UserAddOptions};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1::Identity;
use synod_types::{Index, PrimitiveKind};
use tonic::{Code, Response, Status};

use super::{Clients, Server, Watching, by};
use crate::etcd::identity::{Credentials, sign};

const DENIED: (Code, &str) = (Code::PermissionDenied, "etcdserver: permission denied");
const INVALID_TOKEN: (Code, &str) = (Code::Unauthenticated, "etcdserver: invalid auth token");
const NO_USER: (Code, &str) = (Code::InvalidArgument, "etcdserver: user name is empty");

fn permission(kind: Type, key: &str, range_end: &str) -> Option<Permission> {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    Some(Permission { perm_type: kind.into(), key, range_end })
}

fn error<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.unwrap_err();
    (status.code(), status.message().to_owned())
}

/// Asserts that a call fails with this code and text.
macro_rules! assert_fails {
    ($call:expr, $expected:expr) => {{
        let (code, message) = error($call);
        assert_eq!((code, &*message), $expected);
    }};
}

impl Clients {
    async fn add_user(&mut self, token: &str, name: &str) -> Result<Response<AuthUserAddResponse>, Status> {
        let (name, password) = (name.to_owned(), format!("{name}-password"));
        self.auth.user_add(by(token, AuthUserAddRequest { name, password, ..Default::default() })).await
    }

    async fn add_role(&mut self, token: &str, name: &str) -> Result<Response<AuthRoleAddResponse>, Status> {
        self.auth.role_add(by(token, AuthRoleAddRequest { name: name.to_owned() })).await
    }

    async fn grant(
        &mut self,
        token: &str,
        user: &str,
        role: &str,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let (user, role) = (user.to_owned(), role.to_owned());
        self.auth.user_grant_role(by(token, AuthUserGrantRoleRequest { user, role })).await
    }

    async fn permit(
        &mut self,
        token: &str,
        role: &str,
        perm: Option<Permission>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
        let request = AuthRoleGrantPermissionRequest { name: role.to_owned(), perm };
        self.auth.role_grant_permission(by(token, request)).await
    }

    async fn login(&mut self, name: &str, password: &str) -> Result<String, Status> {
        let (name, password) = (name.to_owned(), password.to_owned());
        Ok(self.auth.authenticate(by("", AuthenticateRequest { name, password })).await?.into_inner().token)
    }

    /// Enables users: `root`, and `alice`, who can read and write the keys from "a" to "m". Returns their tokens.
    pub(super) async fn with_users(&mut self) -> (String, String) {
        for user in ["root", "alice"] {
            self.add_user("", user).await.unwrap();
        }
        self.add_role("", "writer").await.unwrap();
        self.permit("", "writer", permission(Type::Readwrite, "a", "m")).await.unwrap();
        self.grant("", "root", "root").await.unwrap();
        self.grant("", "alice", "writer").await.unwrap();
        self.auth.auth_enable(AuthEnableRequest {}).await.unwrap();
        let root = self.login("root", "root-password").await.unwrap();
        (root, self.login("alice", "alice-password").await.unwrap())
    }
}

#[tokio::test]
async fn errors_of_user_management_are_those_of_etcd() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let precondition = |text: &'static str| (Code::FailedPrecondition, text);
    let invalid = |text: &'static str| (Code::InvalidArgument, text);
    assert_fails!(clients.login("root", "").await, precondition("etcdserver: authentication is not enabled"));
    let enabled = clients.auth.auth_enable(AuthEnableRequest {}).await;
    assert_fails!(enabled, precondition("etcdserver: root user does not exist"));
    clients.add_user("", "root").await.unwrap();
    let enabled = clients.auth.auth_enable(AuthEnableRequest {}).await;
    assert_fails!(enabled, precondition("etcdserver: root user does not have root role"));
    assert_fails!(clients.add_user("", "root").await, precondition("etcdserver: user name already exists"));
    assert_fails!(clients.add_user("", "").await, invalid("etcdserver: user name is empty"));
    assert_fails!(clients.grant("", "bob", "root").await, precondition("etcdserver: user name not found"));
    assert_fails!(clients.grant("", "root", "writer").await, precondition("etcdserver: role name not found"));
    assert_fails!(clients.add_role("", "").await, invalid("etcdserver: role name is empty"));
    clients.add_role("", "writer").await.unwrap();
    assert_fails!(clients.add_role("", "writer").await, precondition("etcdserver: role name already exists"));
    assert_fails!(clients.permit("", "writer", None).await, invalid("etcdserver: permission not given"));
    let reversed = permission(Type::Read, "b", "a");
    assert_fails!(
        clients.permit("", "writer", reversed).await,
        invalid("etcdserver: invalid auth management")
    );
    let revoke = AuthUserRevokeRoleRequest { name: "root".into(), role: "writer".into() };
    assert_fails!(
        clients.auth.user_revoke_role(revoke).await,
        precondition("etcdserver: role is not granted to the user")
    );
    let revoke = AuthRoleRevokePermissionRequest { role: "writer".into(), ..Default::default() };
    assert_fails!(
        clients.auth.role_revoke_permission(revoke).await,
        precondition("etcdserver: permission is not granted to the role")
    );
    clients.grant("", "root", "root").await.unwrap();
    clients.auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    let failed = invalid("etcdserver: authentication failed, invalid user ID or password");
    assert_fails!(clients.login("bob", "x").await, failed);
    assert_fails!(clients.login("root", "x").await, failed);
    let root = clients.login("root", "root-password").await.unwrap();
    let delete = by(&root, AuthUserDeleteRequest { name: "root".into() });
    assert_fails!(clients.auth.user_delete(delete).await, invalid("etcdserver: invalid auth management"));
}

#[tokio::test]
async fn user_can_access_only_the_keys_of_its_roles() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let (root, alice) = clients.with_users().await;
    clients.put(&root, "z").await.unwrap();
    clients.put(&alice, "b").await.unwrap();
    assert_eq!(clients.get(&alice, "a", "m").await.unwrap(), 1);
    assert_eq!(clients.get(&format!("Bearer {alice}"), "b", "").await.unwrap(), 1);
    assert_fails!(clients.put(&alice, "m").await, DENIED);
    assert_fails!(clients.get(&alice, "a", "n").await, DENIED);
    assert_fails!(clients.get(&alice, "a", "\0").await, DENIED);
    assert_fails!(clients.put("", "b").await, NO_USER);
    assert_fails!(clients.get("", "b", "").await, NO_USER);
    assert_fails!(clients.put("rubbish", "b").await, INVALID_TOKEN);
    assert_fails!(clients.add_role(&alice, "other").await, DENIED);
    assert_fails!(clients.maintenance.status(StatusRequest {}).await, NO_USER);
    assert!(clients.maintenance.status(by(&alice, StatusRequest {})).await.is_ok());
    assert_fails!(clients.maintenance.defragment(by(&alice, DefragmentRequest {})).await, DENIED);
    let compact = CompactionRequest { revision: 2, physical: false };
    assert_fails!(clients.kv.compact(by(&alice, compact)).await, DENIED);
    clients.kv.compact(by(&root, compact)).await.unwrap();
    let own = by(&alice, AuthUserGetRequest { name: "alice".into() });
    assert_eq!(clients.auth.user_get(own).await.unwrap().into_inner().roles, ["writer"]);
    let other = by(&alice, AuthUserGetRequest { name: "root".into() });
    assert_fails!(clients.auth.user_get(other).await, DENIED);
    let users = clients.auth.user_list(by(&root, AuthUserListRequest {})).await.unwrap().into_inner().users;
    assert_eq!(users, ["alice", "root"]);
}

#[tokio::test]
async fn transaction_needs_the_permissions_of_both_branches() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let (_, alice) = clients.with_users().await;
    let put = |key: &'static str| {
        let put = PutRequest { key: key.into(), ..Default::default() };
        vec![RequestOp { request: Some(Operation::RequestPut(put)) }]
    };
    let compare = |key: &'static str| vec![Compare { key: key.into(), ..Default::default() }];
    let nested = TxnRequest { failure: put("z"), ..Default::default() };
    let nested = vec![RequestOp { request: Some(Operation::RequestTxn(nested)) }];
    for forbidden in [
        TxnRequest { success: put("a"), failure: put("z"), ..Default::default() },
        TxnRequest { compare: compare("z"), success: put("a"), ..Default::default() },
        TxnRequest { success: nested, ..Default::default() },
    ] {
        assert_fails!(clients.kv.txn(by(&alice, forbidden)).await, DENIED);
    }
    assert_eq!(clients.get(&alice, "a", "m").await.unwrap(), 0, "nothing was written");
    let allowed = TxnRequest { compare: compare("b"), success: put("a"), failure: put("c") };
    assert!(clients.kv.txn(by(&alice, allowed)).await.is_ok());
}

#[tokio::test]
async fn lease_with_keys_of_others_cannot_be_used() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let (root, alice) = clients.with_users().await;
    let grant = by(&alice, LeaseGrantRequest { ttl: 60, id: 7 });
    clients.lease.lease_grant(grant).await.unwrap();
    let put = |key: &'static str| PutRequest { key: key.into(), lease: 7, ..Default::default() };
    clients.kv.put(by(&alice, put("a"))).await.unwrap();
    clients.kv.put(by(&root, put("z"))).await.unwrap();
    assert_fails!(clients.kv.put(by(&alice, put("b"))).await, DENIED);
    assert_fails!(clients.lease.lease_revoke(by(&alice, LeaseRevokeRequest { id: 7 })).await, DENIED);
    let mut ask = async |keys| {
        clients.lease.lease_time_to_live(by(&alice, LeaseTimeToLiveRequest { id: 7, keys })).await
    };
    assert_fails!(ask(true).await, DENIED);
    assert_eq!(ask(false).await.unwrap().into_inner().granted_ttl, 60);
}

#[tokio::test]
async fn token_ends_with_its_user_its_password_and_when_users_are_disabled() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let (root, alice) = clients.with_users().await;
    let name = || "alice".to_owned();
    let change = AuthUserChangePasswordRequest { name: name(), password: "new".into(), ..Default::default() };
    clients.auth.user_change_password(by(&root, change)).await.unwrap();
    assert_fails!(clients.put(&alice, "a").await, INVALID_TOKEN);
    let alice = clients.login("alice", "new").await.unwrap();
    clients.put(&alice, "a").await.unwrap();
    clients.auth.user_delete(by(&root, AuthUserDeleteRequest { name: name() })).await.unwrap();
    assert_fails!(clients.put(&alice, "a").await, INVALID_TOKEN);
    assert_fails!(clients.get(&alice, "a", "").await, INVALID_TOKEN);
    let options = Some(UserAddOptions { no_password: true });
    let again = AuthUserAddRequest { name: name(), options, ..Default::default() };
    clients.auth.user_add(by(&root, again)).await.unwrap();
    assert_fails!(clients.put(&alice, "a").await, INVALID_TOKEN);

    clients.auth.auth_disable(by(&root, AuthDisableRequest {})).await.unwrap();
    clients.put(&alice, "z").await.unwrap();
    clients.put("", "z").await.unwrap();
    clients.auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    assert_fails!(clients.put(&root, "z").await, INVALID_TOKEN);
}

#[tokio::test]
async fn watch_ends_when_its_user_loses_the_permission() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let (root, alice) = clients.with_users().await;
    let mut watching = Watching::open(&mut clients, &alice).await;
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    let denied = watching.create("a", "z").await;
    assert_eq!((denied.canceled, denied.watch_id, &*denied.cancel_reason), (true, -1, reason));
    let allowed = watching.create("a", "b").await;
    assert!(allowed.created && !allowed.canceled);
    let written = clients.put(&root, "a").await.unwrap();
    assert_eq!(watching.next().await.unwrap().header.unwrap().revision, written);
    let revoke = AuthUserRevokeRoleRequest { name: "alice".into(), role: "writer".into() };
    clients.auth.user_revoke_role(by(&root, revoke)).await.unwrap();
    clients.put(&root, "a").await.unwrap();
    let ended = watching.next().await.unwrap();
    assert_eq!((ended.canceled, ended.watch_id, &*ended.cancel_reason), (true, allowed.watch_id, reason));
    assert!(ended.events.is_empty());
}

#[tokio::test]
async fn token_that_is_signed_without_a_key_is_never_valid() {
    let server = Server::start().await;
    server.clients().put("", "a").await.unwrap();
    let keyspace = server.primitives.open(PrimitiveKind::Keyspace, "etcd").unwrap();
    let forged = sign(b"", "root", Index(1 << 50));
    let credentials = Credentials::of(&by(&forged, ()), &keyspace, &Arc::default());
    // Users are disabled when the node reads the key again.
    let renewed = credentials.renewed(&Identity::default()).await.unwrap();
    assert!(renewed.is_none_or(|identity| identity.user.is_empty()));
}

#[tokio::test]
async fn change_to_an_empty_password_prevents_logins() {
    let server = Server::start().await;
    let mut clients = server.clients();
    let (root, _) = clients.with_users().await;
    let change = |password: &str| {
        let (name, password) = ("alice".to_owned(), password.to_owned());
        by(&root, AuthUserChangePasswordRequest { name, password, ..Default::default() })
    };
    clients.auth.user_change_password(change("")).await.unwrap();
    let failed = (Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password");
    for password in ["", "alice-password"] {
        assert_fails!(clients.login("alice", password).await, failed);
    }
    clients.auth.user_change_password(change("new")).await.unwrap();
    clients.login("alice", "new").await.unwrap();
}
