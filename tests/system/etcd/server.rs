//! Synod and etcd as servers of the same API.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use synod_harness::{Process, endpoint, eventually, ports};
use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use synod_proto::etcd::etcdserverpb::watch_client::WatchClient;
use synod_tests::running::Dev;
use tempfile::TempDir;
use tonic::transport::Channel;

/// The clients of one server.
#[derive(Clone)]
pub(crate) struct Clients {
    pub(crate) kv: KvClient<Channel>,
    pub(crate) lease: LeaseClient<Channel>,
    pub(crate) watch: WatchClient<Channel>,
    /// The connection, for clients of the other services.
    pub(crate) channel: Channel,
}

impl Clients {
    pub(crate) async fn connect(port: u16) -> Self {
        let endpoint = endpoint(format!("127.0.0.1:{port}"));
        let channel =
            eventually("the server accepts connections", async move || endpoint.connect().await).await;
        Self {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(64 << 20),
            lease: LeaseClient::new(channel.clone()),
            watch: WatchClient::new(channel.clone()),
            channel,
        }
    }
}

/// A Synod group that serves etcd clients.
pub(crate) struct Synod {
    pub(crate) dev: Dev,
    _dir: TempDir,
}

impl Synod {
    pub(crate) async fn start(replicas: u32) -> Self {
        Self::with_arguments(replicas, &[]).await
    }

    pub(crate) async fn with_arguments(replicas: u32, arguments: &[&str]) -> Self {
        Self::with_spec(&format!("replicas: {replicas}"), arguments).await
    }

    /// Starts a group with these fields in its `spec`. By default, it allows all origins and starts at revision 1, as etcd does.
    pub(crate) async fn with_spec(fields: &str, arguments: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let etcd = if fields.contains("etcd:") {
            ""
        } else {
            ", etcd: {allowedOrigins: ['*'], revisionsByClock: false}"
        };
        let dev =
            Dev::with_group(dir.path(), "store", &format!("partitions: 1, {fields}{etcd}"), arguments).await;
        Self { dev, _dir: dir }
    }

    /// The ports for etcd clients.
    pub(crate) fn ports(&self) -> Vec<u16> {
        self.dev.state().groups[0].nodes.iter().map(|node| node.ports.etcd).collect()
    }

    pub(crate) async fn clients(&self) -> Clients {
        Clients::connect(self.ports()[0]).await
    }
}

/// A real etcd.
pub(crate) struct Etcd {
    _process: Process,
    pub(crate) port: u16,
    _dir: TempDir,
}

impl Etcd {
    /// The program that the variable `ETCD` names. Only ignored tests can use it.
    pub(crate) fn program() -> PathBuf {
        let missing =
            "this test needs a real etcd: set the variable with `export ETCD=$(.ci/tools etcd)/etcd`";
        std::env::var_os("ETCD").expect(missing).into()
    }

    /// Starts [`Etcd::program`].
    pub(crate) fn start() -> Self {
        Self::start_from(None)
    }

    /// As [`Etcd::start`], after the `etcdutl` in the same directory has checked and restored a snapshot.
    pub(crate) fn restore(snapshot: &Path) -> Self {
        Self::start_from(Some(snapshot))
    }

    /// As [`Etcd::start`], for three members.
    pub(crate) fn cluster() -> [Self; 3] {
        let program = Self::program();
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let members = dirs.map(|dir| (ports::reserve_for(dir.path()), dir));
        let cluster = members.each_ref().map(|(port, _)| format!("m{port}={}", url(port + 1))).join(",");
        members.map(|(port, dir)| Self::spawn(&program, dir, port, &format!("m{port}"), &cluster))
    }

    fn start_from(snapshot: Option<&Path>) -> Self {
        let program = Self::program();
        let dir = tempfile::tempdir().unwrap();
        let port = ports::reserve_for(dir.path());
        let peer_port = port + 1;
        // etcd 3.4 restores only into a directory that does not exist.
        let data_dir = dir.path().join("data");
        if let Some(snapshot) = snapshot {
            let (peer, data) = (url(peer_port), data_dir.to_str().unwrap());
            let cluster = format!("default={peer}");
            let restore = [
                "restore",
                "--data-dir",
                data,
                "--initial-advertise-peer-urls",
                &peer,
                "--initial-cluster",
                &cluster,
            ];
            for arguments in [&["status"][..], &restore] {
                // Before etcd 3.5, these commands are part of `etcdctl`.
                let etcdutl = Some(program.with_file_name("etcdutl")).filter(|path| path.exists());
                let mut etcdutl = Command::new(etcdutl.unwrap_or_else(|| program.with_file_name("etcdctl")));
                let output = etcdutl.arg("snapshot").args(arguments).arg(snapshot).output().unwrap();
                assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            }
        }
        Self::spawn(&program, dir, port, "default", &format!("default={}", url(peer_port)))
    }

    fn spawn(program: &Path, dir: TempDir, port: u16, name: &str, cluster: &str) -> Self {
        let mut command = Command::new(program);
        command
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .args(["--listen-client-urls", &url(port), "--advertise-client-urls", &url(port)])
            .args(["--listen-peer-urls", &url(port + 1), "--initial-advertise-peer-urls", &url(port + 1)])
            .args(["--name", name, "--initial-cluster", cluster, "--log-level", "error"]);
        Self { _process: Process::spawn(&mut command, dir.path().join("log")), port, _dir: dir }
    }
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Runs a check with the port of a server, as soon as the server responds.
pub(crate) async fn check_server(port: u16, deadline: Duration, check: impl AsyncFn(u16)) {
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    Clients::connect(port).await.kv.range(range).await.unwrap();
    tokio::time::timeout(deadline, check(port)).await.expect("the check hangs");
}

/// Makes two tests of each function that takes a port: `synod::NAME`, and `real_etcd::NAME`, which shows that the
/// expectations are right.
macro_rules! test_with_both {
    ($($check:ident),+ $(,)?) => {
        test_with_both!(within synod_harness::DEADLINE; $($check),+);
    };
    (within $deadline:expr; $($check:ident),+ $(,)?) => {
        mod synod {$(
            #[tokio::test]
            async fn $check() {
                let synod = $crate::etcd::server::Synod::start(1).await;
                $crate::etcd::server::check_server(synod.ports()[0], $deadline, super::$check).await;
            }
        )+}

        mod real_etcd {$(
            #[tokio::test]
            #[ignore = "needs ETCD"]
            async fn $check() {
                let etcd = $crate::etcd::server::Etcd::start();
                $crate::etcd::server::check_server(etcd.port, $deadline, super::$check).await;
            }
        )+}
    };
}
pub(crate) use test_with_both;
