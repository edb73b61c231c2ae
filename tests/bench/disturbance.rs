//! Disturbances that run in parallel with a measured load.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use synod_client::admin::{Admin, ReplicaName};
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Hello, Request, Watch, request};
use synod_types::{PartitionId, PrimitiveId, PrimitiveKind};
use tokio::runtime::Runtime;

use crate::servers::{Binaries, GROUP, NAMESPACE, Servers, System};

/// The map that `synod bench` writes.
const APPLICATION: &str = "synod-bench";
const MAP: &str = "bench";

/// Number of watches on the stream that is never read.
const STUCK_WATCHES: u64 = 100;

/// A disturbance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disturbance {
    Nothing,
    /// One client writes values of 1 MiB, one after another.
    LargeValues,
    /// A client watches all keys and never reads from the connection.
    StuckWatcher,
    /// Every member takes one snapshot after another.
    Snapshots,
}

/// A running disturbance. It ends when this is dropped.
pub(crate) struct RunningDisturbance {
    child: Option<Child>,
    _runtime: Option<Runtime>,
}

impl Drop for RunningDisturbance {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // The process might have ended by itself.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Disturbance {
    /// Starts the disturbance.
    pub(crate) fn begin(
        self,
        binaries: &Binaries<'_>,
        servers: &Servers,
    ) -> anyhow::Result<RunningDisturbance> {
        let mut running = RunningDisturbance { child: None, _runtime: None };
        if self == Self::Nothing {
            return Ok(running);
        }
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        match self {
            Self::Nothing => {}
            Self::LargeValues => running.child = Some(large_values(binaries, servers)?),
            Self::StuckWatcher => {
                let endpoint = servers.leader()?;
                runtime.block_on(stuck_watcher(&endpoint))?;
            }
            Self::Snapshots => {
                let _entered = runtime.enter();
                for endpoint in servers.admin_endpoints() {
                    runtime.spawn(snapshots(Admin::new(&endpoint)?));
                }
            }
        }
        running._runtime = Some(runtime);
        Ok(running)
    }
}

fn large_values(binaries: &Binaries<'_>, servers: &Servers) -> anyhow::Result<Child> {
    let mut command = Command::new(binaries.load(System::Synod));
    command.args(["bench", "--quiet", "--namespace", NAMESPACE, "--group", GROUP, "--clients", "1"]);
    command.args(["--connections", "1", "--keys", "16", "--value-bytes", "1048576", "--duration-s", "86400"]);
    command.args([
        "--endpoints",
        &servers.endpoints().join(","),
        "--partitions",
        &servers.partitions.to_string(),
    ]);
    Ok(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
}

/// Opens a stream with watches on all keys, checks that they were accepted, and never reads from it again.
async fn stuck_watcher(endpoint: &str) -> anyhow::Result<()> {
    let primitive = PrimitiveId::of(APPLICATION, PrimitiveKind::Map, MAP).get();
    let watch = |tag| {
        let watch = Watch { primitive, ..Watch::default() };
        Request { tag, body: Some(request::Body::Watch(watch)) }
    };
    let hello = Hello { group: format!("{NAMESPACE}/{GROUP}"), partition: 0, client: "stuck".into() };
    let requests = (1..=STUCK_WATCHES).map(watch).collect();
    let frames = futures::stream::iter([ClientFrame { hello: Some(hello), requests, ..Default::default() }]);
    let frames = frames.chain(futures::stream::pending());
    let mut client = SessionClient::connect(format!("http://{endpoint}")).await?;
    let mut inbound = client.stream(synod_proto::session_stream(frames)).await?.into_inner();
    let first = inbound.message().await?.context("the stream ended immediately")?;
    ensure!(!first.replies.is_empty(), "no reply to the watches: {first:?}");
    // Keep the stream open, without reading, as long as the runtime exists.
    tokio::spawn(async move {
        let _inbound = inbound;
        std::future::pending::<()>().await;
    });
    Ok(())
}

async fn snapshots(admin: Admin) {
    let group = format!("{NAMESPACE}/{GROUP}");
    loop {
        let replica = ReplicaName { group: &group, partition: PartitionId(0) };
        // Retry if another snapshot is in progress.
        if admin.snapshot(replica).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
