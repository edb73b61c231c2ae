//! Unary calls for sets.

use synod_proto::primitive::v1::{VersionRequest, VersionResponse};
use synod_proto::set::v1::set_server::Set;
use synod_proto::set::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(|request| Routing::Key(&request.element), AddRequest, RemoveRequest, ContainsRequest);
primitive_requests!(by partition: LenRequest, ClearRequest, ListRequest);
primitive_requests!(|request| Routing::of_watch(request.partition, request.element.as_deref()), WatchRequest);

service! {
    Set,
    watch Set: Set, |request| Filter::of(request.element.as_deref(), request.prefix.as_deref());
    list ListResponse = SetList;
    write {
        add: AddRequest -> AddResponse = SetAdd,
        remove: RemoveRequest -> RemoveResponse = SetRemove,
        clear: ClearRequest -> ClearResponse = SetClear,
    }
    read {
        contains: ContainsRequest -> ContainsResponse = SetContains,
        len: LenRequest -> LenResponse = SetLen,
        version: VersionRequest -> VersionResponse = SetVersion,
    }
}
