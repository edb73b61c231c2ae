//! A controller whose only known user has every permission or none.

use std::net::SocketAddr;
use std::sync::Arc;

use synod_api::v1alpha1::PartitionGroup;
use synod_controller::service::{
    Access, Catalog, ControllerService, Directory, Groups, Permission, Reviews, User,
};
use synod_types::{Error, ErrorCode};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;

struct Empty(Catalog);

impl Directory for Empty {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.0.subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        Err(Error::new(ErrorCode::Unavailable, "this directory stays empty"))
    }

    async fn delete_group(&self, _: &str, _: &str) -> Result<(), Error> {
        Err(Error::new(ErrorCode::Unavailable, "this directory stays empty"))
    }
}

/// The tokens `permitted` and `powerless` are valid.
struct Tokens;

#[tonic::async_trait]
impl Reviews for Tokens {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        let is_known = ["permitted", "powerless"].contains(&token);
        Ok(is_known.then(|| User { name: token.to_owned(), ..User::default() }))
    }

    async fn allows(&self, user: &User, _: &Permission) -> Result<bool, Error> {
        Ok(user.name == "permitted")
    }
}

/// Starts the controller and returns its address.
pub(crate) async fn start() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = ControllerService::server(Arc::new(Empty(Catalog::new(0))), Access::reviewed(Tokens));
    let server = Server::builder().add_service(service);
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    address
}
