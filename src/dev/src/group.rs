//! One group: its nodes, and the loop that reconciles its members with the spec.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use synod_api::v1alpha1::{PartitionGroupSpec, ProtocolType, SetsStatus, VolumePolicy};
use synod_controller::backup::Restores;
use synod_controller::decide::limits::volume;
use synod_controller::decide::stalls::Stalls;
use synod_controller::decide::usage::Usage;
use synod_controller::decide::{bootstrap, limits};
use synod_controller::membership::{
    Action, AdminChannel, BootstrapConfiguration, Node as SeenNode, Nodes, Observation, Replica, Step,
    can_decommission, carry_out, is_rejection, plan_up_to, register, with_limits,
};
use synod_controller::service::{Catalog, GroupView, PartitionView};
use synod_controller::sets::{self, Layout, Placement, SetNode};
use synod_node::SystemClock;
use synod_proto::controller::v1 as wire;
use synod_types::{Clock as _, Error, PartitionId, slot_count};
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep};

use super::backup::Backups;
use super::console;
use super::launch::Launch;
use super::node::{Node, Order, View, forward};
use super::notices::Notices;
use super::removed::{dispose, is_redundant};
use super::settings::Settings;
use super::state::{GroupState, NodeState, StateFile};
use super::web_console::Observed;

/// Time to wait before a failed step is planned again.
const RETRY: Duration = Duration::from_millis(200);

/// Rejected steps double the delay, up to this number: 51 seconds.
const REJECTIONS_MAX: u32 = 8;

/// State that all groups share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) state: StateFile,
    pub(crate) catalog: Catalog,
    pub(crate) observed: Observed,
}

/// A running group.
pub(crate) struct Group {
    shared: Arc<Shared>,
    /// The part of `state.yaml` for this group.
    state: GroupState,
    /// The name for messages, "namespace/name".
    label: String,
    nodes: BTreeMap<String, Node>,
    admin: Nodes,
    partitions: Vec<Partition>,
    steps: JoinSet<(PartitionId, Result<(), Error>)>,
    wake: Arc<Notify>,
    notices: Notices,
    backups: Backups,
    restores: Restores,
    /// Set if the group has sets.
    layout: Option<Layout>,
    sets: Option<SetsStatus>,
}

/// A partition of the group.
struct Partition {
    id: PartitionId,
    observation: Observation,
    usage: Usage,
    stalls: Stalls,
    step: Step,
    /// Whether a step is being executed.
    is_busy: bool,
    /// How many steps were rejected since the last successful one.
    rejections: u32,
    /// Only status requests after this time show the result of the last step.
    observe_after: Instant,
}

impl Partition {
    fn new(id: PartitionId) -> Self {
        Self {
            id,
            observation: Observation::default(),
            usage: Usage::default(),
            stalls: Stalls::default(),
            step: Step::Wait("the nodes are starting".to_owned()),
            is_busy: false,
            rejections: 0,
            observe_after: Instant::now(),
        }
    }

    /// Plans the next step. An observation that is not fresh might not show the result of the last step, so that step stays.
    /// But a missing feature level shows at once: it keeps the partition from being ready.
    fn plan(
        &mut self,
        spec: &PartitionGroupSpec,
        bootstrap: Option<&BootstrapConfiguration>,
        placement: Option<&Placement>,
        is_fresh: bool,
    ) {
        let mut step = plan_up_to(&self.observation, bootstrap, spec.feature_level_max());
        if let Some(placement) = placement {
            step = placement.adapt(step, &self.observation);
        }
        if is_fresh || matches!(step, Step::Act { action: Action::RaiseFeatureLevel { .. }, .. }) {
            // The disk is not for Synod alone, so the limits do not follow it.
            let limits = limits::of(spec, &self.observation, &[]);
            let target = volume::target(spec, limits, (&self.observation, &self.usage), &[]);
            self.step = with_limits(step, &self.observation, &target);
        }
    }
}

