//! Unary calls for hashes.

use synod_proto::hash::v1::hash_server::Hash;
use synod_proto::hash::v1::*;
use synod_proto::primitive::v1::{
    KeysRequest, KeysResponse, LenRequest, LenResponse, StatsRequest, StatsResponse,
};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |request| Routing::Key(&request.key),
    SetRequest,
    GetRequest,
    RemoveRequest,
    IncrementRequest,
    ExpireRequest,
    DeleteRequest,
    FieldsRequest
);
primitive_requests!(by partition: ClearRequest);
primitive_requests!(|request| Routing::of_watch(request.partition, request.key.as_deref()), WatchRequest);

service! {
    Hash,
    watch Hash: Hash, |request| Filter::of(request.key.as_deref(), request.prefix.as_deref());
    write {
        set: SetRequest -> SetResponse = HashSet,
        remove: RemoveRequest -> RemoveResponse = HashRemove,
        increment: IncrementRequest -> IncrementResponse = HashIncrement,
        expire: ExpireRequest -> ExpireResponse = HashExpire,
        delete: DeleteRequest -> DeleteResponse = HashDelete,
        clear: ClearRequest -> ClearResponse = HashClear,
    }
    read {
        get: GetRequest -> GetResponse = HashGet,
        fields: FieldsRequest -> FieldsResponse = HashFields,
        keys: KeysRequest -> KeysResponse = HashKeys,
        len: LenRequest -> LenResponse = HashLen,
        stats: StatsRequest -> StatsResponse = HashStats,
    }
}
