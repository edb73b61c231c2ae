//! Unary calls for multimaps.

use synod_proto::hash::v1::{ExpireRequest, ExpireResponse};
use synod_proto::multimap::v1::multi_map_server::MultiMap;
use synod_proto::multimap::v1::*;
use synod_proto::primitive::v1::{
    KeysRequest, KeysResponse, LenRequest, LenResponse, VersionRequest, VersionResponse,
};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |request| Routing::Key(&request.key),
    AddRequest,
    RemoveRequest,
    ReplaceRequest,
    ContainsRequest,
    GetRequest,
    SampleRequest
);
primitive_requests!(by partition: ClearRequest);
primitive_requests!(|request| Routing::of_watch(request.partition, request.key.as_deref()), WatchRequest);

service! {
    MultiMap,
    watch MultiMap: Multimap, |request| Filter::of(request.key.as_deref(), request.prefix.as_deref());
    write {
        add: AddRequest -> AddResponse = MultimapAdd,
        remove: RemoveRequest -> RemoveResponse = MultimapRemove,
        replace: ReplaceRequest -> ReplaceResponse = MultimapReplace,
        clear: ClearRequest -> ClearResponse = MultimapClear,
        expire: ExpireRequest -> ExpireResponse = MultimapExpire,
    }
    read {
        contains: ContainsRequest -> ContainsResponse = MultimapContains,
        get: GetRequest -> GetResponse = MultimapGet,
        sample: SampleRequest -> SampleResponse = MultimapSample,
        keys: KeysRequest -> KeysResponse = MultimapKeys,
        len: LenRequest -> LenResponse = MultimapLen,
        version: VersionRequest -> VersionResponse = MultimapVersion,
    }
}