impl Group {
    /// Starts the nodes of a group and publishes the group in the catalog.
    pub(crate) fn start(shared: Arc<Shared>, state: GroupState) -> anyhow::Result<Self> {
        let (namespace, name) = state.key();
        let mut group = Self {
            shared,
            label: format!("{namespace}/{name}"),
            nodes: BTreeMap::new(),
            admin: Nodes::default(),
            partitions: (0..state.manifest.spec.partitions).map(PartitionId).map(Partition::new).collect(),
            steps: JoinSet::new(),
            wake: Arc::new(Notify::new()),
            notices: Notices::default(),
            backups: Backups::default(),
            restores: Restores::default(),
            layout: None,
            sets: None,
            state,
        };
        for node in group.state.nodes.clone() {
            group.start_node(&node)?;
        }
        group.observe();
        group.publish()?;
        Ok(group)
    }

    fn start_node(&mut self, node: &NodeState) -> anyhow::Result<()> {
        let settings = &self.shared.settings;
        let key = self.state.key();
        let launch = Launch::new(settings, &self.state, node);
        let dir = settings.node_dir(&key, &node.name);
        let channel = AdminChannel::new(&settings.admin_address(node.ports.admin).to_string())?;
        self.admin.insert(&node.name, channel.clone());
        let running = Node::start(&node.name, &self.label, launch, dir, channel, self.wake.clone());
        self.nodes.insert(node.name.clone(), running);
        Ok(())
    }

    /// Reconciles the group until it receives the order to stop, then stops its nodes.
    pub(crate) async fn run(mut self, mut order: watch::Receiver<Order>) {
        while *order.borrow_and_update() == Order::Run {
            tokio::select! {
                () = self.wake.notified() => {}
                Some(done) = self.steps.join_next() => self.step_done(done),
                _ = order.changed() => continue,
            }
            if let Err(error) = self.reconcile(order.clone()).await {
                console::warn(format_args!("group {}: {error:#}", self.label));
                sleep(RETRY).await;
            }
        }
        self.steps.abort_all();
        forward(self.nodes.into_values().map(Node::into_runner), order).await;
    }

    /// Updates the observations, and plans and starts the next steps.
    async fn reconcile(&mut self, mut order: watch::Receiver<Order>) -> anyhow::Result<()> {
        let fresh = self.observe();
        self.serve_register()?;
        self.plan(&fresh);
        if !self.state.manifest.spec.paused {
            tokio::select! {
                stored = self.bootstrap(&fresh) => stored?,
                _ = order.changed() => return Ok(()),
            }
            self.act(&fresh);
            self.remove_node().await?;
        }
        let observations = self.partitions.iter().map(|partition| &partition.observation);
        self.notices.feature_level(&self.label, self.state.manifest.spec.feature_level, observations);
        if self.state.manifest.spec.backup.is_some() {
            let statuses = self.nodes.values().filter_map(|node| node.view().status);
            self.backups.observe(&self.shared.settings, &self.state, statuses);
        }
        let group = self.publish()?;
        self.notices.group(&self.label, &group);
        self.notices.sets(&self.label, &group);
        let steps = self.partitions.iter().map(|partition| (&partition.observation, &partition.step));
        self.notices.steps(&self.label, steps);
        Ok(())
    }

    /// With protocol `Log`: writes the configurations that replicas propose to `state.yaml`, then reports them. This must
    /// not wait for steps, because steps wait for it.
    fn serve_register(&mut self) -> anyhow::Result<()> {
        if self.state.manifest.spec.protocol.protocol != ProtocolType::Log {
            return Ok(());
        }
        let observations: Vec<_> =
            self.partitions.iter().map(|partition| partition.observation.clone()).collect();
        let next = register::next(&self.state.configurations, &observations);
        if next != self.state.configurations {
            self.update(|state| state.configurations.clone_from(&next))?;
        }
        let (group, nodes) = (self.label.clone(), [self.admin.clone()]);
        tokio::spawn(async move { register::report(&group, &next, &observations, &nodes).await });
        Ok(())
    }

