//! The web console of `synod dev`. It shows each group with a status like the one that the operator writes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{
    BackupStatus, PartitionGroup, PartitionGroupStatus, PartitionPhase, PartitionStatus, RestoreStatus,
    RestoredFrom, SetsStatus,
};
use synod_console::{Console, Source};
use synod_controller::decide::usage::Usage;
use synod_controller::membership::{Observation, Replica, Step, has_quorum};
use synod_controller::service::{Access, GroupKey, PartitionView};
use synod_controller::{backup, decide};
use synod_proto::admin::v1::StatusResponse;
use synod_proto::controller::v1 as wire;
use tokio::net::TcpListener;

use super::console;
use super::directory::LocalDirectory;
use super::state::GroupState;

/// Serves the console, and returns its address. A port in use does not stop `synod dev`: the console takes another one.
pub(crate) async fn start(directory: &Arc<LocalDirectory>) -> Option<String> {
    let (settings, state) = (&directory.shared().settings, directory.shared().state.get());
    let bind = |port| TcpListener::bind(SocketAddr::new(settings.listen, port));
    // The nodes might not have opened their ports yet.
    let wanted = settings.console_port.unwrap_or_else(|| state.ports.console());
    let first = if state.taken().contains(&wanted) { 0 } else { wanted };
    let bound = match bind(first).await {
        Ok(listener) => Ok(listener),
        Err(_) => bind(0).await,
    };
    let (port, listener) = bound
        .and_then(|listener| Ok((listener.local_addr()?.port(), listener)))
        .inspect_err(|error| console::warn(format_args!("cannot start the web console: {error}")))
        .ok()?;
    if settings.console_port.is_some_and(|wanted| wanted != 0 && wanted != port) {
        console::warn(format_args!(
            "cannot use --console-port {wanted}: the web console has port {port} instead"
        ));
    }
    let source = LocalGroups(directory.clone());
    tokio::spawn(Console::new(directory.clone(), Access::open(), source).serve(listener));
    Some(settings.address(port))
}

/// The last observation and the next step of each partition.
type Partitions = [(Observation, Step)];

/// What is known about a group in addition to its entry in the catalog.
#[derive(Debug)]
struct Details {
    partitions: Box<Partitions>,
    usages: Vec<Usage>,
    backup: Option<(BackupStatus, Condition)>,
    sets: Option<SetsStatus>,
}

/// The details of the running groups.
#[derive(Debug, Default)]
pub(crate) struct Observed(Mutex<BTreeMap<GroupKey, Arc<Details>>>);

