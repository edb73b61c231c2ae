//! A single-node group inside the process of the caller, for tests.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::FutureExt as _;
use futures::future::{BoxFuture, try_join_all};
use synod_node::{Config, Node};
use synod_types::{ErrorCode, FeatureLevel, PartitionId, slot_count};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::admin::{Admin, BootstrapRequest, Member, ReplicaName};
use crate::builder::ClientBuilder;
use crate::client::Client;
use crate::connection::resolver::FixedResolver;
use crate::error::{Error, Result};

const NAMESPACE: &str = "default";
const GROUP: &str = "embedded";

/// Time limit for the start of the group, generous because test machines can be busy.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval at which a new partition is asked whether it has elected its leader.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Small log segments, because tests write little. The largest request must fit into one segment.
const SEGMENT_BYTES: u64 = 4 << 20;

/// Configures an embedded group; awaiting it starts the group. See [`Client::embedded`].
#[derive(Clone, Debug)]
#[must_use = "nothing is started until it is awaited"]
pub struct EmbeddedBuilder {
    partitions: u32,
    client: ClientBuilder,
}

impl Client {
    /// Starts a group inside this process, for tests, and returns a client for it. Requires the feature `embedded`.
    ///
    /// The group has one node on a free port of the loopback interface, and one replica per partition. Its data is in a
    /// temporary directory, which is removed together with the last clone of the client and its handles. The group is
    /// ready to use when the call returns.
    ///
    /// ```
    /// # async fn example() -> synod_client::Result<()> {
    /// let client = synod_client::Client::embedded().partitions(3).await?;
    /// let group = client.default_group().await?;
    /// group.map("users").put("alice", "1").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn embedded() -> EmbeddedBuilder {
        EmbeddedBuilder { partitions: 1, client: ClientBuilder::new() }
    }
}

impl EmbeddedBuilder {
    /// Sets the number of partitions, 1 to 32768 [default: 1].
    pub const fn partitions(mut self, partitions: u32) -> Self {
        self.partitions = partitions;
        self
    }

    /// Sets the other options of the client, such as its timeouts. Its group and addresses are overwritten.
    pub fn client(mut self, client: ClientBuilder) -> Self {
        self.client = client;
        self
    }

    async fn start(self) -> Result<Client> {
        slot_count(self.partitions)?;
        let embedded = Embedded::start().await?;
        let address = embedded.address.to_string();
        let bootstrapping = bootstrap(&embedded, self.partitions);
        tokio::time::timeout(READY_TIMEOUT, bootstrapping)
            .await
            .map_err(|_| Error::new(ErrorCode::Timeout, "the embedded group did not start in time"))??;
        let resolver = FixedResolver::new(NAMESPACE, GROUP, self.partitions, [address])?;
        let mut builder = self.client.resolver(resolver).namespace(NAMESPACE).group(GROUP);
        builder.embedded = Some(Arc::new(embedded));
        builder.build().await
    }
}

impl IntoFuture for EmbeddedBuilder {
    type Output = Result<Client>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.start().boxed()
    }
}

/// A node on its own thread and runtime, so that it stops completely, whatever the runtime of the caller does.
#[derive(Debug)]
pub(crate) struct Embedded {
    address: SocketAddr,
    admin_address: SocketAddr,
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    /// Stops the node when dropped.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
    dir: TempDir,
}

impl Embedded {
    async fn start() -> Result<Self> {
        let dir = tempfile::tempdir().map_err(|error| failed(&error.to_string()))?;
        let config = config(&dir);
        let (started, is_started) = oneshot::channel();
        let (stop, stopping) = oneshot::channel();
        let thread = thread::Builder::new()
            .name("synod embedded".to_owned())
            .spawn(move || run(config, started, stopping))
            .map_err(|error| failed(&format!("cannot start a thread: {error}")))?;
        let (address, admin_address) = is_started.await.map_err(|_| failed("its thread has stopped"))??;
        Ok(Self { address, admin_address, running: Mutex::new(Some(Running { stop, thread, dir })) })
    }

    /// Stops the node and removes its directory.
    pub(crate) fn stop(&self) {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(Running { stop, thread, dir }) = running {
            drop(stop);
            // A panic of the thread is already logged.
            let _ = thread.join();
            // Remove the directory only after the node has stopped writing to it.
            drop(dir);
        }
    }

    /// The data directory, while the node is running.
    #[cfg(test)]
    pub(crate) fn dir(&self) -> Option<std::path::PathBuf> {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.as_ref().map(|running| running.dir.path().to_owned())
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The addresses of a node for clients and for administrators.
type Addresses = (SocketAddr, SocketAddr);

/// Runs a node until it is stopped. Does not shut it down gracefully.
fn run(config: Config, started: oneshot::Sender<Result<Addresses>>, stopping: oneshot::Receiver<()>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ = started.send(Err(failed(&error.to_string())));
            return;
        }
    };
    runtime.block_on(async {
        match Node::start(config).await {
            Ok(node) => {
                if started.send(Ok((node.client_address(), node.admin_address()))).is_ok() {
                    // Resolves when the sender is dropped.
                    let _ = stopping.await;
                }
            }
            Err(error) => {
                let _ = started.send(Err(failed(&error.to_string())));
            }
        }
    });
}

fn config(dir: &TempDir) -> Config {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    Config {
        client_listen: any,
        peer_listen: any,
        admin_listen: any,
        metrics_listen: None,
        wal_segment_bytes: SEGMENT_BYTES,
        ..Config::new("embedded", dir.path())
    }
}

fn failed(why: &str) -> Error {
    Error::new(ErrorCode::Unavailable, format!("cannot start the embedded node: {why}"))
}

/// Bootstraps all partitions, and raises them to the latest feature level.
async fn bootstrap(node: &Embedded, partitions: u32) -> Result<()> {
    let admin = Admin::new(&node.admin_address.to_string())?;
    let group = format!("{NAMESPACE}/{GROUP}");
    let slots = slot_count(partitions)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let bootstrapped_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let bootstraps = (0..partitions).map(|partition| {
        let (admin, group) = (admin.clone(), group.clone());
        async move {
            let replica = ReplicaName { group: &group, partition: PartitionId(partition) };
            let prepared = admin.prepare(replica).await?;
            let member = Member {
                id: prepared.member.get(),
                node: "embedded".to_owned(),
                // Unused: there are no other members.
                peer_address: "127.0.0.1:0".to_owned(),
                client_address: node.address.to_string(),
                role: 0,
            };
            let members = vec![member];
            admin
                .bootstrap(BootstrapRequest {
                    group: group.clone(),
                    partition,
                    members,
                    partitions,
                    slots,
                    limits: None,
                    bootstrapped_ms,
                    ..BootstrapRequest::default()
                })
                .await?;
            loop {
                match admin.raise_feature_level(replica, FeatureLevel::LATEST).await {
                    Err(error) if is_before_election(&error) => {
                        tokio::time::sleep(ELECTION_POLL_INTERVAL).await
                    }
                    raised => return raised,
                }
            }
        }
    });
    try_join_all(bootstraps).await?;
    Ok(())
}

fn is_before_election(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::NotLeader | ErrorCode::Unavailable)
}
