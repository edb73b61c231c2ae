//! Unary calls for Bloom filters.

use synod_proto::bloom::v1::bloom_server::Bloom;
use synod_proto::bloom::v1::*;
use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse, VersionRequest, VersionResponse};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    AddRequest,
    ContainsRequest,
    InfoRequest,
    MergeRequest,
    ExportRequest,
    WatchRequest
);

service! {
    Bloom,
    watch Bloom: Bloom, |_request| Ok(Filter::none());
    write {
        add: AddRequest -> AddResponse = BloomAdd,
        expire: ExpireRequest -> ExpireResponse = BloomExpire,
        merge: MergeRequest -> MergeResponse = BloomMerge,
    }
    read {
        contains: ContainsRequest -> ContainsResponse = BloomContains,
        info: InfoRequest -> InfoResponse = BloomInfo,
        version: VersionRequest -> VersionResponse = BloomVersion,
        export: ExportRequest -> ExportResponse = BloomExport,
    }
}
