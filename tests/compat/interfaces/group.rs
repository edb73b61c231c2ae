//! A group with one replica, which runs in `synod dev` of the program that is being described.

use std::process::Stdio;

use serde_json::Value;
use synod_tests::interface::{program, sources};
use synod_tests::running::Dev;
use tempfile::TempDir;
use tokio::process::Command;

pub(super) struct Group {
    /// Ends the processes before the directory is deleted.
    _dev: Dev,
    /// The content of `state.yaml`, whose fields differ between releases.
    state: Value,
    dir: TempDir,
}

impl Group {
    /// Starts the group. It serves etcd clients if the program can.
    pub(super) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let crd = std::fs::read_to_string(sources().join("crds/partitiongroups.yaml")).unwrap();
        let etcd = if crd.contains(" etcd:") { ", etcd: {}" } else { "" };
        let (file, data) = (dir.path().join("group.yaml"), dir.path().join("data"));
        let head = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}";
        std::fs::write(&file, format!("{head}\nspec: {{partitions: 1, replicas: 1{etcd}}}\n")).unwrap();
        let dev = Dev::start_program(&program(), &data, &["--ports", "auto", file.to_str().unwrap()]);
        dev.wait_for_stdout("Ctrl-C").await;
        let state = serde_yaml::from_str(&std::fs::read_to_string(data.join("state.yaml")).unwrap()).unwrap();
        Self { _dev: dev, state, dir }
    }

    /// A port of the node, if it has one with this name.
    pub(super) fn port(&self, name: &str) -> Option<u64> {
        self.state["groups"][0]["nodes"][0]["ports"][name].as_u64()
    }

    /// A client command that prints JSON. `synod` among the arguments is the program itself.
    pub(super) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(program());
        command.args(arguments.split(' ').map(|word| if word == "synod" { program() } else { word.into() }));
        self.prepare(command)
    }

    /// A shell in which `synod` is such a command.
    pub(super) fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("synod() {{ \"$0\" \"$@\"; }}; {script}")]).arg(program());
        self.prepare(command)
    }

    fn prepare(&self, mut command: Command) -> Command {
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH"));
        command.env("SYNOD_CONTROLLER", format!("http://127.0.0.1:{}", self.state["controllerPort"]));
        command.env("SYNOD_OUTPUT", "json").env("SYNOD_TIMEOUT", "90s");
        command.current_dir(self.dir.path()).stdin(Stdio::null()).kill_on_drop(true);
        command
    }
}