impl Observed {
    /// `nodes` has the name and the status of each node that responds.
    pub(crate) fn publish<'a>(
        &self,
        group: &GroupState,
        partitions: &[PartitionView<'_>],
        (usages, sets): (Vec<Usage>, Option<SetsStatus>),
        nodes: impl Iterator<Item = (&'a String, StatusResponse)>,
    ) {
        let before = self.all().get(&group.key()).cloned();
        let earlier = before.as_ref().and_then(|before| Some(&before.backup.as_ref()?.0));
        let has_backup = group.manifest.spec.backup.is_some();
        let backup = has_backup.then(|| backup_status(group, partitions, &nodes.collect(), earlier));
        let partitions = partitions.iter().map(|view| (view.observation.clone(), view.step.clone()));
        self.all().insert(
            group.key(),
            Arc::new(Details { partitions: partitions.collect(), usages, backup, sets }),
        );
    }

    pub(crate) fn remove(&self, key: &GroupKey) {
        self.all().remove(key);
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<GroupKey, Arc<Details>>> {
        self.0.lock()
    }
}

struct LocalGroups(Arc<LocalDirectory>);

impl LocalGroups {
    /// `None` if the group does not run.
    fn with_status(&self, state: &GroupState) -> Option<Arc<PartitionGroup>> {
        let (shared, key) = (self.0.shared(), state.key());
        let group = shared.catalog.subscribe().borrow().get(&key)?.clone();
        let details = shared.observed.all().get(&key)?.clone();
        let observed = &details.partitions;
        let partitions = group.partitions.iter().zip(observed.iter()).map(|(partition, (observation, _))| {
            partition_status(partition, observation, state.bootstrapped.contains_key(&partition.id))
        });
        let mut manifest = state.manifest.clone();
        let status = manifest.status.insert(PartitionGroupStatus::default());
        status.partitions = partitions.collect();
        status.sets.clone_from(&details.sets);
        status.restore = group.restore.clone().map(|it| RestoreStatus::new(it.percent, it.failure));
        status.count(state.manifest.spec.partitions);
        status.conditions = group_conditions(state, &group, &status.partitions, &details);
        status.conditions.extend(storage_conditions(&details));
        let (backup, backed_up) = details.backup.clone().unzip();
        status.backup = backup;
        status.conditions.extend(backed_up);
        status.restored_from =
            state.restore().map(|restore| RestoredFrom::new(restore.id.clone(), restore.time()));
        Some(Arc::new(manifest))
    }
}

impl Source for LocalGroups {
    fn groups(&self) -> Vec<Arc<PartitionGroup>> {
        self.0.shared().state.get().groups.iter().filter_map(|state| self.with_status(state)).collect()
    }

    fn group(&self, key: &GroupKey) -> Option<Arc<PartitionGroup>> {
        self.with_status(self.0.shared().state.get().group(key)?)
    }

    fn metrics_addresses(&self, key: &GroupKey) -> Vec<String> {
        let (settings, state) = (&self.0.shared().settings, self.0.shared().state.get());
        let nodes = state.group(key).into_iter().flat_map(|group| &group.nodes);
        nodes.map(|node| settings.address(node.ports.metrics)).collect()
    }
}

fn partition_status(
    partition: &wire::Partition,
    observation: &Observation,
    is_bootstrapped: bool,
) -> PartitionStatus {
    let is_waiting = observation.nodes.iter().all(|node| matches!(node.replica, Replica::Waiting { .. }));
    let phase = match partition.leader {
        1.. => PartitionPhase::Serving,
        0 if !is_bootstrapped || is_waiting => PartitionPhase::Bootstrapping,
        0 if has_quorum(observation) => PartitionPhase::Electing,
        0 => PartitionPhase::QuorumLost,
    };
    let mut status = PartitionStatus::default();
    status.id = partition.id;
    status.phase = phase;
    status.leader = (partition.leader != 0).then(|| partition.leader.to_string());
    status.term = partition.term;
    status.members = partition.members.iter().map(decide::status::member).collect();
    status
}

fn backup_status(
    group: &GroupState,
    partitions: &[PartitionView<'_>],
    nodes: &BTreeMap<&String, StatusResponse>,
    earlier: Option<&BackupStatus>,
) -> (BackupStatus, Condition) {
    let leaders = (0..).zip(partitions).map(|(id, partition): (u32, _)| {
        let node = nodes.get(&partition.observation.leader()?.0.name)?;
        node.replicas.iter().find(|replica| replica.partition == id)?.backup.as_ref()
    });
    let leaders: Vec<_> = leaders.collect();
    // With an earlier status, the end of the window would move only once a minute.
    let earlier = earlier.filter(|_| leaders.contains(&None));
    let status = backup::status::of(&super::backup::id(group), &leaders, None, earlier);
    let decided = super::backup::decided_id(group);
    let (is_true, reason, message) = backup::status::condition(&leaders, &status, None, decided);
    (status, condition(conditions::BACKED_UP, is_true, reason, &message))
}

fn group_conditions(
    state: &GroupState,
    group: &wire::Group,
    partitions: &[PartitionStatus],
    Details { partitions: observed, usages, .. }: &Details,
) -> Vec<Condition> {
    let is_any = |phase| partitions.iter().any(|partition| partition.phase == phase);
    let is_any_step = |fits: fn(&Step) -> bool| observed.iter().any(|(_, step)| fits(step));
    let mut replicas =
        observed.iter().flat_map(|(observation, _)| &observation.nodes).map(|node| &node.replica);
    let has_no_quorum = is_any(PartitionPhase::QuorumLost);
    let reason = if group.ready {
        reasons::RECONCILED
    } else if has_no_quorum && is_any_step(Step::is_stuck) {
        reasons::MAJORITY_LOST
    } else if has_no_quorum {
        reasons::NO_QUORUM
    } else if replicas.any(|replica| matches!(replica, Replica::Failed { .. } | Replica::Stalled { .. })) {
        reasons::MEMBERS_FAILED
    } else if let Some(reason) = observed.iter().find_map(|(_, step)| step.restore_obstacle()) {
        reason
    } else if is_any(PartitionPhase::Bootstrapping) {
        if state.manifest.spec.bootstrap.is_some() || state.restore().is_some() {
            reasons::RESTORING
        } else {
            reasons::BOOTSTRAPPING
        }
    } else if is_any(PartitionPhase::Electing) {
        reasons::NO_LEADER
    } else if group.sets.as_ref().is_some_and(|sets| sets.moving > 0) {
        reasons::MOVING
    } else if is_any_step(|step| matches!(step, Step::Act { .. })) {
        reasons::SCALING
    } else if decide::status::lost_data(usages.iter()).is_some() {
        reasons::DATA_LOST
    } else {
        reasons::MEMBERS_MISSING
    };
    let quorum_reason = if has_no_quorum { reason } else { reasons::RECONCILED };
    vec![
        condition(conditions::READY, group.ready, reason, &group.message),
        condition(
            conditions::QUORUM_LOST,
            has_no_quorum,
            quorum_reason,
            if has_no_quorum { &group.message } else { "" },
        ),
        state_pressure(observed),
    ]
}

fn state_pressure(observed: &Partitions) -> Condition {
    let (reason, message) = decide::status::state_pressure(observed.iter().map(|(it, _)| (it, None)));
    condition(conditions::STATE_PRESSURE, reason != reasons::RECONCILED, reason, &message)
}

fn storage_conditions(Details { partitions, usages, .. }: &Details) -> impl Iterator<Item = Condition> {
    let (reason, message) = decide::status::storage_pressure(partitions.iter().map(|(it, _)| it).zip(usages));
    let pressure = condition(conditions::STORAGE_PRESSURE, reason != reasons::RECONCILED, reason, &message);
    let lost = decide::status::lost_data(usages.iter());
    [pressure]
        .into_iter()
        .chain(lost.map(|lost| condition(conditions::DEGRADED, true, reasons::DATA_LOST, &lost)))
}

fn condition(name: &str, is_true: bool, reason: &str, message: &str) -> Condition {
    Condition {
        type_: name.to_owned(),
        status: if is_true { "True" } else { "False" }.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        // The console shows this as unknown.
        last_transition_time: Time(Timestamp::UNIX_EPOCH),
        observed_generation: None,
    }
}
