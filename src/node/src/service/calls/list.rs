//! Unary calls for lists.

use synod_proto::list::v1::list_server::List;
use synod_proto::list::v1::*;
use synod_proto::primitive::v1::{ExpireRequest, ExpireResponse, MoveRequest, MoveResponse};
use synod_types::PrimitiveKind;
use tonic::{Request, Response, Status};

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    InsertRequest,
    SetRequest,
    RemoveRequest,
    GetRequest,
    ClearRequest,
    TrimRequest,
    WatchRequest
);

service! {
    List,
    watch List: List, |request| Ok(Filter::none());
    write {
        insert: InsertRequest -> InsertResponse = ListInsert,
        set: SetRequest -> SetResponse = ListSet,
        remove: RemoveRequest -> RemoveResponse = ListRemove,
        clear: ClearRequest -> ClearResponse = ListClear,
        trim: TrimRequest -> TrimResponse = ListTrim,
        expire: ExpireRequest -> ExpireResponse = ListExpire,
    }
    read {
        get: GetRequest -> GetResponse = ListGet,
    }
    async fn r#move(&self, request: Request<MoveRequest>) -> Result<Response<MoveResponse>, Status> {
        self.move_value(request, PrimitiveKind::List).await
    }
}
