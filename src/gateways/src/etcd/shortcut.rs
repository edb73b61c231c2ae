//! Serves the gRPC calls for keys without the router, and the common ones also without the generated server.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderName;
use axum::response::Response;
use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use synod_node::Shortcut;
use synod_proto::etcd::etcdserverpb::kv_server::Kv;
use tonic::Status;
use tower::{Service as _, service_fn};

use super::caller::Gateway;
use super::unary::{Answer, decoded, encoded, only_message};
use super::{calls, front, kv_server, rest};

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

type Answered = Result<Response<Answer>, Infallible>;

pub(super) struct KvShortcut(pub(super) Arc<Gateway>);

impl Shortcut for KvShortcut {
    fn accepts(&self, request: &Request) -> bool {
        Method::of(request).is_some() && front::is_grpc(request)
    }

    fn serve(&self, request: Request) -> BoxFuture<'static, Result<Response, Infallible>> {
        let gateway = self.0.clone();
        let mut service = service_fn(move |request: Request| {
            answer(gateway.clone(), request).map_ok(|response| rest::append(response, Answer::Other))
        });
        calls::count(&self.0.calls, &mut service, request)
    }
}

async fn answer(gateway: Arc<Gateway>, mut request: Request) -> Answered {
    let method = if request.headers().contains_key(&ENCODING) { None } else { Method::of(&request) };
    let Some(method) = method else { return by_server(gateway, request).await };
    let body = std::mem::take(request.body_mut());
    match only_message(body).await {
        Ok(message) => {
            let request = tonic::Request::from_http(request.map(|_| message));
            Ok(method.execute(&gateway, request).await.unwrap_or_else(Status::into_http))
        }
        Err(body) => by_server(gateway, request.map(|_| body)).await,
    }
}

fn by_server(gateway: Arc<Gateway>, request: Request) -> BoxFuture<'static, Answered> {
    Box::pin(kv_server(gateway).call(request).map_ok(|response| response.map(Answer::Other)))
}

#[derive(Clone, Copy)]
enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    fn of(request: &Request) -> Option<Self> {
        match request.uri().path().strip_prefix("/etcdserverpb.KV/")? {
            "Range" => Some(Self::Range),
            "Put" => Some(Self::Put),
            "DeleteRange" => Some(Self::DeleteRange),
            "Txn" => Some(Self::Txn),
            _ => None,
        }
    }

    async fn execute(
        self,
        gateway: &Gateway,
        request: tonic::Request<Bytes>,
    ) -> Result<Response<Answer>, Status> {
        match self {
            Self::Range => Kv::range(gateway, decoded(request)?).await.map(encoded),
            Self::Put => Kv::put(gateway, decoded(request)?).await.map(encoded),
            Self::DeleteRange => Kv::delete_range(gateway, decoded(request)?).await.map(encoded),
            Self::Txn => Kv::txn(gateway, decoded(request)?).await.map(encoded),
        }
    }
}
