//! Passes each HTTP/2 call of a port to its router, or to its shortcut.
//!
//! For each call and layer, a router clones the route and boxes a future. That is a large part of the cost of a small call.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::future::RouteFuture;
use futures::future::{BoxFuture, Either};
use tonic::service::Routes;
use tower::Service;

use super::guard::{Guard, Guarded};

/// Serves the most frequent calls of a gateway, with the same results as its authenticated routes.
pub trait Shortcut: Send + Sync {
    /// Whether to serve this call. It then skips the front layers, but not the authentication or the limits of memory.
    fn accepts(&self, request: &Request) -> bool;

    /// Starts an accepted call.
    fn serve(&self, request: Request) -> BoxFuture<'static, Result<Response, Infallible>>;
}

#[derive(Clone)]
pub(super) struct Dispatch {
    router: Router,
    shortcut: Option<Arc<(Guard, Box<dyn Shortcut>)>>,
}

impl Dispatch {
    pub(super) fn new(router: Router, shortcut: Option<(Guard, Box<dyn Shortcut>)>) -> Self {
        // With a state, the router does not build the route of a handler for each call.
        Self { router: router.with_state(()), shortcut: shortcut.map(Arc::new) }
    }
}

impl From<Routes> for Dispatch {
    fn from(routes: Routes) -> Self {
        Self::new(routes.into_axum_router(), None)
    }
}

impl Service<Request<tonic::body::Body>> for Dispatch {
    type Response = Response;
    type Error = Infallible;
    type Future = Either<Guarded<BoxFuture<'static, Result<Response, Infallible>>>, RouteFuture<Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        let request = request.map(Body::new);
        match self.shortcut.as_deref() {
            Some((guard, shortcut)) if shortcut.accepts(&request) => {
                Either::Left(guard.serve(request, |request| shortcut.serve(request)))
            }
            _ => Either::Right(self.router.call(request)),
        }
    }
}
