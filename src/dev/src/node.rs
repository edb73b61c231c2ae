//! One node: a process that is restarted when it exits, and whose status is polled.
//!
//! Two tasks run for each node. The runner starts the process, and restarts it with a growing delay. The poller reads
//! the status from the admin service several times per second.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use synod_controller::membership::AdminChannel;
use synod_proto::admin::v1::{Phase, StatusResponse};
use tokio::process::Child;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, sleep, timeout};

use super::console;
use super::launch::{Launch, Process, terminate};

/// Minimum and maximum delay before a process is restarted.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Running time after which the restart delay is reset.
const STABLE: Duration = Duration::from_secs(60);

/// Interval of status requests. It determines how soon a leader change is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Interval of status requests while a node does not respond yet.
const POLL_INTERVAL_STARTING: Duration = Duration::from_millis(20);

/// Timeout of a status request.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval of checks whether the data of a node was deleted.
const DATA_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Time for a clean shutdown, after which the process is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// An instruction to a node or a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Order {
    #[default]
    Run,
    /// Shut down cleanly.
    Stop,
    /// Kill the process.
    Kill,
}

/// The result of the last status request.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// Time of the request. Later changes might be missing in the status.
    pub(crate) requested_at: Instant,
    /// `None` if the node did not respond.
    pub(crate) status: Option<StatusResponse>,
}

/// A running node.
#[derive(Debug)]
pub(crate) struct Node {
    view: watch::Receiver<View>,
    order: watch::Sender<Order>,
    poll_now: Arc<Notify>,
    runner: JoinHandle<()>,
    poller: JoinHandle<()>,
}

impl Node {
    /// Starts a node. `group` has the form "namespace/name". `wake` is notified after every status request.
    pub(crate) fn start(
        name: &str,
        group: &str,
        launch: Launch,
        dir: PathBuf,
        channel: AdminChannel,
        wake: Arc<Notify>,
    ) -> Self {
        let order = watch::Sender::new(Order::Run);
        let views = watch::Sender::new(View { requested_at: Instant::now(), status: None });
        let process = watch::Sender::new(None);
        let poll_now = Arc::new(Notify::new());
        let poller =
            Poller { channel, process: process.subscribe(), views, poll_now: poll_now.clone(), wake };
        let view = poller.views.subscribe();
        let runner = Runner {
            label: format!("{name} of {group}"),
            group: group.to_owned(),
            launch,
            dir,
            order: order.subscribe(),
            view: view.clone(),
            process,
        };
        let (runner, poller) = (tokio::spawn(runner.run()), tokio::spawn(poller.run()));
        Self { view, order, poll_now, runner, poller }
    }

    /// Returns the result of the last status request.
    pub(crate) fn view(&self) -> View {
        self.view.borrow().clone()
    }

    /// Requests the status immediately.
    pub(crate) fn poll_now(&self) {
        self.poll_now.notify_one();
    }

    /// Stops polling. Returns the sender for the order to stop, and the task that ends with the process.
    pub(crate) fn into_runner(self) -> (watch::Sender<Order>, JoinHandle<()>) {
        self.poller.abort();
        (self.order, self.runner)
    }
}

/// Forwards the current order and all later orders to the tasks, until all tasks have ended.
pub(crate) async fn forward(
    tasks: impl Iterator<Item = (watch::Sender<Order>, JoinHandle<()>)>,
    mut order: watch::Receiver<Order>,
) {
    let (orders, tasks): (Vec<_>, Vec<_>) = tasks.unzip();
    let mut ended = join_all(tasks);
    loop {
        let now = *order.borrow_and_update();
        for each in &orders {
            each.send_replace(now);
        }
        tokio::select! {
            ended = &mut ended => {
                if ended.iter().any(Result::is_err) {
                    console::warn("a group or node did not stop cleanly");
                }
                return;
            }
            Ok(()) = order.changed() => {}
        }
    }
}

struct Poller {
    channel: AdminChannel,
    process: watch::Receiver<Option<u32>>,
    views: watch::Sender<View>,
    poll_now: Arc<Notify>,
    wake: Arc<Notify>,
}

impl Poller {
    async fn run(mut self) {
        loop {
            let runs = self.process.borrow_and_update().is_some();
            let requested_at = Instant::now();
            let status = if runs { self.channel.status(POLL_TIMEOUT).await.ok() } else { None };
            let pause = if status.is_none() && runs { POLL_INTERVAL_STARTING } else { POLL_INTERVAL };
            self.views.send_replace(View { requested_at, status });
            self.wake.notify_one();
            tokio::select! {
                () = sleep(pause) => {}
                () = self.poll_now.notified() => {}
                changed = self.process.changed() => if changed.is_err() { return },
            }
        }
    }
}

struct Runner {
    label: String,
    group: String,
    launch: Launch,
    dir: PathBuf,
    order: watch::Receiver<Order>,
    view: watch::Receiver<View>,
    /// The ID of the process while it runs.
    process: watch::Sender<Option<u32>>,
}

/// The reason why a process ended.
enum End {
    Stopped,
    DataDeleted,
    Exited(String),
}

