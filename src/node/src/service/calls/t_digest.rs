//! Unary calls for t-digests.

use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse, VersionRequest, VersionResponse};
use synod_proto::t_digest::v1::t_digest_server::TDigest;
use synod_proto::t_digest::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    AddRequest,
    MergeRequest,
    QuantileRequest,
    RankRequest,
    ValuesRequest,
    TrimmedMeanRequest,
    InfoRequest,
    ExportRequest,
    WatchRequest
);

service! {
    TDigest,
    watch TDigest: TDigest, |_request| Ok(Filter::none());
    write {
        add: AddRequest -> AddResponse = TDigestAdd,
        merge: MergeRequest -> MergeResponse = TDigestMerge,
        expire: ExpireRequest -> ExpireResponse = TDigestExpire,
    }
    read {
        quantile: QuantileRequest -> QuantileResponse = TDigestQuantile,
        rank: RankRequest -> RankResponse = TDigestRank,
        values: ValuesRequest -> ValuesResponse = TDigestValues,
        trimmed_mean: TrimmedMeanRequest -> TrimmedMeanResponse = TDigestTrimmedMean,
        info: InfoRequest -> InfoResponse = TDigestInfo,
        export: ExportRequest -> ExportResponse = TDigestExport,
        version: VersionRequest -> VersionResponse = TDigestVersion,
    }
}
