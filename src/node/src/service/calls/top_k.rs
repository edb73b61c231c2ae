//! Unary calls for lists of the most frequent items.

use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse, VersionRequest, VersionResponse};
use synod_proto::top_k::v1::top_k_server::TopK;
use synod_proto::top_k::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    AddRequest,
    ListRequest,
    QueryRequest,
    MergeRequest,
    WatchRequest
);

service! {
    TopK,
    watch TopK: TopK, |_request| Ok(Filter::none());
    write {
        add: AddRequest -> AddResponse = TopKAdd,
        expire: ExpireRequest -> ExpireResponse = TopKExpire,
        merge: MergeRequest -> MergeResponse = TopKMerge,
    }
    read {
        list: ListRequest -> ListResponse = TopKList,
        query: QueryRequest -> QueryResponse = TopKQuery,
        version: VersionRequest -> VersionResponse = TopKVersion,
    }
}
