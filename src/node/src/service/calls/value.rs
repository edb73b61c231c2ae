//! Unary calls for values.

use synod_proto::value::v1::value_server::Value;
use synod_proto::value::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    GetRequest,
    SetRequest,
    InsertRequest,
    UpdateRequest,
    DeleteRequest,
    WatchRequest
);

service! {
    Value,
    watch Value: Value, |request| Ok(Filter::none());
    write {
        set: SetRequest -> SetResponse = ValueSet,
        insert: InsertRequest -> InsertResponse = ValueInsert,
        update: UpdateRequest -> UpdateResponse = ValueUpdate,
        delete: DeleteRequest -> DeleteResponse = ValueDelete,
    }
    read {
        get: GetRequest -> GetResponse = ValueGet,
    }
}
