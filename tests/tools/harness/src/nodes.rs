//! The ways to run a node of a [`GroupOf`](crate::GroupOf).

use std::net::SocketAddr;
use std::path::PathBuf;

use synod_node::{Config, Node};
use tokio::runtime::{Builder, Runtime};

use crate::DEADLINE;

/// The ports of a node.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// For clients.
    pub client: SocketAddr,
    /// For other nodes.
    pub peer: SocketAddr,
    /// For administrators.
    pub admin: SocketAddr,
}

/// What a group assigns to a node.
pub struct Place {
    /// The name of the node.
    pub name: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The directory of its certificates.
    pub tls_dir: Option<PathBuf>,
    /// The ports are 0 if the group has not chosen them.
    pub listen: Addresses,
    /// The addresses for clients of all nodes that have started before.
    pub partition_addresses: Vec<String>,
}

/// A running node.
pub trait TestNode: Sized {
    /// The settings that a test can change.
    type Config;

    /// The default settings for tests.
    fn config(place: Place) -> Self::Config;

    /// Starts a node.
    fn launch(config: Self::Config) -> impl Future<Output = Self>;

    /// The bound addresses.
    fn addresses(&self) -> Addresses;

    /// Ends the node, and frees its ports and its directory.
    fn end(self) -> impl Future<Output = ()>;
}

/// Implements [`TestNode`] for the `Node` and `Config` in scope: the node runs on the runtime of the test, and stops
/// gracefully. It is a macro because the unit tests of `synod-node` have their own copy of these types.
#[macro_export]
macro_rules! implement_test_node {
    () => {
        impl $crate::TestNode for Node {
            type Config = Config;

            fn config(place: $crate::Place) -> Config {
                let mut config = Config::new(place.name, place.data_dir);
                config.client_listen = place.listen.client;
                config.peer_listen = place.listen.peer;
                config.admin_listen = place.listen.admin;
                config.metrics_listen = Some((place.listen.admin.ip(), 0).into());
                config.partition_addresses = place.partition_addresses;
                config.tls_dir = place.tls_dir;
                config.wal_segment_bytes = 4 << 20;
                // Tests keep using the leader that they have found. A thread that a busy host delays is no slow disk.
                config.replica.slow_disk_timeout = $crate::DEADLINE;
                config
            }

            async fn launch(config: Config) -> Self {
                Self::start(config).await.unwrap()
            }

            fn addresses(&self) -> $crate::Addresses {
                let (client, peer) = (self.client_address(), self.peer_address());
                $crate::Addresses { client, peer, admin: self.admin_address() }
            }

            async fn end(self) {
                self.stop().await;
            }
        }
    };
}

implement_test_node!();

/// A node with its own runtime. It ends as in a crash: without notice, and with all its sockets and threads.
pub struct Killable(Option<(Node, Runtime)>);

impl TestNode for Killable {
    type Config = Config;

    fn config(place: Place) -> Config {
        Node::config(place)
    }

    async fn launch(config: Config) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Self(Some((runtime.spawn(Node::start(config)).await.unwrap().unwrap(), runtime)))
    }

    fn addresses(&self) -> Addresses {
        self.0.as_ref().unwrap().0.addresses()
    }

    async fn end(mut self) {
        let (node, runtime) = self.0.take().unwrap();
        let end = move || {
            drop(node);
            runtime.shutdown_timeout(DEADLINE);
        };
        tokio::task::spawn_blocking(end).await.unwrap();
    }
}

impl Drop for Killable {
    /// A runtime must not be dropped in async code.
    fn drop(&mut self) {
        if let Some((node, runtime)) = self.0.take() {
            drop(node);
            runtime.shutdown_background();
        }
    }
}
