//! Unary calls for counters.

use synod_proto::counter::v1::counter_server::Counter;
use synod_proto::counter::v1::*;
use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    GetRequest,
    SetRequest,
    UpdateRequest,
    IncrementRequest,
    DecrementRequest,
    WatchRequest
);

service! {
    Counter,
    watch Counter: Counter, |request| Ok(Filter::none());
    write {
        set: SetRequest -> SetResponse = CounterSet,
        update: UpdateRequest -> UpdateResponse = CounterUpdate,
        increment: IncrementRequest -> IncrementResponse = CounterIncrement,
        decrement: DecrementRequest -> DecrementResponse = CounterDecrement,
        expire: ExpireRequest -> ExpireResponse = CounterExpire,
    }
    read {
        get: GetRequest -> GetResponse = CounterGet,
    }
}
