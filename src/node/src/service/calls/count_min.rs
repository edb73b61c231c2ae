//! Unary calls for count-min sketches.

use synod_proto::count_min::v1::count_min_server::CountMin;
use synod_proto::count_min::v1::*;
use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse, VersionRequest, VersionResponse};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    IncrementRequest,
    MergeRequest,
    QueryRequest,
    ExportRequest,
    WatchRequest
);

service! {
    CountMin,
    watch CountMin: CountMin, |_request| Ok(Filter::none());
    write {
        increment: IncrementRequest -> IncrementResponse = CountMinIncrement,
        merge: MergeRequest -> MergeResponse = CountMinMerge,
        expire: ExpireRequest -> ExpireResponse = CountMinExpire,
    }
    read {
        query: QueryRequest -> QueryResponse = CountMinQuery,
        export: ExportRequest -> ExportResponse = CountMinExport,
        version: VersionRequest -> VersionResponse = CountMinVersion,
    }
}
