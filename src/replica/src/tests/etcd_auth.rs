//! The etcd permission: what clients can do with a keyspace whose Auth is enabled.

use synod_proto::etcd::etcdserverpb::request_op::Request as KeyOperation;
use synod_proto::etcd::etcdserverpb::{
    AuthDisableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use synod_proto::keyspace::v1::change_users_request::Change;
use synod_proto::keyspace::v1::{self as keyspace, ChangeUsersRequest};
use synod_proto::primitive::v1::{self as primitive, Delete, Describe, Undo, options, scan, undo};
use synod_proto::session::v1 as session;
use synod_types::AccessLevel::{self, Administer, Read, Write};
use synod_types::EtcdPermission;

use super::*;

/// A client that is exempt, as those of the etcd port are.
const GATEWAY: ClientId = 11;

fn change(change: Change) -> Operation {
    Operation::KeyspaceChangeUsers(ChangeUsersRequest { identity: None, change: Some(change) })
}

fn enable() -> Operation {
    change(Change::Enable("key".into()))
}

fn put_key() -> Operation {
    let put = KeyOperation::RequestPut(PutRequest { key: "k".into(), ..Default::default() });
    let transaction = TxnRequest { success: vec![RequestOp { request: Some(put) }], ..Default::default() };
    Operation::KeyspaceTransact(keyspace::TransactRequest {
        transaction: Some(transaction),
        ..Default::default()
    })
}

fn range() -> keyspace::RangeRequest {
    let range = Some(RangeRequest { key: "k".into(), ..Default::default() });
    keyspace::RangeRequest { range, ..Default::default() }
}

fn create(history: Option<u32>) -> Operation {
    let options = history.map(|history| primitive::Options {
        of_type: Some(options::OfType::Keyspace(keyspace::Options { history, max_age_ms: 0 })),
    });
    let kind = PrimitiveKind::Keyspace.number();
    Operation::Create(Create { application: "default".into(), kind, name: "etcd".into(), options })
}

fn etcd() -> PrimitiveId {
    PrimitiveId::of("default", PrimitiveKind::Keyspace, "etcd")
}

fn write(primitive: PrimitiveId, operation: Operation) -> request::Body {
    request::Body::Propose(Propose { command: command(primitive, operation), ..Default::default() })
}

/// Sequential, as on a follower.
fn read(operation: query::Operation) -> request::Body {
    let query = Query { primitive: etcd().get(), operation: Some(operation), ..Default::default() };
    let consistency = Consistency::Sequential.into();
    let query = query.encode_to_vec().into();
    request::Body::Query(session::Query { consistency, seen_index: 0, query })
}

impl Partition {
    /// A keyspace with the user `root`, whose Auth is not enabled yet, and a client with a permission.
    fn with_root(permission: EtcdPermission) -> Self {
        let mut partition = Self::new();
        let root = AuthUserAddRequest { name: "root".into(), ..Default::default() };
        let role = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
        for operation in [create(Some(5)), change(Change::AddUser(root)), change(Change::GrantRole(role))] {
            partition.propose(0, 0, 0, etcd(), operation).unwrap();
        }
        partition.input(Input::EtcdPermission(CLIENT, permission));
        partition
    }

    fn request_of(&mut self, operation: Operation) -> Input {
        self.last_tag += 1;
        Input::Request(GATEWAY, Request { tag: self.last_tag, body: Some(write(etcd(), operation)) })
    }

    fn write_as_gateway(&mut self, operation: Operation) {
        let request = self.request_of(operation);
        self.input(request);
        let replies = &self.replies[&(GATEWAY, self.last_tag)];
        assert!(matches!(replies[..], [(_, reply::Body::Result(_))]), "{replies:?}");
    }
}

#[test]
fn each_request_for_a_protected_keyspace_requires_its_level() {
    let scan = primitive::Scan {
        primitive: etcd().get(),
        must_exist: false,
        operation: Some(scan::Operation::KeyspaceRange(range())),
    };
    let scan = session::Scan {
        consistency: Consistency::Linearizable.into(),
        scan: scan.encode_to_vec().into(),
        ..Default::default()
    };
    let root = Some(keyspace::Identity { user: "root".into(), checked_index: 0 });
    let undo = |step| write(etcd(), Operation::Undo(Undo { id: 1, step: Some(step) }));
    let requests: [(request::Body, Option<AccessLevel>); _] = [
        (read(query::Operation::Describe(Describe::default())), None),
        (read(query::Operation::KeyspaceState(Default::default())), None),
        (read(query::Operation::KeyspaceCheckIdentity(Default::default())), None),
        (write(etcd(), create(None)), None),
        (write(etcd(), create(Some(5))), None),
        (undo(undo::Step::Finish(Default::default())), None),
        (read(query::Operation::KeyspaceRange(range())), Some(Read)),
        (
            read(query::Operation::KeyspaceRange(keyspace::RangeRequest { identity: root, ..range() })),
            Some(Read),
        ),
        (read(query::Operation::KeyspaceListUsers(Default::default())), Some(Read)),
        (request::Body::Scan(scan), Some(Read)),
        (request::Body::Watch(Watch { primitive: etcd().get(), ..Default::default() }), Some(Read)),
        (write(etcd(), put_key()), Some(Write)),
        (write(etcd(), create(Some(1))), Some(Write)),
        (read(query::Operation::KeyspaceGetCredentials(Default::default())), Some(Administer)),
        (read(query::Operation::KeyspaceExport(Default::default())), Some(Administer)),
        (write(etcd(), change(Change::Disable(AuthDisableRequest {}))), Some(Administer)),
        (write(etcd(), Operation::KeyspaceFreeze(Default::default())), Some(Administer)),
        (undo(undo::Step::Begin(Default::default())), Some(Administer)),
        (write(etcd(), Operation::Delete(Delete {})), Some(Administer)),
    ];
    for (request, required) in requests {
        for (level, is_enabled) in
            [(None, false), (None, true), (Some(Read), true), (Some(Write), true), (Some(Administer), true)]
        {
            let mut partition = Partition::with_root(level.into());
            if is_enabled {
                partition.write_as_gateway(enable());
            }
            let tag = partition.send(request.clone());
            let is_denied = partition.reply(tag) == Some(Err(ErrorCode::Forbidden));
            assert_eq!(is_denied, is_enabled && level < required, "{request:?} with {level:?}, {is_enabled}");
        }
    }
}

#[test]
fn write_cannot_follow_the_command_that_enables_auth_into_the_log() {
    for is_proposed in [false, true] {
        let mut partition = Partition::with_root(EtcdPermission::Missing);
        let other = partition.create(PrimitiveKind::Keyspace, "other");
        partition.disk_works = false;
        let earlier = partition.send(write(etcd(), put_key()));
        let enabling = partition.request_of(enable());
        partition.report(enabling);
        if is_proposed {
            partition.flush();
        }
        let later = partition.send(write(etcd(), change(Change::Disable(AuthDisableRequest {}))));
        let bystander = partition.send(write(other, put_key()));
        partition.disk_works = true;
        partition.run(ms(100));
        assert_eq!(partition.reply(later), Some(Err(ErrorCode::Unavailable)));
        assert!(partition.reply(earlier).unwrap().is_ok());
        assert!(partition.reply(bystander).unwrap().is_ok());
        assert_eq!(partition.call(write(etcd(), put_key())), Err(ErrorCode::Forbidden));

        partition.write_as_gateway(change(Change::Disable(AuthDisableRequest {})));
        partition.call(write(etcd(), put_key())).unwrap();
    }
}

#[test]
fn retry_of_a_write_from_before_auth_gets_its_result() {
    let mut partition = Partition::with_root(EtcdPermission::Missing);
    let session = partition.open(60_000);
    let result = partition.propose(session, 1, 0, etcd(), put_key()).unwrap();
    partition.write_as_gateway(enable());
    assert_eq!(partition.propose(session, 1, 0, etcd(), put_key()), Ok(result));
    assert!(partition.propose(session, 1, 0, etcd(), Operation::Delete(Delete {})).is_err());
    assert_eq!(partition.propose(session, 2, 0, etcd(), put_key()), Err(ErrorCode::Forbidden));
}

#[test]
fn watch_without_the_permission_ends_when_auth_is_enabled() {
    for level in [None, Some(Read)] {
        let mut partition = Partition::with_root(level.into());
        let watch = partition.watch(etcd(), 0, None);
        assert!(partition.reply(watch).unwrap().is_ok());
        partition.write_as_gateway(enable());
        partition.write_as_gateway(put_key());
        assert_eq!(partition.reply(watch), level.is_none().then_some(Err(ErrorCode::Forbidden)));
        assert_eq!(partition.events.contains_key(&(CLIENT, watch)), level.is_some());
    }
}
