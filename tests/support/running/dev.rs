//! Groups that run in a `synod dev` process.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use serde::Deserialize;
use synod_client::controller::Controller;
use synod_client::{Client, Credentials};
use synod_harness::{DEADLINE, check, eventually, ports};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Host, binary, command};

/// A running `synod dev`. Dropping it kills the process, and its nodes end with it.
pub struct Dev {
    dir: PathBuf,
    child: Child,
    out: watch::Receiver<String>,
    err: watch::Receiver<String>,
}

/// The output and exit status of a process.
#[derive(Debug)]
pub struct Output {
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

/// The part of `state.yaml` with the running nodes and their ports.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    pub controller_port: u16,
    pub groups: Vec<Group>,
}

/// A group in `state.yaml`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Group {
    pub nodes: Vec<Node>,
    #[serde(default)]
    pub configurations: Vec<Configuration>,
}

/// The primary of a partition and its backups in `state.yaml`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Configuration {
    pub members: Vec<u64>,
}

/// A node in `state.yaml`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Node {
    pub name: String,
    pub ports: Ports,
}

/// The ports of a node.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Ports {
    pub client: u16,
    pub peer: u16,
    pub admin: u16,
    pub metrics: u16,
    pub etcd: u16,
}

/// A paused node. It continues on drop, so that it also ends after a failed test.
pub struct Paused(Pid);

