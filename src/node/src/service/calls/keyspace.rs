//! Unary calls for keyspaces.

use synod_proto::keyspace::v1::keyspace_server::Keyspace;
use synod_proto::keyspace::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    RangeRequest,
    TransactRequest,
    CompactRequest,
    ChangesRequest,
    HistoryRequest,
    GrantLeaseRequest,
    RenewLeasesRequest,
    RevokeLeaseRequest,
    GetLeaseRequest,
    ListLeasesRequest,
    WatchRequest
);

service! {
    Keyspace,
    watch Keyspace: Keyspace, |_request| Ok(Filter::none());
    write {
        transact: TransactRequest -> TransactResponse = KeyspaceTransact,
        compact: CompactRequest -> CompactResponse = KeyspaceCompact,
        grant_lease: GrantLeaseRequest -> GrantLeaseResponse = KeyspaceGrantLease,
        renew_leases: RenewLeasesRequest -> RenewLeasesResponse = KeyspaceRenewLeases,
        revoke_lease: RevokeLeaseRequest -> RevokeLeaseResponse = KeyspaceRevokeLease,
    }
    read {
        range: RangeRequest -> RangeResponse = KeyspaceRange,
        changes: ChangesRequest -> ChangesResponse = KeyspaceChanges,
        history: HistoryRequest -> HistoryResponse = KeyspaceHistory,
        get_lease: GetLeaseRequest -> GetLeaseResponse = KeyspaceGetLease,
        list_leases: ListLeasesRequest -> ListLeasesResponse = KeyspaceListLeases,
    }
}
