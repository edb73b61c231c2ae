//! The shell of a user, with `synod`, its kubectl plugin, and a context for the namespace of a test.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use synod_tests::running::binary;
use tempfile::TempDir;

use crate::datastore::without_kills;
use crate::kubectl::{Namespace, kubectl};
use crate::local::{CHECKOUT, tool};

pub(crate) struct Terminal(TempDir);

impl Terminal {
    pub(crate) fn new(namespace: &Namespace) -> Self {
        let terminal = Self(tempfile::tempdir().unwrap());
        let config = kubectl(&["config", "view", "--minify", "--flatten", "--output=json"]);
        let mut config: Value = serde_json::from_str(&config).unwrap();
        config["contexts"][0]["context"]["namespace"] = namespace.name.as_str().into();
        terminal.write("kubeconfig", &config.to_string());
        std::fs::create_dir(terminal.path("bin")).unwrap();
        for name in ["bin/synod", "bin/kubectl-synod"] {
            symlink(binary(), terminal.path(name)).unwrap();
        }
        terminal
    }

    /// One with copies of `charts` and `crds`, in which `helm` is the tool `helm` or `helm4`.
    pub(crate) fn with_helm(namespace: &Namespace, helm: &str) -> Self {
        let terminal = Self::new(namespace);
        symlink(tool(helm), terminal.path("bin/helm")).unwrap();
        terminal.run(&format!("cp -RL '{CHECKOUT}/charts' '{CHECKOUT}/crds' .; helm version --short"));
        terminal
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), content).unwrap();
    }

    #[track_caller]
    pub(crate) fn run(&self, commands: &str) {
        assert!(self.succeeds(commands), "one of these commands has failed:\n{commands}");
    }

    /// Runs commands until one fails. It prints them with their output.
    pub(crate) fn succeeds(&self, commands: &str) -> bool {
        let _paused = without_kills();
        let mut shell = Command::new("timeout");
        shell.args(["--verbose", "660", "bash", "-euxo", "pipefail", "-c", commands]);
        shell.env("PATH", format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap()));
        shell.env("KUBECONFIG", self.path("kubeconfig")).current_dir(self.0.path());
        shell.stdin(std::process::Stdio::null()).status().unwrap().success()
    }
}
