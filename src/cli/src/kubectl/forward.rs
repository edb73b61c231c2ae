//! One `kubectl port-forward` for each address that a client uses.
//!
//! A process starts on first use, and again after it has ended, for example with its pod. Threads read its output, because
//! clients connect from several runtimes.

use std::collections::HashMap;
use std::io::{self, BufRead as _, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use parking_lot::Mutex;
use synod_types::{CONTROLLER_SERVICE, check_label};
use tokio::sync::watch;

use super::cluster::{Cluster, failure_of};
use crate::exit::{Exit, Failure};

/// Maximum number of processes.
const PROCESSES_MAX: usize = 128;

/// Time for which the failure of a start is repeated, because clients retry much faster than kubectl starts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs kubectl until standard input closes, so that it ends with this process, even after SIGKILL. `kill 0` signals the
/// process group, which contains only these processes.
const UNTIL_INPUT_CLOSES: &str =
    r#"exec 3<&0; (read -r _ <&3; kill 0) >/dev/null 2>&1 & exec kubectl "$@" </dev/null 3<&- 2>&1"#;

/// The state of a process: starting, listening, or ended. The channel closes when another process can start.
type State = Option<Result<SocketAddr, Failure>>;

/// What kubectl forwards to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Destination {
    pub(super) namespace: String,
    /// `pod/NAME` or `service/NAME`.
    pub(super) object: String,
    pub(super) port: u16,
}

impl Destination {
    /// Returns the destination for the name of the controller's Service, or for that of a replica's pod.
    pub(super) fn of(host: &str, port: u16) -> Option<Self> {
        let (kind, name, namespace) = match host.split('.').collect::<Vec<_>>().as_slice() {
            [CONTROLLER_SERVICE, namespace] => ("service", CONTROLLER_SERVICE, *namespace),
            [pod, _, namespace, "svc", ..] => ("pod", *pod, *namespace),
            _ => return None,
        };
        check_label("name", name).and(check_label("namespace", namespace)).ok()?;
        Some(Self { namespace: namespace.to_owned(), object: format!("{kind}/{name}"), port })
    }

    pub(super) fn is_service(&self) -> bool {
        self.object.starts_with("service/")
    }
}

/// The running processes.
pub(super) struct Processes {
    pub(super) cluster: Cluster,
    running: Mutex<HashMap<Destination, watch::Receiver<State>>>,
}

impl Processes {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self { cluster, running: Mutex::default() }
    }

    /// Returns the local address for a destination, if its process already listens.
    pub(super) fn address(&self, destination: &Destination) -> Option<SocketAddr> {
        let state: State = self.running.lock().get(destination)?.borrow().clone();
        state?.ok()
    }

    /// Returns the local address for a destination, as soon as its process listens.
    pub(super) async fn open(&self, destination: Destination) -> Result<SocketAddr, Failure> {
        let mut state = self.start(destination)?;
        let started = state.wait_for(Option::is_some).await.ok().and_then(|state| State::clone(&state));
        started.unwrap_or_else(|| Err(failure_of("")))
    }

    fn start(&self, destination: Destination) -> Result<watch::Receiver<State>, Failure> {
        let mut running = self.running.lock();
        running.retain(|_, state| state.has_changed().is_ok());
        if let Some(state) = running.get(&destination) {
            return Ok(state.clone());
        }
        if running.len() >= PROCESSES_MAX {
            let message = format!("`kubectl synod` connects to at most {PROCESSES_MAX} pods");
            return Err(Failure::usage(message).hint("run this command in a pod"));
        }
        let mut command = Command::new("sh");
        command.args(["-c", UNTIL_INPUT_CLOSES, "sh"]).args(self.cluster.options());
        command.args(["port-forward", "--address=127.0.0.1", "--namespace", &destination.namespace]);
        command.arg(&destination.object).arg(format!(":{}", destination.port));
        let (sender, state) = watch::channel(None);
        std::thread::spawn(move || {
            let failure = supervise(command, &sender)
                .unwrap_or_else(|error| Failure::new(Exit::FAULT, format!("cannot run kubectl: {error}")));
            let has_started = sender.send_replace(Some(Err(failure))).is_some();
            if !has_started {
                std::thread::sleep(RETRY_INTERVAL);
            }
        });
        running.insert(destination, state.clone());
        Ok(state)
    }
}

/// Runs a process and publishes its address. Returns why it has ended.
fn supervise(mut command: Command, state: &watch::Sender<State>) -> io::Result<Failure> {
    // In its own process group: after Ctrl-C, a command still needs its connections, for example to release a lock.
    let mut child = command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut last = String::new();
    for line in child
        .stdout
        .take()
        .into_iter()
        .flat_map(|output| BufReader::new(output).lines().map_while(Result::ok))
    {
        let address =
            line.strip_prefix("Forwarding from ").and_then(|rest| rest.split(' ').next()?.parse().ok());
        match address {
            Some(address) => drop(state.send_replace(Some(Ok(address)))),
            None => last = line,
        }
    }
    // This closes standard input.
    child.wait()?;
    Ok(failure_of(&last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_cluster_are_forwarded() {
        let of = |host| Destination::of(host, 1).map(|it| format!("{} {}", it.namespace, it.object));
        assert_eq!(of("synod-controller.synod-system").unwrap(), "synod-system service/synod-controller");
        assert_eq!(of("a-p0-1.a-p0-peers.shop.svc").unwrap(), "shop pod/a-p0-1");
        assert_eq!(of("a-p0-1.a-p0-peers.shop.svc.cluster.local").unwrap(), "shop pod/a-p0-1");
        for host in ["127.0.0.1", "localhost", "node.example.com", "a.b.--context=c.svc"] {
            assert_eq!(of(host), None, "{host}");
        }
    }
}
