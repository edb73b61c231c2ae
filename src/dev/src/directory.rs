//! The running groups. The controller service lists, creates and deletes them here.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use synod_api::v1alpha1::{PartitionGroup, VolumePolicy};
use synod_controller::service::{Directory, GroupKey, Groups};
use synod_types::{Error, ErrorCode};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;

use super::deleted::{save_state, set_aside};
use super::group::{Group, Shared};
use super::manifests::unsupported;
use super::merge::accept;
use super::node::{Order, forward};
use super::state::{GroupState, Origin, key_of};
use super::{console, ports};

/// The groups that this supervisor runs.
#[derive(Debug)]
pub(crate) struct LocalDirectory {
    shared: Arc<Shared>,
    running: Mutex<BTreeMap<GroupKey, Running>>,
}

#[derive(Debug)]
struct Running {
    order: watch::Sender<Order>,
    task: JoinHandle<()>,
}

impl LocalDirectory {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, running: Mutex::default() }
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Starts a group that is in the state file.
    pub(crate) async fn start(&self, key: &GroupKey) -> anyhow::Result<()> {
        let mut running = self.running.lock().await;
        self.start_locked(&mut running, key)
    }

    fn start_locked(&self, running: &mut BTreeMap<GroupKey, Running>, key: &GroupKey) -> anyhow::Result<()> {
        let state = self.shared.state.get().group(key).cloned().context("the group is not in state.yaml")?;
        let group = Group::start(self.shared.clone(), state)?;
        let order = watch::Sender::new(Order::Run);
        let task = tokio::spawn(group.run(order.subscribe()));
        running.insert(key.clone(), Running { order, task });
        Ok(())
    }

    /// Stops all groups. Returns when all their processes have ended.
    pub(crate) async fn stop_all(&self, order: watch::Receiver<Order>) {
        let running = std::mem::take(&mut *self.running.lock().await);
        forward(running.into_values().map(|Running { order, task }| (order, task)), order).await;
    }

    async fn create(&self, group: &PartitionGroup) -> anyhow::Result<()> {
        let mut running = self.running.lock().await;
        let (key, settings) = (key_of(group), &self.shared.settings);
        let mut state = self.shared.state.get();
        if state.group(&key).is_some() {
            let message = format!("group {}/{} already exists", key.0, key.1);
            return Err(Error::new(ErrorCode::AlreadyExists, message).into());
        }
        if let Some(problem) = unsupported(group) {
            return Err(Error::new(ErrorCode::Invalid, problem.to_string()).into());
        }
        accept(&mut state, settings, Origin::Api, group)?;
        if let Some(group) = state.group(&key) {
            check_ports(settings.listen, group, "stop that program").await?;
        }
        set_aside(settings, &key)?;
        let notes = self.shared.state.update(|remembered| {
            accept(remembered, settings, Origin::Api, group)?;
            remembered.move_metrics_ports(settings.listen, &key)
        })?;
        notes.into_iter().for_each(console::info);
        console::info(format_args!("created group {}/{}", key.0, key.1));
        self.start_locked(&mut running, &key)
    }

    async fn delete(&self, key: &GroupKey) -> anyhow::Result<()> {
        let mut running = self.running.lock().await;
        let known = self.shared.state.get().group(key).cloned();
        let (Some(Running { order, task }), Some(known)) = (running.remove(key), known) else {
            let message = format!("group {}/{} not found", key.0, key.1);
            return Err(Error::new(ErrorCode::NotFound, message).into());
        };
        order.send_replace(Order::Stop);
        task.await.context("the group did not stop cleanly")?;
        self.shared.catalog.remove(&key.0, &key.1);
        self.shared.observed.remove(key);
        if let Some(last) = self.shared.state.get().group(key) {
            save_state(&self.shared.settings, last)?;
        }
        self.shared.state.update(|state| {
            state.groups.retain(|group| group.key() != *key);
            Ok(())
        })?;
        let moved_to = set_aside(&self.shared.settings, key)?;
        let data = match moved_to {
            Some(dir) if known.manifest.spec.storage.when_deleted == VolumePolicy::Delete => {
                tokio::fs::remove_dir_all(&dir).await.context("cannot delete the data of the group")?;
                "its data was deleted".to_owned()
            }
            Some(dir) => format!("to bring it back, restart with: synod dev --restore \"{}\"", dir.display()),
            None => "it had no data".to_owned(),
        };
        console::info(format_args!("deleted group {}/{}; {data}", key.0, key.1));
        Ok(())
    }
}

/// Checks that the ports of a group's nodes are free. `advice` ends the message if one is not.
pub(crate) async fn check_ports(
    listen: std::net::IpAddr,
    group: &GroupState,
    advice: &str,
) -> anyhow::Result<()> {
    let (namespace, name) = group.key();
    for node in &group.nodes {
        for (port, purpose) in node.ports.purposes() {
            if port == node.ports.etcd && !group.has_etcd(node) {
                continue;
            }
            if let Err(error) = ports::await_free(listen, port).await {
                let purpose = format!("{purpose} of {} of group {namespace}/{name}", node.name);
                anyhow::bail!(ports::bind_error(listen, port, &purpose, &error, advice));
            }
        }
        if !group.configurations.is_empty() {
            // The node of a killed supervisor can still have this port. If it stays in use, it moves.
            let _ = ports::await_free(listen, node.ports.metrics).await;
        }
    }
    for (partition, port) in group.atomix_2019_ports() {
        if let Err(error) = ports::await_free(listen, port).await {
            let purpose = format!("Atomix clients of partition {partition} of group {namespace}/{name}");
            anyhow::bail!(ports::bind_error(listen, port, &purpose, &error, advice));
        }
    }
    Ok(())
}

/// Converts an error for the controller service. Errors of this host become [`ErrorCode::Unavailable`].
fn service_error(error: anyhow::Error) -> Error {
    error.downcast().unwrap_or_else(|error| Error::new(ErrorCode::Unavailable, format!("{error:#}")))
}

impl Directory for LocalDirectory {
    fn groups(&self) -> watch::Receiver<Groups> {
        self.shared.catalog.subscribe()
    }

    async fn create_group(&self, group: PartitionGroup) -> Result<(), Error> {
        self.create(&group).await.map_err(service_error)
    }

    async fn delete_group(&self, namespace: &str, name: &str) -> Result<(), Error> {
        self.delete(&(namespace.to_owned(), name.to_owned())).await.map_err(service_error)
    }
}
