//! Tests of users without a gateway.

use synod_proto::etcd::authpb::Permission;
use synod_proto::etcd::authpb::permission::Type;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1::change_users_request::Change;
use synod_proto::keyspace::v1::{
    ChangeUsersRequest, ChangeUsersResponse, GetUserRequest, GetUserResponse, Identity, RangeRequest,
    RangeResponse,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::ErrorCode;

use crate::kinds::keyspace::tests::Keyspace;

impl Keyspace {
    fn change(&mut self, change: Change) -> Result<ChangeUsersResponse, ErrorCode> {
        let request = ChangeUsersRequest { identity: None, change: Some(change) };
        self.machine.apply(self.id, Operation::KeyspaceChangeUsers(request))
    }

    fn add_user(&mut self, name: &str) {
        let (name, hashed_password) = (name.to_owned(), "hash".to_owned());
        self.change(Change::AddUser(AuthUserAddRequest { name, hashed_password, ..Default::default() }))
            .unwrap();
    }

    fn add_role(&mut self, name: &str) {
        self.change(Change::AddRole(AuthRoleAddRequest { name: name.to_owned() })).unwrap();
    }

    fn grant_role(&mut self, user: &str, role: &str) {
        let (user, role) = (user.to_owned(), role.to_owned());
        self.change(Change::GrantRole(AuthUserGrantRoleRequest { user, role })).unwrap();
    }

    fn delete_role(&mut self, role: &str) {
        self.change(Change::DeleteRole(AuthRoleDeleteRequest { role: role.to_owned() })).unwrap();
    }

    fn roles(&mut self, user: &str) -> Vec<String> {
        let request = GetUserRequest { identity: None, user: user.to_owned() };
        let found: GetUserResponse = self.machine.query(self.id, Query::KeyspaceGetUser(request)).unwrap();
        found.roles
    }

    /// Reads a key for a user whose password was checked at an index.
    fn read_as(&mut self, user: &str, checked_index: u64) -> Result<RangeResponse, ErrorCode> {
        let range = super::super::tests::everything();
        let identity = Some(Identity { user: user.to_owned(), checked_index });
        let request = RangeRequest { range: Some(range), identity, ..Default::default() };
        self.machine.query(self.id, Query::KeyspaceRange(request))
    }
}

#[test]
fn deleted_role_is_lost_by_its_users_even_if_it_is_added_again() {
    let mut keyspace = Keyspace::new();
    keyspace.add_user("root");
    for role in ["writer", "root"] {
        keyspace.add_role(role);
        keyspace.grant_role("root", role);
    }
    assert_eq!(keyspace.roles("root"), ["root", "writer"]);
    for (role, left) in [("writer", vec!["root"]), ("root", vec![])] {
        keyspace.delete_role(role);
        keyspace.add_role(role);
        assert_eq!(keyspace.roles("root"), left);
    }
    assert_eq!(keyspace.change(Change::Enable("key".into())), Err(ErrorCode::Conflict));
    keyspace.grant_role("root", "root");
    assert!(keyspace.change(Change::Enable("key".into())).is_ok());
}

#[test]
fn identity_is_checked_only_while_users_are_enabled_and_must_be_recent() {
    let mut keyspace = Keyspace::new();
    keyspace.add_user("root");
    keyspace.grant_role("root", "root");
    let early = keyspace.machine.index.get();
    assert!(keyspace.read_as("unknown", 1).is_ok());
    keyspace.change(Change::Enable("key".into())).unwrap();
    let late = keyspace.machine.index.get();
    assert!(keyspace.read_as("root", late).is_ok() && keyspace.read_as("root", 0).is_ok());
    assert_eq!(keyspace.read_as("root", early), Err(ErrorCode::Unauthenticated));
    assert_eq!(keyspace.read_as("unknown", late), Err(ErrorCode::Unauthenticated));
    assert_eq!(keyspace.read_as("unknown", 0), Err(ErrorCode::Forbidden));
    assert_eq!(keyspace.read_as("", 1), Err(ErrorCode::Unauthenticated));
    assert_eq!(keyspace.read_as("", 0), Err(ErrorCode::Invalid));
    assert!(keyspace.change(Change::Disable(AuthDisableRequest {})).is_ok());
    assert!(keyspace.read_as("", 0).is_ok());
}

#[test]
fn role_has_limited_permissions() {
    let mut keyspace = Keyspace::new();
    keyspace.add_role("writer");
    let mut grant = |number: u32| {
        let key = format!("{number:01000}").into();
        let perm = Some(Permission { perm_type: Type::Read.into(), key, ..Default::default() });
        keyspace
            .change(Change::GrantPermission(AuthRoleGrantPermissionRequest { name: "writer".into(), perm }))
    };
    let granted = (0..100).take_while(|number| grant(*number).is_ok()).count();
    assert!((60..70).contains(&granted), "{granted}");
    assert!(grant(0).is_ok(), "replacing a permission needs no space");
}
