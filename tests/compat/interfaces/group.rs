//! A group with one replica, which runs in `synod dev`.

use std::process::Stdio;

use serde_json::Value;
use synod_tests::running::{Dev, binary};
use tempfile::TempDir;
use tokio::process::Command;

pub(super) struct Group {
    /// Ends the processes before the directory is deleted.
    _dev: Dev,
    /// The content of `state.yaml`.
    state: Value,
    dir: TempDir,
}

impl Group {
    pub(super) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (file, data) = (dir.path().join("group.yaml"), dir.path().join("data"));
        let head = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}";
        std::fs::write(&file, format!("{head}\nspec: {{partitions: 1, replicas: 1}}\n")).unwrap();
        let dev = Dev::start_with_arguments(&data, &["--ports", "auto", file.to_str().unwrap()]);
        dev.wait_for_stdout("Ctrl-C").await;
        let state = serde_yaml::from_str(&std::fs::read_to_string(data.join("state.yaml")).unwrap()).unwrap();
        Self { _dev: dev, state, dir }
    }

    pub(super) fn admin_port(&self) -> u64 {
        self.state["groups"][0]["nodes"][0]["ports"]["admin"].as_u64().unwrap()
    }

    /// A shell in which `synod` is a client of the group that prints JSON.
    pub(super) fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("synod() {{ \"$0\" \"$@\"; }}; {script}")]).arg(binary());
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH"));
        command.env("SYNOD_CONTROLLER", format!("http://127.0.0.1:{}", self.state["controllerPort"]));
        command.env("SYNOD_OUTPUT", "json").env("SYNOD_TIMEOUT", "90s");
        command.current_dir(self.dir.path()).stdin(Stdio::null()).kill_on_drop(true);
        command
    }
}