    /// Updates the observations of all partitions. Returns the partitions whose next step can be planned.
    fn observe(&mut self) -> Vec<PartitionId> {
        let views: Vec<(&NodeState, Option<View>)> =
            self.state.nodes.iter().map(|node| (node, self.nodes.get(&node.name).map(Node::view))).collect();
        let mut fresh = Vec::new();
        for partition in &mut self.partitions {
            let mut usage = Usage::default();
            let nodes = views.iter().map(|(node, view)| {
                let status = view.as_ref().and_then(|view| view.status.as_ref());
                if let Some(status) = status {
                    usage.add(&node.name, status, &self.label, partition.id);
                }
                let of_status = |status| Replica::of_status(status, &self.label, partition.id);
                SeenNode {
                    name: node.name.clone(),
                    peer_address: self.shared.settings.address(node.ports.peer),
                    client_address: self.shared.settings.address(node.ports.client),
                    desired: !node.leaving,
                    location: Default::default(),
                    replica: status.map_or(Replica::Unreachable, of_status),
                }
            });
            partition.observation = Observation { nodes: nodes.collect() };
            partition.stalls.update(&mut partition.observation, &usage, Instant::now().into_std());
            partition.usage = usage;
            let is_new = |view: &View| view.requested_at > partition.observe_after;
            let all_new = views.iter().all(|(_, view)| view.as_ref().is_some_and(is_new));
            if all_new && !partition.is_busy {
                fresh.push(partition.id);
            }
        }
        self.layout = self.state.sets().map(|sets| {
            let facts = |(node, view): &(&NodeState, Option<View>)| {
                let is_in_set = view.as_ref().and_then(|view| Some(view.status.as_ref()?.is_in_set));
                (node.name.clone(), SetNode { set: node.set, is_in_set })
            };
            let mut partitions: Vec<_> =
                self.partitions.iter_mut().map(|it| (&mut it.observation, &it.usage)).collect();
            let last = |id: u32| {
                let earlier = self.layout.as_ref().and_then(|layout| layout.placements.get(id as usize));
                let first = &self.state.bootstrapped.get(&id)?.initial_members.first()?.node;
                earlier
                    .map(|it| it.serving)
                    .or_else(|| Some(self.state.nodes.iter().find(|it| it.name == *first)?.set))
            };
            sets.plan(&views.iter().map(facts).collect(), &mut partitions, last, true)
        });
        fresh
    }

    /// Plans the next steps.
    fn plan(&mut self, fresh: &[PartitionId]) {
        for partition in &mut self.partitions {
            let configuration = self.state.bootstrapped.get(&partition.id.get());
            let placement =
                self.layout.as_ref().and_then(|layout| layout.placements.get(partition.id.get() as usize));
            partition.plan(
                &self.state.manifest.spec,
                configuration,
                placement,
                fresh.contains(&partition.id),
            );
        }
    }

    /// Writes the configurations of new partitions to `state.yaml` before they are used. Then continues a restore, and
    /// replaces the steps of its partitions by their progress.
    async fn bootstrap(&mut self, fresh: &[PartitionId]) -> anyhow::Result<()> {
        let (spec, mut restore) = (&self.state.manifest.spec, self.state.restore().cloned());
        let mut configurations = Vec::new();
        for partition in self.partitions.iter_mut().filter(|partition| fresh.contains(&partition.id)) {
            let Step::Bootstrap { initial_members: members } = &partition.step else { continue };
            let has_begun = !(self.state.bootstrapped.is_empty() && configurations.is_empty());
            if bootstrap::needs_decision(spec, restore.as_ref(), has_begun) {
                let restoring = self.restores.of(&self.label, "", partition.id, &self.admin);
                let Some(start) = restoring.decide_start(spec, members).await else {
                    partition.step = restoring.undecided();
                    continue;
                };
                restore = start.restore;
                if let Some(backup) = restore.as_ref().map(|it| it.describe(SystemClock.wall_ms())) {
                    console::info(format_args!("restoring {} from {backup}", self.label));
                }
            }
            let limits = limits::of(spec, &partition.observation, &[]);
            let new =
                bootstrap::configuration(spec, members, &limits, restore.as_ref(), SystemClock.wall_ms())?;
            let new = new.with_first_level(spec, &partition.observation);
            configurations.push((partition.id.get(), new));
        }
        if !configurations.is_empty() {
            self.update(|state| state.bootstrapped.extend(configurations))?;
            self.plan(fresh);
        }
        for partition in self.partitions.iter_mut().filter(|partition| fresh.contains(&partition.id)) {
            let restoring = self.restores.of(&self.label, "", partition.id, &self.admin);
            if let Some(step) = restoring.advance(&partition.step).await {
                (partition.step, partition.observe_after) = (step, Instant::now());
            }
        }
        Ok(())
    }

