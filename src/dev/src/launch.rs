//! Start and stop of node processes.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use synod_api::{Host, node_options};
use tokio::process::{Child, ChildStdin};

use super::log::{self, LogCopier};
use super::settings::Settings;
use super::state::{GroupState, NodeState};
use super::{backup, etcd};

/// The command line and files of a node process.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    executable: PathBuf,
    arguments: Vec<OsString>,
    backup_variables: Vec<(String, String)>,
    log: PathBuf,
    pid: PathBuf,
    /// Prefix of log lines on the terminal, if they are printed.
    label: Option<String>,
}

impl Launch {
    pub(crate) fn new(settings: &Settings, group: &GroupState, node: &NodeState) -> Self {
        let key = group.key();
        let listen = |port| SocketAddr::new(settings.listen, port).to_string();
        let spec = &group.manifest.spec;
        let mut arguments = vec![OsString::from("node"), "--exit-with-parent".into(), "--in-set".into()];
        arguments.extend(spec.sets.map(|_| "--shared-state-limit".into()));
        let mut add = |name: &str, value: OsString| arguments.extend([name.into(), value]);
        add("--name", node.name.clone().into());
        add("--data-dir", settings.node_dir(&key, &node.name).into());
        add("--client-listen", listen(node.ports.client).into());
        add("--peer-listen", listen(node.ports.peer).into());
        add("--admin-listen", settings.admin_address(node.ports.admin).to_string().into());
        add("--metrics-listen", listen(node.ports.metrics).into());
        add("--client-address", settings.address(node.ports.client).into());
        add("--peer-address", settings.address(node.ports.peer).into());
        add("--balance-leaders", spec.balance_leaders.unwrap_or(true).to_string().into());
        let others = group.nodes.iter().filter(|other| other.name != node.name && group.sets().is_some());
        others.for_each(|other| add("--partition-addresses", settings.address(other.ports.client).into()));

        for (partition, port) in group.atomix_2019_ports() {
            add("--atomix-2019-listen", format!("{partition}={}", listen(port)).into());
        }
        let mut spec = spec.clone();
        let mut etcd_tls_dir = None;
        if let Some(etcd) = spec.etcd.as_mut().filter(|_| group.has_etcd(node)) {
            (*etcd, etcd_tls_dir) = etcd::effective(etcd, settings.etcd_tls_dir.as_deref());
        }
        // Not through `Host`, because a path need not be text.
        etcd_tls_dir.into_iter().for_each(|dir| add("--etcd-tls-dir", dir.into()));
        let host = Host {
            etcd_listen: group.has_etcd(node).then(|| listen(node.ports.etcd)),
            plain_text: true,
            ..Host::default()
        };
        arguments.extend(node_options(&spec, host).iter().map(|option| option.to_string().into()));
        let (namespace, name) = &key;
        let label = settings.verbose.then(|| format!("{namespace}/{name} {}", node.name));
        let (log, pid) = (settings.node_log(&key, &node.name), settings.node_pid(&key, &node.name));
        let backup_variables = backup::node_variables(settings, group);
        Self { executable: settings.executable.clone(), arguments, backup_variables, log, pid, label }
    }

    /// Starts the process. It exits when this process ends, because its standard input closes. It has its own process
    /// group, so that Ctrl-C in the terminal reaches only the supervisor.
    pub(crate) fn start(&self) -> io::Result<Process> {
        let mut child = backup::command(&self.executable, &self.backup_variables)
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let log = match child.stderr.take() {
            Some(source) => {
                let source = std::fs::File::from(source.into_owned_fd()?);
                Some(log::copy(source, &self.log, self.label.clone())?)
            }
            None => None,
        };
        let pid = child.id().map(|id| PidFile::write(&self.pid, id)).transpose()?;
        Ok(Process { lifeline: child.stdin.take(), child, log, pid })
    }
}

/// A running node process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) child: Child,
    /// The copier of its log.
    pub(crate) log: Option<LogCopier>,
    /// Standard input of the process, which exits when this is dropped. Nothing is written to it. It is taken out of
    /// `child`, because waiting for a child closes its standard input.
    pub(crate) lifeline: Option<ChildStdin>,
    pub(crate) pid: Option<PidFile>,
}

/// The file with the process ID. It is deleted when this is dropped.
#[derive(Debug)]
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    fn write(path: &Path, id: u32) -> io::Result<Self> {
        std::fs::write(path, format!("{id}\n"))?;
        Ok(Self(path.to_owned()))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // A file that cannot be deleted has a stale process ID, as after a crash.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Sends SIGTERM, so that the process shuts down cleanly.
pub(crate) fn terminate(child: &Child) {
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
    if let Some(pid) = pid {
        // An error means that the process has ended. The caller waits for its end anyway.
        let _ = kill_process(pid, Signal::TERM);
    }
}
