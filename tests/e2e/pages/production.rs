//! `docs/production.md`, with a real S3 server.

use std::process::{Child, Command};

use synod_harness::{eventually_blocking, http};
use tempfile::TempDir;

use super::{EmptyCluster, IMAGE, VERSION, blocks};
use crate::kubectl::{Namespace, condition};
use crate::local;
use crate::shortage::{ClusterObjects, storage_class};
use crate::terminal::Terminal;

const PAGE: &str = include_str!("../../../docs/production.md");
const USER: &str = "synod-test";
const PASSWORD: &str = "synod-test-secret";

/// A server on this host with the bucket `backups`.
pub(super) struct Store {
    address: String,
    server: Child,
    _data: TempDir,
}

impl Store {
    pub(super) fn start() -> Self {
        let (address, data) = (format!("{}:18340", local::HOST), tempfile::tempdir().unwrap());
        std::fs::create_dir_all(data.path().join("objects/backups")).unwrap();
        let mut minio = Command::new(local::tool("minio"));
        minio.args(["server", "--quiet", "--address", &address, "--certs-dir=certs", "objects"]);
        minio.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
        minio.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]).current_dir(data.path());
        let store = Self { address, server: minio.spawn().unwrap(), _data: data };
        eventually_blocking("the S3 server", || {
            http::get_blocking(store.address.clone(), "/minio/health/ready").is_ok()
        });
        store
    }

    /// Saves the manifest of a version of the page, with a backup in this store. Returns the commands of the page, for an image tag.
    pub(super) fn prepare(
        &self,
        terminal: &Terminal,
        namespace: &Namespace,
        page: &str,
        tag: &str,
    ) -> String {
        let [manifest] = blocks(page, "yaml");
        let (start, rest) =
            manifest.split_once("      region:").expect("the backup must go to the local server");
        terminal.write(
            "group.yaml",
            &format!("{start}      endpoint: http://{}\n      region:{rest}", self.address),
        );
        let credentials = format!("AWS_ACCESS_KEY_ID={USER} AWS_SECRET_ACCESS_KEY={PASSWORD}");
        format!(
            "IMAGE={IMAGE} TAG={tag} {credentials} NAMESPACE={}\n{}",
            namespace.name,
            blocks::<3>(page, "sh").concat()
        )
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

fn run_twice(helm: &str) {
    local::cluster();
    let namespace = Namespace::exclusive(&format!("production-{helm}"));
    let (store, terminal) = (Store::start(), Terminal::with_helm(&namespace, helm));
    let _class = ClusterObjects::apply(&namespace, &[storage_class("ssd", "cluster/local-storage")]);
    let _cluster = EmptyCluster::new(&namespace);
    namespace.kubectl(&["delete", "rolebinding/clients"]);
    // The room that the page asks for.
    namespace.kubectl(&["create", "quota", "room", "--hard=requests.cpu=4,requests.memory=20Gi"]);

    let commands = store.prepare(&terminal, &namespace, PAGE, VERSION);
    let [first, second] = [1, 2].map(|run| {
        terminal.run(&commands);
        terminal.run(&format!("test \"$(kubectl synod counter increment runs)\" = {run}"));
        let pods =
            ["get", "pods", "--selector=synod.dev/group", "--output=jsonpath={.items[*].metadata.uid}"];
        (namespace.get("secret/backup-key")["data"].clone(), namespace.kubectl(&pods))
    });
    assert_eq!(first, second, "the second run must keep the key and the pods");
    assert_eq!(condition(&namespace.get("partitiongroup/coordination"), "BackedUp").1, "Current");
    namespace.kubectl(&[
        "auth",
        "can-i",
        "get",
        "partitiongroups",
        &format!("--as=system:serviceaccount:{}:shop", namespace.name),
    ]);
}

#[test]
#[ignore = "needs the local cluster"]
fn commands_create_a_verified_group_with_helm_3() {
    run_twice("helm");
}

#[test]
#[ignore = "needs the local cluster"]
fn commands_create_a_verified_group_with_helm_4() {
    run_twice("helm4");
}