    /// Starts the planned steps.
    fn act(&mut self, fresh: &[PartitionId]) {
        for partition in self.partitions.iter_mut().filter(|partition| fresh.contains(&partition.id)) {
            let Step::Act { action, reason } = &partition.step else { continue };
            let (id, group, nodes, action) =
                (partition.id, self.label.clone(), self.admin.clone(), action.clone());
            tracing::debug!(group, partition = %id, ?action, reason, "executing step");
            partition.is_busy = true;
            self.steps.spawn(async move { (id, carry_out(&action, &group, id, &nodes).await) });
        }
    }

    fn step_done(&mut self, done: Result<(PartitionId, Result<(), Error>), JoinError>) {
        let Ok((id, outcome)) = done else { return };
        let Some(partition) = self.partitions.iter_mut().find(|partition| partition.id == id) else { return };
        partition.is_busy = false;
        partition.observe_after = Instant::now();
        match outcome {
            Ok(()) => {
                partition.rejections = 0;
                self.nodes.values().for_each(Node::poll_now);
            }
            Err(error) if is_rejection(&error) => {
                self.notices.rejected(&self.label, id, &error);
                partition.observe_after += RETRY * (1 << partition.rejections);
                partition.rejections = REJECTIONS_MAX.min(partition.rejections + 1);
            }
            Err(error) => {
                tracing::debug!(group = self.label, partition = %id, %error, "step failed, will retry");
                partition.observe_after += RETRY;
            }
        }
    }

    /// Stops a node that is leaving or in an empty set, if no partition needs it any more. Keeps its data, unless the spec says otherwise and the leaders have it.
    async fn remove_node(&mut self) -> anyhow::Result<()> {
        let is_free = |node: &&NodeState| {
            (node.leaving || self.layout.as_ref().is_some_and(|layout| !layout.needs(node.set)))
                && self.partitions.iter().all(|partition| {
                    let bootstrapped = self.state.bootstrapped.get(&partition.id.get());
                    !partition.is_busy && can_decommission(&partition.observation, bootstrapped, &node.name)
                })
        };
        let Some(name) = self.state.nodes.iter().find(is_free).map(|node| node.name.clone()) else {
            return Ok(());
        };
        self.admin.remove(&name);
        if let Some(node) = self.nodes.remove(&name) {
            let order = watch::Sender::new(Order::Stop);
            forward([node.into_runner()].into_iter(), order.subscribe()).await;
        }
        let dir = self.shared.settings.node_dir(&self.state.key(), &name);
        let deletes = self.state.manifest.spec.storage.when_scaled == VolumePolicy::Delete
            && self
                .partitions
                .iter()
                .all(|it| it.observation.node(&name).is_none() || is_redundant(&it.observation, &name));
        let kept =
            dispose(&dir, deletes).await?.map(|dir| format!("; its data is kept in \"{}\"", dir.display()));
        self.update(|state| state.nodes.retain(|node| node.name != name))?;
        console::info(format_args!(
            "removed {name} of {}, which is no longer needed{}",
            self.label,
            kept.unwrap_or_default()
        ));
        Ok(())
    }

    /// Changes the state of the group in `state.yaml`.
    fn update(&mut self, change: impl FnOnce(&mut GroupState)) -> anyhow::Result<()> {
        let key = self.state.key();
        self.state = self.shared.state.update(|state| {
            let group = state.group_mut(&key).context("the group is no longer in state.yaml")?;
            change(group);
            Ok(group.clone())
        })?;
        Ok(())
    }

