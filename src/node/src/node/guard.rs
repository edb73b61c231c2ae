//! The authentication and the limits of memory for the calls of a gateway.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::Route;
use futures::TryFutureExt as _;
use futures::future::{Either, MapOk};
use tonic::metadata::MetadataMap;
use tower::layer::layer_fn;
use tower::{Service as _, service_fn};

use crate::memory::buffers::Buffers;
use crate::memory::{requests, responses};
use crate::service::access::Authenticator;
use crate::service::status;

/// The response of `F`, or a rejection.
pub(super) type Guarded<F> = Either<MapOk<F, fn(Response) -> Response>, Ready<Result<Response, Infallible>>>;

#[derive(Clone)]
pub(super) struct Guard {
    pub(super) authenticator: Authenticator,
    pub(super) buffers: Buffers,
}

impl Guard {
    /// Guards all routes.
    pub(super) fn layer(self, routes: Router) -> Router {
        let guard = Arc::new(self);
        routes.layer(layer_fn(move |mut route: Route| {
            let guard = guard.clone();
            service_fn(move |request: Request| guard.serve(request, |request| route.call(request)))
        }))
    }

    /// Passes a call to `next`, unless its sender is rejected.
    pub(super) fn serve<F>(&self, request: Request, next: impl FnOnce(Request) -> F) -> Guarded<F>
    where
        F: Future<Output = Result<Response, Infallible>>,
    {
        let (mut head, body) = request.into_parts();
        let call = tonic::Request::from_parts(MetadataMap::from_headers(head.headers), head.extensions, ());
        let caller = match self.authenticator.authenticate(&call) {
            Ok(caller) => caller,
            Err(error) => return Either::Right(ready(Ok(status(error).into_http::<Body>()))),
        };
        let (metadata, extensions, ()) = call.into_parts();
        head.headers = metadata.into_headers();
        head.extensions = extensions;
        head.extensions.insert(caller);
        let request = requests::limited(Request::from_parts(head, body), &self.buffers);
        let hold: fn(Response) -> Response = responses::hold;
        Either::Left(next(request).map_ok(hold))
    }
}
