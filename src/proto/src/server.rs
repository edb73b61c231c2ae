//! The handlers of the generated servers, for calls with one request. Tonic sees only bytes, so its code is compiled once and
//! not for each method.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use prost::{Message, Name};
use tonic::body::Body;
use tonic::codegen::tokio_stream::{Stream, StreamExt as _};
use tonic::codegen::{BoxFuture, BoxStream, Context, Poll, Service, StdError, http};
use tonic::server::Grpc;
use tonic::{Request, Response, Status};

use crate::codec::{BytesCodec, decode};

type Call<'a, A> = Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>;

/// A method of the service `S` that decodes its request and encodes its responses.
type Method<S, A> = for<'a> fn(&'a S, Request<Bytes>) -> Result<Call<'a, A>, Status>;

/// A service with the settings of its server.
pub(crate) struct Handler<S>(pub(crate) Arc<S>, pub(crate) Grpc<BytesCodec>);

impl<S: Send + Sync + 'static> Handler<S> {
    pub(crate) fn unary(
        self,
        request: http::Request<impl tonic::codegen::Body<Error: Into<StdError> + Send> + Send + 'static>,
        method: Method<S, Bytes>,
    ) -> BoxFuture<http::Response<Body>, Infallible> {
        let Self(service, mut grpc) = self;
        Box::pin(async move { Ok(grpc.unary(Bound(&*service, method), request).await) })
    }

    pub(crate) fn server_streaming(
        self,
        request: http::Request<impl tonic::codegen::Body<Error: Into<StdError> + Send> + Send + 'static>,
        method: Method<S, Responses>,
    ) -> BoxFuture<http::Response<Body>, Infallible> {
        let Self(service, mut grpc) = self;
        Box::pin(async move { Ok(grpc.server_streaming(Bound(&*service, method), request).await) })
    }
}

/// A method together with its service.
struct Bound<'a, S, A>(&'a S, Method<S, A>);

impl<'a, S, A> Service<Request<Bytes>> for Bound<'a, S, A> {
    type Response = Response<A>;
    type Error = Status;
    type Future = Call<'a, A>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Bytes>) -> Call<'a, A> {
        start(self.0, request, self.1)
    }
}

pub(crate) fn start<S, A>(service: &S, request: Request<Bytes>, method: Method<S, A>) -> Call<'_, A> {
    method(service, request).unwrap_or_else(|status| Box::pin(async { Err(status) }))
}

pub(crate) fn decoded<Q: Name + Default>(request: Request<Bytes>) -> Result<Request<Q>, Status> {
    let (metadata, extensions, encoded) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, decode(encoded)?))
}

pub(crate) fn encoded<'a, A: Message + 'a>(call: Call<'a, A>) -> Call<'a, Bytes> {
    Box::pin(async move {
        let (metadata, response, extensions) = call.await?.into_parts();
        Ok(Response::from_parts(metadata, response.encode_to_vec().into(), extensions))
    })
}

pub(crate) fn encoded_stream<A: Message>(
    call: Call<'_, impl Stream<Item = Result<A, Status>> + Send + 'static>,
) -> Call<'_, Responses> {
    Box::pin(async move {
        let (metadata, responses, extensions) = call.await?.into_parts();
        let encoded = responses.map(|response| Ok(response?.encode_to_vec().into()));
        Ok(Response::from_parts(metadata, Responses(Box::pin(encoded)), extensions))
    })
}

/// Encoded responses. With the trait object itself, the compiler cannot prove that the handler is `Send`.
pub(crate) struct Responses(BoxStream<Bytes>);

impl Stream for Responses {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(context)
    }
}