    /// Publishes the status of the group for clients.
    fn publish(&mut self) -> anyhow::Result<wire::Group> {
        let steps = self.partitions.iter().map(|partition| &partition.step);
        self.sets = self
            .layout
            .as_ref()
            .map(|layout| layout.status(steps, self.sets.as_ref(), SystemClock.wall_ms()));
        let spec = &self.state.manifest.spec;
        let (namespace, name) = self.state.key();
        let view = GroupView {
            namespace: &namespace,
            name: &name,
            protocol: format!("{:?}", spec.protocol.protocol),
            replicas: spec.replicas,
            slots: slot_count(spec.partitions)?,
            partitions: self
                .partitions
                .iter()
                .map(|partition| PartitionView { observation: &partition.observation, step: &partition.step })
                .collect(),
        };
        let mut group = view.describe();
        let source = self.state.restore().map(|restore| restore.group());
        let source = source.or_else(|| spec.bootstrap.as_ref().map(|_| String::new()));
        group.origin = source.map(|group| synod_proto::controller::v1::Origin { group });
        if let Some(sets) = &self.sets {
            sets::add_to_wire(sets, &mut group);
        }
        for (described, partition) in group.partitions.iter_mut().zip(&self.partitions) {
            partition.usage.annotate(described, &partition.observation);
        }
        for member in group.partitions.iter_mut().flat_map(|partition| &mut partition.members) {
            if let Some(node) = self.state.nodes.iter().find(|node| node.name == member.node) {
                let address = self.shared.settings.admin_address(node.ports.admin);
                member.admin_endpoint = address.to_string();
            }
        }
        let address = |(_, port)| self.shared.settings.address(port);
        group.atomix_2019_endpoints = self.state.atomix_2019_ports().map(address).collect();
        let statuses = self.nodes.iter().filter_map(|(name, node)| Some((name, node.view().status?)));
        let usages = self.partitions.iter().map(|partition| partition.usage.clone()).collect();
        self.shared.observed.publish(&self.state, &view.partitions, (usages, self.sets.clone()), statuses);
        self.shared.catalog.publish(group.clone());
        Ok(group)
    }
}

#[cfg(test)]
mod tests {
    use synod_controller::membership::{Member, Role, Running};
    use synod_types::{FeatureLevel, LogIndex, MemberId};

    use super::*;

    /// Whether a partition is ready whose only member has become leader while the bootstrap is still under way.
    fn is_ready_at(feature_level: FeatureLevel, spec: &str) -> bool {
        let (id, name) = (MemberId(1), "node-0".to_owned());
        let member = Member {
            id,
            node: name.clone(),
            client_address: String::new(),
            votes: true,
            matched: LogIndex(0),
            active: true,
        };
        let replica = Replica::Running(Running {
            member: id,
            role: Role::Leader,
            members: vec![member],
            feature_level,
            supported_feature_level: FeatureLevel::LATEST,
            ..Running::default()
        });
        let mut partition = Partition::new(PartitionId(0));
        let (peer_address, client_address) = Default::default();
        partition.observation.nodes = vec![SeenNode {
            name,
            peer_address,
            client_address,
            desired: true,
            location: Default::default(),
            replica,
        }];
        partition.plan(&serde_yaml::from_str(spec).unwrap(), None, None, false);
        let partitions = vec![PartitionView { observation: &partition.observation, step: &partition.step }];
        GroupView { namespace: "", name: "", protocol: String::new(), replicas: 1, slots: 1, partitions }
            .describe()
            .ready
    }

    #[test]
    fn new_partition_is_not_ready_before_it_has_its_feature_level() {
        assert!(!is_ready_at(FeatureLevel::OLDEST_SERVED, "partitions: 1"));
        assert!(is_ready_at(FeatureLevel::LATEST, "partitions: 1"));
        assert!(is_ready_at(FeatureLevel::OLDEST_SERVED, "{partitions: 1, featureLevel: 5}"));
        assert!(!is_ready_at(FeatureLevel::FIRST, "{partitions: 1, featureLevel: 1}"));
    }
}
