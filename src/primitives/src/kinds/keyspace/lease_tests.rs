//! Tests of leases.

use synod_proto::etcd::etcdserverpb::PutRequest;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::keyspace::v1::{
    GetLeaseRequest, GetLeaseResponse, GrantLeaseRequest, GrantLeaseResponse, ListLeasesRequest,
    ListLeasesResponse, RenewLeasesRequest, RenewLeasesResponse, RevokeLeaseRequest, RevokeLeaseResponse,
};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_types::ErrorCode;

use super::tests::{Keyspace, delete};

impl Keyspace {
    pub(super) fn grant(&mut self, id: i64, ttl_ms: u64) -> Result<GrantLeaseResponse, ErrorCode> {
        let request = GrantLeaseRequest { id, ttl_ms, ..Default::default() };
        self.machine.apply(self.id, Operation::KeyspaceGrantLease(request))
    }

    pub(super) fn put_leased(&mut self, key: &str, lease: i64) {
        let put = PutRequest { key: key.to_owned().into(), lease, ..Default::default() };
        self.run(vec![Request::RequestPut(put)]).unwrap();
    }

    pub(super) fn renew(&mut self, ids: &[i64]) -> Vec<u64> {
        let request = RenewLeasesRequest { ids: ids.to_vec(), ..Default::default() };
        let renewed: RenewLeasesResponse =
            self.machine.apply(self.id, Operation::KeyspaceRenewLeases(request)).unwrap();
        renewed.ttls_ms
    }

    pub(super) fn lease(&mut self, id: i64) -> Result<GetLeaseResponse, ErrorCode> {
        let request = GetLeaseRequest { id, ..Default::default() };
        self.machine.query(self.id, Query::KeyspaceGetLease(request))
    }

    pub(super) fn leases(&mut self) -> Vec<i64> {
        let listed: ListLeasesResponse =
            self.machine.query(self.id, Query::KeyspaceListLeases(ListLeasesRequest::default())).unwrap();
        listed.ids
    }

    pub(super) fn revoke(&mut self, id: i64) -> Result<RevokeLeaseResponse, ErrorCode> {
        let request = RevokeLeaseRequest { id, ..Default::default() };
        self.machine.apply(self.id, Operation::KeyspaceRevokeLease(request))
    }
}

#[test]
fn keys_of_a_lease_are_deleted_when_it_ends() {
    let mut keyspace = Keyspace::new();
    assert_eq!(keyspace.grant(7, 1_000).unwrap().revision, 1, "a lease is no revision");
    assert_eq!(keyspace.grant(7, 1_000), Err(ErrorCode::AlreadyExists));
    for key in ["b", "a", "c", "d"] {
        keyspace.put_leased(key, 7);
    }
    keyspace.put("c", "detached");
    keyspace.run(vec![delete("d", "")]).unwrap();
    assert_eq!(keyspace.lease(7).unwrap().keys, ["a", "b"]);
    keyspace.machine.advance_ms(600);
    assert_eq!(keyspace.renew(&[7, 8]), [1_000, 0]);
    keyspace.machine.advance_ms(900);
    assert_eq!(keyspace.lease(7).unwrap().remaining_ms, 100);
    keyspace.machine.advance_ms(100);
    assert_eq!(keyspace.lease(7), Err(ErrorCode::NotFound));
    let left = keyspace.all();
    assert_eq!(left.iter().map(|found| &*found.key).collect::<Vec<_>>(), [b"c"]);
    assert_eq!(keyspace.put("x", ""), 9, "both keys were deleted in one revision");
}

#[test]
fn leader_change_restarts_the_ttl() {
    let mut keyspace = Keyspace::new();
    keyspace.grant(7, 1_000).unwrap();
    keyspace.machine.change_leader_after_ms(900);
    keyspace.machine.advance_ms(900);
    assert_eq!(keyspace.leases(), [7]);
    keyspace.machine.advance_ms(100);
    assert_eq!(keyspace.leases(), []);
}

#[test]
fn at_level_2_revoked_lease_with_many_keys_ends_in_steps_and_cannot_be_renewed() {
    let mut keyspace = Keyspace::new();
    keyspace.machine.level = synod_types::FeatureLevel(2);
    keyspace.machine.limits.transaction_operations = 20_000;
    let id = keyspace.grant(0, 60_000).unwrap().id;
    assert!(id > 0);
    let put = |number: u32| {
        Request::RequestPut(PutRequest { key: number.to_string().into(), lease: id, ..Default::default() })
    };
    keyspace.run((0..15_000).map(put).collect()).unwrap();
    keyspace.revoke(id).unwrap();
    assert_eq!(keyspace.revoke(id), Err(ErrorCode::NotFound));
    assert_eq!((keyspace.renew(&[id]), keyspace.leases()), (vec![0], vec![]));
    assert_eq!(keyspace.all().len(), 5_000);
    keyspace.machine.advance_ms(0);
    assert_eq!(keyspace.all().len(), 0);
}

#[test]
fn lease_with_a_negative_id_is_listed_and_ends() {
    let mut keyspace = Keyspace::new();
    keyspace.grant(-7, 1_000).unwrap();
    keyspace.grant(7, 2_000).unwrap();
    keyspace.put_leased("a", -7);
    assert_eq!(keyspace.leases(), [7, -7]);
    keyspace.machine.advance_ms(1_000);
    assert_eq!((keyspace.leases(), keyspace.all().len()), (vec![7], 0));
}
