//! Nodes and other servers as processes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::ports::reserve_for;
use crate::{Addresses, GroupOf, Place, TestNode};

/// Number of lines of a log that a failed test prints.
const LOG_LINES: usize = 40;

/// A group whose nodes are `synod node` processes.
pub type ProcessGroup = GroupOf<NodeProcess>;

/// A server. Dropping it kills it, and prints the end of its log if the test has failed.
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a command, and appends its standard error output to `log`. Its standard input ends with the test process.
    pub fn spawn(command: &mut Command, log: PathBuf) -> Self {
        let file = File::options().create(true).append(true).open(&log).unwrap();
        let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(file).spawn();
        Self { child: child.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}")), log }
    }

    /// The process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process has ended.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }
}

impl Drop for Process {
    #[allow(clippy::print_stdout, reason = "the output of a failed test")]
    fn drop(&mut self) {
        // The process might have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let text = fs::read_to_string(&self.log).unwrap_or_default();
            let end: Vec<_> = text.lines().skip(text.lines().count().saturating_sub(LOG_LINES)).collect();
            println!("-- last lines of {}:\n{}", self.log.display(), end.join("\n"));
        }
    }
}

/// How to run a node.
pub struct NodeCommand {
    /// The command up to the word `node`. Defaults to the `synod` in the path.
    pub program: Command,
    /// The name, the directories and the ports.
    pub place: Place,
    /// Additional arguments.
    pub arguments: Vec<String>,
}

/// A running `synod node`. It ends as in a crash.
pub struct NodeProcess {
    /// The process. It might not listen yet.
    pub process: Process,
    listen: Addresses,
}

impl NodeProcess {
    /// Starts a node.
    pub fn spawn(NodeCommand { mut program, place, arguments }: NodeCommand) -> Self {
        let Addresses { client, peer, admin } = place.listen;
        program
            .args(["node", "--exit-with-parent", "--name", &place.name, "--data-dir"])
            .arg(&place.data_dir);
        let metrics = (admin.ip(), 0).into();
        let ports = [("client", client), ("peer", peer), ("admin", admin), ("metrics", metrics)];
        program.args(ports.map(|(port, address)| format!("--{port}-listen={address}")));
        if place.tls_dir.is_none() {
            program.env("SYNOD_PLAIN_TEXT", "true");
        }
        program.args(place.tls_dir.map(|dir| format!("--tls-dir={}", dir.display()))).args(arguments);
        Self {
            process: Process::spawn(&mut program, place.data_dir.with_extension("log")),
            listen: place.listen,
        }
    }
}

impl TestNode for NodeProcess {
    type Config = NodeCommand;

    fn config(mut place: Place) -> NodeCommand {
        if place.listen.client.port() == 0 {
            let (ip, first) = (place.listen.client.ip(), reserve_for(&place.data_dir));
            let [client, peer, admin] = [0, 1, 2].map(|offset| (ip, first + offset).into());
            place.listen = Addresses { client, peer, admin };
        }
        NodeCommand { program: Command::new("synod"), place, arguments: Vec::new() }
    }

    async fn launch(command: NodeCommand) -> Self {
        Self::spawn(command)
    }

    fn addresses(&self) -> Addresses {
        self.listen
    }

    async fn end(self) {
        drop(self);
    }
}
