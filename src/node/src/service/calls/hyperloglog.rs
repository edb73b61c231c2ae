//! Unary calls for HyperLogLogs.

use synod_proto::hyperloglog::v1::hyper_log_log_server::HyperLogLog;
use synod_proto::hyperloglog::v1::*;
use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse, VersionRequest, VersionResponse};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    AddRequest,
    MergeRequest,
    CountRequest,
    ExportRequest,
    WatchRequest
);

service! {
    HyperLogLog,
    watch HyperLogLog: Hyperloglog, |_request| Ok(Filter::none());
    write {
        add: AddRequest -> AddResponse = HyperloglogAdd,
        merge: MergeRequest -> MergeResponse = HyperloglogMerge,
        expire: ExpireRequest -> ExpireResponse = HyperloglogExpire,
    }
    read {
        count: CountRequest -> CountResponse = HyperloglogCount,
        export: ExportRequest -> ExportResponse = HyperloglogExport,
        version: VersionRequest -> VersionResponse = HyperloglogVersion,
    }
}
