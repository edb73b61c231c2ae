//! The local cluster of `tests/e2e/cluster`, and the scripts of the checkout.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(crate) const CHECKOUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The address of this host for pods, and the prefix that the webhook gives images, as in `cluster/env`.
pub(crate) const HOST: &str = "10.243.0.1";
pub(crate) const MIRROR: &str = "localhost/mirror/";

/// The directory of the cluster. Only ignored tests can use it: `run` includes them on the local cluster.
pub(crate) fn cluster() -> PathBuf {
    let path = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let directory = path("CLUSTER").filter(|it| path("KUBECONFIG") == Some(it.join("admin.kubeconfig")));
    directory.expect("this test needs the local cluster: run tests/e2e/run without KUBECONFIG")
}

/// Runs a script of the checkout, and returns its output.
pub(crate) fn script(path: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(Path::new(CHECKOUT).join(path));
    let ended = command.args(arguments).stderr(Stdio::inherit()).output().unwrap();
    assert!(ended.status.success() || std::thread::panicking(), "{path} {arguments:?}: {ended:?}");
    String::from_utf8(ended.stdout).unwrap().trim().to_owned()
}

/// The program of a tool, which is installed on first use.
pub(crate) fn tool(name: &str) -> PathBuf {
    Path::new(&script(".ci/tools", &[name])).join(name)
}
