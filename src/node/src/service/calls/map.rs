//! Unary calls for maps.

use synod_proto::map::v1::map_server::Map;
use synod_proto::map::v1::transact_request::operation::Operation;
use synod_proto::map::v1::*;
use synod_proto::primitive::v1::{StatsRequest, StatsResponse};
use tonic::{Request, Response, Status};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |request| Routing::Key(&request.key),
    GetRequest,
    PutRequest,
    InsertRequest,
    UpdateRequest,
    ExpireRequest,
    IncrementRequest,
    RemoveRequest
);
primitive_requests!(by partition: LenRequest, ClearRequest, ListRequest, StatsRequest);
primitive_requests!(|request| Routing::of_watch(request.partition, request.key.as_deref()), WatchRequest);
primitive_requests!(|request| first_key(request).map_or(Routing::Name, Routing::Key), TransactRequest);

/// The key whose partition decides whether a transaction has keys of several partitions.
fn first_key(request: &TransactRequest) -> Option<&str> {
    let operation = request.operations.first()?.operation.as_ref()?;
    Some(match operation {
        Operation::Put(request) => &request.key,
        Operation::Insert(request) => &request.key,
        Operation::Update(request) => &request.key,
        Operation::Remove(request) => &request.key,
        Operation::Check(request) => &request.key,
        Operation::Read(request) => &request.key,
    })
}

service! {
    Map,
    watch Map: Map, |request| Filter::of(request.key.as_deref(), request.prefix.as_deref());
    list ListResponse = MapList;
    write {
        put: PutRequest -> PutResponse = MapPut,
        insert: InsertRequest -> InsertResponse = MapInsert,
        update: UpdateRequest -> UpdateResponse = MapUpdate,
        put_keep_ttl: PutRequest -> PutResponse = MapPutKeepTtl,
        update_keep_ttl: UpdateRequest -> UpdateResponse = MapUpdateKeepTtl,
        expire: ExpireRequest -> ExpireResponse = MapExpire,
        increment: IncrementRequest -> IncrementResponse = MapIncrement,
        remove: RemoveRequest -> RemoveResponse = MapRemove,
        clear: ClearRequest -> ClearResponse = MapClear,
    }
    read {
        get: GetRequest -> GetResponse = MapGet,
        len: LenRequest -> LenResponse = MapLen,
        stats: StatsRequest -> StatsResponse = MapStats,
    }
    async fn transact(&self, request: Request<TransactRequest>) -> Result<Response<TransactResponse>, Status> {
        self.transact_map(request).await
    }
}
