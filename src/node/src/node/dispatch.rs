//! Passes each HTTP/2 call of a port to its router, or to its shortcut.
//!
//! For each call and layer, a router clones the route and boxes a future. That is a large part of the cost of a small call.

use std::convert::Infallible;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use futures::future::{BoxFuture, Either};
use tonic::service::Routes;
use tower::Service as _;

use super::guard::Guard;
use crate::telemetry::audit::calls::PortAudit;

/// Serves the most frequent calls of a gateway, with the same results as its authenticated routes.
pub trait Shortcut: Send + Sync {
    /// Whether to serve this call. It then skips the front layers, but not the authentication or the limits of memory.
    fn accepts(&self, request: &Request) -> bool;

    /// Starts an accepted call.
    fn serve(&self, request: Request) -> BoxFuture<'static, Result<Response, Infallible>>;
}

pub(super) struct Dispatch {
    router: Router,
    shortcut: Option<(Guard, Box<dyn Shortcut>)>,
    pub(super) audit: Option<PortAudit>,
}

impl Dispatch {
    pub(super) fn new(router: Router, shortcut: Option<(Guard, Box<dyn Shortcut>)>) -> Self {
        // With a state, the router does not build the route of a handler for each call.
        Self { router: router.with_state(()), shortcut, audit: None }
    }

    pub(super) fn audited(self, audit: Option<PortAudit>) -> Self {
        Self { audit, ..self }
    }

    pub(super) fn serve(
        &self,
        request: Request,
    ) -> impl Future<Output = Result<Response, Infallible>> + Send + use<> {
        match &self.shortcut {
            Some((guard, shortcut)) if shortcut.accepts(&request) => {
                Either::Left(guard.serve(request, |request| shortcut.serve(request)))
            }
            _ => Either::Right(self.router.clone().call(request)),
        }
    }
}

impl From<Routes> for Dispatch {
    fn from(routes: Routes) -> Self {
        Self::new(routes.into_axum_router(), None)
    }
}