impl Drop for Paused {
    fn drop(&mut self) {
        // The process might have been killed.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

impl Dev {
    /// Starts `synod dev` with this data directory. It reuses its previous ports, or chooses free ones.
    pub fn start(dir: &Path, arguments: &[&str]) -> Self {
        if dir.join("state.yaml").exists() {
            return Self::start_with_arguments(dir, arguments);
        }
        let base = format!("--port-base={}", ports::reserve_for(dir));
        Self::start_with_arguments(dir, &[&[base.as_str()], arguments].concat())
    }

    /// Starts `synod dev` with this data directory and exactly these arguments.
    pub fn start_with_arguments(dir: &Path, arguments: &[&str]) -> Self {
        Self::spawn(command(binary()), dir, arguments)
    }

    /// As [`Dev::start_with_arguments`], under `nohup`.
    pub fn start_without_hangup(dir: &Path, arguments: &[&str]) -> Self {
        let mut command = command("nohup");
        command.arg(binary());
        Self::spawn(command, dir, arguments)
    }

    /// As [`Dev::start`], with a limit on the open files of each process.
    pub fn start_with_open_files(max: u32, dir: &Path, arguments: &[&str]) -> Self {
        let mut command = command("sh");
        command.args(["-c", r#"ulimit -n "$0" && exec "$@""#, &max.to_string()]).arg(binary());
        let base = format!("--port-base={}", ports::reserve_for(dir));
        Self::spawn(command, dir, &[arguments, &[&base]].concat())
    }

    /// As [`Dev::start_with_arguments`], with a variable for all processes, as `NAME=VALUE`.
    pub fn start_with_variable(variable: &str, dir: &Path, arguments: &[&str]) -> Self {
        let mut command = command("env");
        command.arg(variable).arg(binary());
        Self::spawn(command, dir, arguments)
    }

    /// As [`Dev::start_with_arguments`], with the disk faults that the files in `faults` name; see `faulty_disk.c`.
    pub fn start_with_faults(faults: &Path, dir: &Path, arguments: &[&str]) -> Self {
        let mut command = command(binary());
        command.env("LD_PRELOAD", super::host::faulty_disk()).env("FAULTY_DISK", faults);
        Self::spawn(command, dir, arguments)
    }

    /// As [`Dev::start_with_arguments`], on an isolated host.
    pub fn start_on(host: &Host, dir: &Path, arguments: &[&str]) -> Self {
        let on_host = host.command(binary());
        let mut command = command(on_host.get_program());
        command.args(on_host.get_args());
        command.envs(on_host.get_envs().filter_map(|(name, value)| Some((name, value?))));
        Self::spawn(command, dir, arguments)
    }

    fn spawn(mut command: Command, dir: &Path, arguments: &[&str]) -> Self {
        // With many cores, the tests that run at once have more than the usual 1,024 open files.
        let limit = getrlimit(Resource::Nofile);
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
        command.arg("dev").arg("--data-dir").arg(dir).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (out, err) = (collect(child.stdout.take().unwrap()), collect(child.stderr.take().unwrap()));
        Self { dir: dir.to_owned(), child, out, err }
    }

    /// Starts `synod dev` and waits until all groups are ready.
    pub async fn ready(dir: &Path, arguments: &[&str]) -> Self {
        let dev = Self::start(dir, arguments);
        dev.wait_for_stdout("Press Ctrl-C to stop").await;
        dev
    }

    /// Starts a group with these fields in its `spec`, and waits until it is ready. Its files are below `dir`.
    pub async fn with_group(dir: &Path, name: &str, spec: &str, arguments: &[&str]) -> Self {
        let (file, head) = (dir.join("group.yaml"), "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup");
        std::fs::write(&file, format!("{head}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")).unwrap();
        Self::ready(&dir.join("data"), &[&[file.to_str().unwrap()], arguments].concat()).await
    }

    /// Waits for text on the standard output.
    pub async fn wait_for_stdout(&self, text: &str) {
        self.wait_for(self.out.clone(), text).await;
    }

    /// Waits for text on the standard error output.
    pub async fn wait_for_stderr(&self, text: &str) {
        self.wait_for(self.err.clone(), text).await;
    }

    async fn wait_for(&self, mut from: watch::Receiver<String>, text: &str) {
        let found = timeout(DEADLINE, from.wait_for(|from| from.contains(text))).await;
        let is_found = matches!(found, Ok(Ok(_)));
        assert!(
            is_found,
            "expected output \"{text}\" is missing:\n{}\n{}",
            *self.out.borrow(),
            *self.err.borrow()
        );
    }

    /// The standard output so far.
    pub fn stdout(&self) -> String {
        self.out.borrow().clone()
    }

    /// The process ID of the supervisor.
    pub fn pid(&self) -> Pid {
        Pid::from_raw(i32::try_from(self.child.id().unwrap()).unwrap()).unwrap()
    }

    /// Sends a signal to the supervisor.
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// Waits until the process ends.
    pub async fn ended(&mut self) -> Output {
        let ended = timeout(DEADLINE, async {
            let status = self.child.wait().await.unwrap();
            // The outputs end with the last process that holds the other end of the pipe.
            while self.out.changed().await.is_ok() {}
            while self.err.changed().await.is_ok() {}
            status
        });
        let ended = ended.await;
        let (out, err) = (self.out.borrow().clone(), self.err.borrow().clone());
        match ended {
            Ok(status) => Output { status, out, err },
            Err(_) => panic!("the process does not end:\n{out}\n{err}"),
        }
    }

    /// Stops everything gracefully. SIGINT would be ignored if a shell runs the tests in the background.
    pub async fn stop(mut self) -> Output {
        self.signal(Signal::TERM);
        self.ended().await
    }

    /// The running nodes and their ports.
    pub fn state(&self) -> State {
        let path = self.dir.join("state.yaml");
        serde_yaml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
    }

    /// The host:port of the controller.
    pub fn controller_address(&self) -> String {
        format!("127.0.0.1:{}", self.state().controller_port)
    }

    /// A client of the controller.
    pub fn controller(&self) -> Controller {
        Controller::new(&format!("http://{}", self.controller_address()), Credentials::None).unwrap()
    }

    /// A client for all groups.
    pub async fn client(&self) -> Client {
        let builder = Client::builder().controller(format!("http://{}", self.controller_address()));
        builder.request_timeout(DEADLINE).build().await.unwrap()
    }

    /// The directory of a group in the namespace `default`.
    pub fn group_dir(&self, group: &str) -> PathBuf {
        self.dir.join("default").join(group)
    }

    /// The process ID of a node, if it is running.
    pub fn node_pid(&self, group: &str, node: &str) -> Option<Pid> {
        let text = std::fs::read_to_string(self.group_dir(group).join(format!("{node}.pid"))).ok()?;
        Pid::from_raw(text.trim().parse().ok()?)
    }

    /// Pauses the process of a node.
    pub fn pause_node(&self, group: &str, node: &str) -> Paused {
        let pid = self.node_pid(group, node).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        Paused(pid)
    }

    /// Kills the process of a node and waits until it is restarted.
    pub async fn kill_node(&self, group: &str, node: &str) {
        let pid = self.node_pid(group, node).unwrap();
        kill_process(pid, Signal::KILL).unwrap();
        eventually("the node is restarted", async || {
            self.node_pid(group, node).is_some_and(|other| other != pid)
        })
        .await;
    }

    /// Deletes the data of a node and waits until it is a new member. Works once for each node.
    pub async fn replace_node(&self, group: &str, node: &str) {
        // Unlike a deletion, this is atomic while the node writes.
        std::fs::rename(self.group_dir(group).join(node), self.dir.join(format!("lost-{node}"))).unwrap();
        self.wait_for_stdout(&format!("{node} of default/{group} has caught up as a new member")).await;
    }

    /// Makes a node the leader of partition 0 of the only group, as soon as the node has caught up.
    pub async fn make_leader(&self, node: &str) {
        let mut command = command(binary());
        command.args(["member", "transfer-leadership", "--partition", "0", "--to", node]);
        command.env("SYNOD_CONTROLLER", self.controller_address());
        let transfer = async || check(command.output().await.unwrap(), |output| output.status.success());
        eventually("the node becomes the leader", transfer).await;
    }

    /// Repeats `round` while one node is killed as the leader, and another one loses its data as the leader.
    pub async fn during_leader_failures(
        &self,
        group: &str,
        [killed, replaced]: [&str; 2],
        mut round: impl AsyncFnMut(),
    ) {
        let is_over = AtomicBool::new(false);
        let failures = async {
            self.make_leader(killed).await;
            self.kill_node(group, killed).await;
            // This succeeds only after the node has caught up.
            self.make_leader(killed).await;
            self.make_leader(replaced).await;
            self.replace_node(group, replaced).await;
            is_over.store(true, Ordering::Relaxed);
        };
        round().await;
        let rounds = async {
            while !is_over.load(Ordering::Relaxed) {
                round().await;
            }
            round().await;
        };
        tokio::join!(failures, rounds);
    }

    /// Waits until the controller reports that a group is ready.
    pub async fn group_is_ready(&self, group: &str) -> synod_client::controller::Group {
        let controller = self.controller();
        let ready = async || check(controller.group("default", group).await.unwrap(), |now| now.ready);
        eventually("the group is ready", ready).await
    }
}

/// Whether a process is running. Zombie processes do not count.
pub fn is_running(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    stat.is_ok_and(|stat| !stat.rsplit(')').next().unwrap_or_default().trim_start().starts_with('Z'))
}

/// Collects the output of a process line by line.
fn collect(source: impl AsyncRead + Send + Unpin + 'static) -> watch::Receiver<String> {
    let (sender, receiver) = watch::channel(String::new());
    tokio::spawn(async move {
        let mut lines = BufReader::new(source).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            sender.send_modify(|text| {
                text.push_str(&line);
                text.push('\n');
            });
        }
    });
    receiver
}
