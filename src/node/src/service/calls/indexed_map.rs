//! Unary calls for indexed maps.

use synod_proto::indexed_map::v1::indexed_map_server::IndexedMap;
use synod_proto::indexed_map::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    AppendRequest,
    UpdateRequest,
    RemoveRequest,
    GetRequest,
    ListRequest,
    ClearRequest,
    WatchRequest
);

service! {
    IndexedMap,
    watch IndexedMap: IndexedMap, |request| Filter::of(request.key.as_deref(), request.prefix.as_deref());
    write {
        append: AppendRequest -> AppendResponse = IndexedMapAppend,
        update: UpdateRequest -> UpdateResponse = IndexedMapUpdate,
        remove: RemoveRequest -> RemoveResponse = IndexedMapRemove,
        clear: ClearRequest -> ClearResponse = IndexedMapClear,
    }
    read {
        get: GetRequest -> GetResponse = IndexedMapGet,
        list: ListRequest -> ListResponse = IndexedMapList,
    }
}
