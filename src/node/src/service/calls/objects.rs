//! Unary calls for objects.

use synod_proto::objects::v1::objects_server::Objects;
use synod_proto::objects::v1::*;

use super::answers::Filter;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    AppendRequest,
    UploadedRequest,
    CommitRequest,
    AbortRequest,
    InfoRequest,
    ReadRequest,
    ListRequest,
    DeleteRequest,
    WatchRequest
);

service! {
    Objects,
    watch Objects: Objects, |request| Filter::of(request.name.as_deref(), request.prefix.as_deref());
    write {
        append: AppendRequest -> AppendResponse = ObjectsAppend,
        commit: CommitRequest -> CommitResponse = ObjectsCommit,
        abort: AbortRequest -> AbortResponse = ObjectsAbort,
        delete: DeleteRequest -> DeleteResponse = ObjectsDelete,
    }
    read {
        uploaded: UploadedRequest -> UploadedResponse = ObjectsUploaded,
        info: InfoRequest -> InfoResponse = ObjectsInfo,
        read: ReadRequest -> ReadResponse = ObjectsRead,
        list: ListRequest -> ListResponse = ObjectsList,
    }
}
