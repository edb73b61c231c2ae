//! The web console. The operator and `synod dev` serve it.
//!
//! ```text
//!   browser ──► server ─┬─► files        the pages in `web/`, inside the binary
//!                       ├─► groups       the resources of the Source
//!                       ├─► metrics      /metrics of the nodes, sampled while a viewer is interested
//!                       ├─► primitives   names and sizes, as the controller service lists them
//!                       └─► reads        calls to the nodes, with the grant of the viewer
//! ```
//!
//! Invariants:
//! - The console changes nothing. It accepts only `GET`, and calls only the methods in the table of `reads`.
//! - Each request under `/api` needs the permission that the same request needs in the gRPC API.
//! - Each response, and the work for it, is bounded.
//! - The pages cannot turn text into markup: their content security policy forbids it.
//!
//! The routes under `/api` serve only these pages, and can change with them.

mod files;
mod groups;
mod host;
mod load;
mod metrics;
mod parameters;
mod primitives;
mod reads;
mod server;
mod source;
mod viewer;

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_controller::service::{Access, ControllerService, Directory, first_parts};
use synod_proto::controller::v1::controller_client::ControllerClient;
use tokio::net::TcpListener;
use tonic::service::Routes;

pub use source::Source;

/// The standard port of the console.
pub const PORT: u16 = 5_676;

/// The console for the groups of a directory.
pub struct Console {
    access: Access,
    source: Arc<dyn Source>,
    /// The controller service, in this process.
    controller: ControllerClient<Routes>,
    list_primitives: primitives::Lister,
    nodes: reads::Nodes,
    histories: metrics::Histories,
}

impl Console {
    /// Creates the console. `access` must be that of the controller service.
    pub fn new<D: Directory>(directory: Arc<D>, access: Access, source: impl Source) -> Self {
        let service = ControllerService::server(directory.clone(), access.clone());
        Self {
            access,
            source: Arc::new(source),
            controller: ControllerClient::new(Routes::new(service)),
            list_primitives: Box::new(move |group, application, max| {
                let directory = directory.clone();
                async move { first_parts(&*directory, &group, &application, max).await }.boxed()
            }),
            nodes: reads::Nodes::new(),
            histories: metrics::Histories::default(),
        }
    }

    /// Serves HTTP until the future is dropped.
    pub fn serve(self, listener: TcpListener) -> BoxFuture<'static, Infallible> {
        server::serve(Arc::new(self), listener).boxed()
    }
}
