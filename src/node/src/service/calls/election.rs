//! Unary calls for elections.

use synod_proto::election::v1::election_server::Election;
use synod_proto::election::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    EnterRequest,
    WithdrawRequest,
    AnointRequest,
    PromoteRequest,
    DemoteRequest,
    EvictRequest,
    GetRequest,
    WatchRequest
);

service! {
    Election,
    watch Election: Election, |request| Ok(Filter::none());
    write {
        enter: EnterRequest -> EnterResponse = ElectionEnter,
        withdraw: WithdrawRequest -> WithdrawResponse = ElectionWithdraw,
        anoint: AnointRequest -> AnointResponse = ElectionAnoint,
        promote: PromoteRequest -> PromoteResponse = ElectionPromote,
        demote: DemoteRequest -> DemoteResponse = ElectionDemote,
        evict: EvictRequest -> EvictResponse = ElectionEvict,
    }
    read {
        get: GetRequest -> GetResponse = ElectionGet,
    }
}
