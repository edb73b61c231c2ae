//! Serves the gRPC calls for keys without the router.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use futures::future::BoxFuture;
use synod_node::internal::Shortcut;

use super::caller::Gateway;
use super::{calls, front, kv_server};

pub(super) struct KvShortcut(pub(super) Arc<Gateway>);

impl Shortcut for KvShortcut {
    fn accepts(&self, request: &Request) -> bool {
        let method = request.uri().path().strip_prefix("/etcdserverpb.KV/");
        matches!(method, Some("Range" | "Put" | "DeleteRange" | "Txn")) && front::is_grpc(request)
    }

    fn serve(&self, request: Request) -> BoxFuture<'static, Result<Response, Infallible>> {
        calls::count(&self.0.calls, &mut kv_server(self.0.clone()), request)
    }
}