impl Runner {
    async fn run(mut self) {
        let mut backoff = BACKOFF_MIN;
        let mut is_restart = false;
        while *self.order.borrow() == Order::Run {
            let started = Instant::now();
            let reason = match self.launch.start() {
                Err(error) => format!("failed to start: {error}"),
                Ok(process) => match self.supervise(process, is_restart).await {
                    End::Stopped => return,
                    End::DataDeleted => {
                        console::info(format_args!(
                            "{} lost its data; restarting it without data",
                            self.label
                        ));
                        continue;
                    }
                    End::Exited(reason) => reason,
                },
            };
            is_restart = true;
            if started.elapsed() > STABLE {
                backoff = BACKOFF_MIN;
            }
            console::warn(format_args!(
                "{} {reason}; restarting it in {} ms",
                self.label,
                backoff.as_millis()
            ));
            tokio::select! {
                () = sleep(backoff) => {}
                _ = self.order.changed() => {}
            }
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Supervises a process until it ends. After a restart, prints a message when the node responds.
    async fn supervise(&mut self, process: Process, mut is_restart: bool) -> End {
        let Process { mut child, log, lifeline, pid } = process;
        self.process.send_replace(child.id());
        let started = Instant::now();
        let (mut data_check, mut missing_since) = (interval(DATA_CHECK_INTERVAL), None);
        let end = loop {
            tokio::select! {
                exit = child.wait() => break End::Exited(describe(exit)),
                _ = self.order.changed() => {
                    self.stop(&mut child).await;
                    break End::Stopped;
                }
                _ = data_check.tick() => {}
            }
            let view = self.view.borrow().clone();
            let Some(status) = view.status.filter(|_| view.requested_at > started) else { continue };
            if std::mem::take(&mut is_restart) {
                console::info(format_args!("{} is running again", self.label));
            }
            missing_since = is_deleted(&self.dir, &self.group, &status)
                .then(|| missing_since.unwrap_or_else(Instant::now));
            // A status can be older than the node's own removal of a replica that has moved.
            let is_confirmed =
                |since| view.requested_at > since + DISCARD_TIME || !self.dir.join("lock").exists();
            if missing_since.is_some_and(is_confirmed) {
                // The process still has the deleted files open. Writes that it acknowledges would be lost when it
                // exits. An error means that it has already ended.
                let _ = child.kill().await;
                break End::DataDeleted;
            }
        };
        drop((lifeline, pid));
        self.process.send_replace(None);
        let last_line = match log {
            Some(log) => tokio::task::spawn_blocking(|| log.last_line()).await.unwrap_or_default(),
            None => String::new(),
        };
        match end {
            End::Exited(reason) if last_line.contains("error: ") => {
                End::Exited(format!("{reason} ({last_line})"))
            }
            end => end,
        }
    }

    async fn stop(&mut self, child: &mut Child) {
        if *self.order.borrow() == Order::Stop {
            terminate(child);
            tokio::select! {
                exit = timeout(STOP_TIMEOUT, child.wait()) => if exit.is_ok() { return },
                _ = self.order.changed() => {}
            }
        }
        // An error means that the process has ended.
        let _ = child.kill().await;
    }
}

/// How long a node can list a replica whose files it is removing.
const DISCARD_TIME: Duration = Duration::from_millis(500);

/// Describes how a process ended, as the end of a message.
fn describe(exit: std::io::Result<ExitStatus>) -> String {
    use std::os::unix::process::ExitStatusExt as _;
    match exit.map(|status| (status.code(), status.signal())) {
        Ok((Some(code), _)) => format!("exited with code {code}"),
        Ok((None, Some(signal))) => format!("was killed by signal {signal}"),
        Ok((None, None)) => "exited".to_owned(),
        Err(error) => format!("cannot be supervised: {error}"),
    }
}

/// Returns whether the data directory of the node, or of a replica that its status lists, was deleted.
fn is_deleted(dir: &Path, group: &str, status: &StatusResponse) -> bool {
    let is_missing = |path: PathBuf| matches!(path.try_exists(), Ok(false));
    let replicas = dir.join("replicas").join(group);
    let initialized = status
        .replicas
        .iter()
        .filter(|replica| replica.phase() != Phase::Uninitialized && !replica.is_damaged);
    let mut identities =
        initialized.map(|replica| replicas.join(replica.partition.to_string()).join("identity"));
    is_missing(dir.join("lock")) || identities.any(is_missing)
}

#[cfg(test)]
mod tests {
    use synod_proto::admin::v1::Replica;

    use super::*;

    #[test]
    fn is_deleted_detects_missing_files() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let replica =
            |partition, phase: Phase| Replica { partition, phase: phase as i32, ..Replica::default() };
        let status = |replicas| StatusResponse { replicas, ..StatusResponse::default() };
        let nothing = status(Vec::new());
        assert!(is_deleted(dir, "default/sample", &nothing));
        std::fs::write(dir.join("lock"), "").unwrap();
        assert!(!is_deleted(dir, "default/sample", &nothing));
        let running = status(vec![replica(0, Phase::Uninitialized), replica(1, Phase::Running)]);
        assert!(is_deleted(dir, "default/sample", &running));
        std::fs::create_dir_all(dir.join("replicas/default/sample/1")).unwrap();
        std::fs::write(dir.join("replicas/default/sample/1/identity"), "").unwrap();
        assert!(!is_deleted(dir, "default/sample", &running));
    }
}
