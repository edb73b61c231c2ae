//! A write is rejected only if the views show the lack of space, and the node has freed its logs. A full partition does not stop a small
//! one of its set, and writes succeed soon after a deletion.
//!
//! The volumes really end. A log that does not fit stops its replica without an injected fault, which no run allows.

use std::time::Duration;

use synod_proto::lock::v1::{AcquireRequest, Mode};
use synod_proto::log::v1::proposal::Body;
use synod_proto::map::v1::PutRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create};
use synod_proto::types::v1 as wire;
use synod_replica::Input;
use synod_types::space::{Volume, pressure};
use synod_types::{PrimitiveId, PrimitiveKind, Random as _, Reason, StatePressure};

use super::bystander::RECOVERY;
use super::{Cluster, NODES, PATIENCE};
use crate::sim::direct::{Purpose, Target};
use crate::sim::invariants::{Check, Violation};
use crate::sim::operations::creation;

const INVARIANT: &str = "account of space";

const MAP: Target = Target { kind: PrimitiveKind::Map, purpose: Purpose::Work };
const VALUE_BYTES: u64 = 2_000;
const SHARED_BYTES: u64 = 256 << 10;

/// The time after a deletion in which its space must return.
const RETURN: Duration = Duration::from_secs(10);

/// The command that creates a map.
fn creating(create: Create) -> Command {
    let primitive = PrimitiveId::of(&create.application, MAP.kind, &create.name).get();
    Command { primitive, operation: Some(Operation::Create(create)), ..Default::default() }
}

impl Cluster {
    pub(super) fn check_volume(&mut self, seed: u64) -> Check {
        let total = self.random.between(1_024, 1_280) << 10;
        for host in &mut self.hosts {
            host.measured.total_bytes = total;
            host.disk.set_capacity_bytes(Some(total));
        }
        // In half of the runs, an idle replica must free its log for the other one.
        let filled = if seed % 4 < 2 { 1 } else { 2 };
        // The state fits twice into what the logs, the history and the guaranteed shares leave, which is half of the volume.
        self.fill(filled, Reason::VolumeFull, (total / 6, total))?;
        if !(0..NODES).any(|node| self.is_full_of_data(node)) {
            let nodes: Vec<_> = (0..NODES).map(|it| (self.hosts[it].volume(), self.log_bytes(it))).collect();
            return self
                .require(INVARIANT, Some(format!("writes fail with these volumes and logs: {nodes:?}")));
        }
        if self.is_in_set && filled == 1 {
            self.check_accepts(1)?;
        }
        if self.random.one_in(2) {
            let node = self.any_node();
            self.cut_power([node]);
            self.wait_until_running()?;
        }
        (0..filled).try_for_each(|number| self.clear(number))?;
        self.check_accepts(0)?;
        self.wait(INVARIANT, RETURN, |it| {
            it.hosts.iter().find_map(|host| host.volume()?.warning("an emptied node"))
        })
    }

    pub(super) fn check_shared_limit(&mut self) -> Check {
        for number in 0..self.worlds.len() {
            self.worlds[number].plan.limits.state_bytes = SHARED_BYTES;
            let body = Body::SetLimits((&self.worlds[number].plan.limits).into());
            self.administer(number, |request| Input::Propose(request, body.clone()))?;
        }
        self.start_bystander()?;
        // The balancer spreads the leaders.
        self.expect_leader_change(PATIENCE);
        // A leader learns the sizes of its neighbors a few writes late.
        self.fill(
            2,
            Reason::PartitionFull,
            (SHARED_BYTES - 2 * VALUE_BYTES, SHARED_BYTES + SHARED_BYTES / 8),
        )?;
        self.wait(INVARIANT, RETURN, |it| {
            it.worlds.iter().flat_map(|world| &world.nodes).find_map(|node| {
                let replica = &node.working()?.replica;
                let shown = replica.machine().store().bytes() + replica.neighbor_state_bytes();
                (pressure(shown, SHARED_BYTES) < StatePressure::Above85Percent)
                    .then(|| format!("a full set shows {shown} bytes"))
            })
        })?;
        (0..self.worlds.len()).try_for_each(|number| self.check_grants_locks(number))?;
        self.check_accepts(2)?;
        self.clear(0)?;
        self.check_accepts(1)?;
        self.check_bystander()
    }

    /// In half of the runs, the application has so many primitives that its count is stored.
    pub(super) fn check_application_limit(&mut self) -> Check {
        const LIMIT: u64 = 96 << 10;
        for number in 0..20 * self.random.below(2) {
            self.execute(INVARIANT, 0, &creating(creation(MAP.kind, number.to_string())))?;
        }
        let limits = wire::Limits { application_bytes: LIMIT, ..(&self.worlds[0].plan.limits).into() };
        self.administer(0, |request| Input::Propose(request, Body::SetLimits(limits)))?;
        let before = self.state_bytes();
        self.start_bystander()?;
        let limit = LIMIT + self.state_bytes() - before;
        let sizes = (limit - 2 * VALUE_BYTES, limit + VALUE_BYTES);
        self.fill(1, Reason::ApplicationFull, sizes)?;
        self.expect_leader_change(RECOVERY);
        self.cut_power(0..NODES);
        self.fill(1, Reason::ApplicationFull, sizes)?;
        self.check_grants_locks(0)?;
        let other = creating(Create { application: "other".into(), ..creation(MAP.kind, MAP.name()) });
        self.execute(INVARIANT, 0, &other)?;
        let put = Command { primitive: other.primitive, first_use: None, ..self.put() };
        self.execute(INVARIANT, 0, &put)?;
        self.clear(0)?;
        self.check_accepts(0)?;
        self.check_bystander()
    }

    /// The size of all states together.
    fn state_bytes(&self) -> u64 {
        self.worlds.iter().map(|it| it.checker.committed_log.machine().store().bytes()).sum()
    }

    /// The locks take more space than the put that a full partition has rejected.
    fn check_grants_locks(&mut self, number: usize) -> Check {
        (0..5).try_for_each(|lock| {
            let create = creation(PrimitiveKind::Lock, format!("bystander-{lock}"));
            let acquire = AcquireRequest {
                request_id: "bystander".into(),
                mode: Mode::Write.into(),
                lease_ms: Some(60_000),
                ..Default::default()
            };
            let command = Command {
                primitive: PrimitiveId::of(&create.application, PrimitiveKind::Lock, &create.name).get(),
                first_use: Some(create),
                operation: Some(Operation::LockAcquire(acquire)),
                ..Default::default()
            };
            self.execute(INVARIANT, number, &command)
        })
    }

    /// A put of a new key, with a value that cannot be compressed.
    fn put(&mut self) -> Command {
        let value: Vec<u8> =
            (0..VALUE_BYTES / 8).flat_map(|_| self.random.next_u64().to_le_bytes()).collect();
        let key = self.random.next_u64().to_string();
        MAP.command(Operation::MapPut(PutRequest { key, value: value.into(), ..Default::default() }))
    }

    fn clear(&mut self, number: usize) -> Check {
        self.execute(INVARIANT, number, &MAP.command(Operation::MapClear(Default::default())))
    }

    /// Writes to the first partitions until one rejects that. All states together must then have a size in this range.
    fn fill(&mut self, partitions: usize, reason: Reason, (least, most): (u64, u64)) -> Check {
        let create = MAP.command(Operation::Create(creation(MAP.kind, MAP.name())));
        self.wait_until_running()?;
        (0..self.worlds.len()).try_for_each(|number| self.execute(INVARIANT, number, &create))?;
        loop {
            let (number, put) = (self.random.below(partitions as u64) as usize, self.put());
            let result = self.call(number, &put)?;
            self.require(INVARIANT, self.failed_snapshot())?;
            let bytes = self.state_bytes();
            match result {
                Ok(_) if bytes <= most => {}
                Err(error) if error.reason() == Some(reason) && bytes >= least => return Ok(()),
                result => {
                    let what = format!("with {bytes} bytes of {least} to {most}, a put returns {result:?}");
                    return Err(Violation::new(INVARIANT, what));
                }
            }
        }
    }

    fn failed_snapshot(&self) -> Option<String> {
        let mut nodes = self.worlds.iter().flat_map(|world| &world.nodes);
        nodes.find_map(|node| Some(node.working()?.replica.status().snapshot_problem?.to_string()))
    }

    fn check_accepts(&mut self, number: usize) -> Check {
        let (deadline, put) = (self.now + RETURN, self.put());
        loop {
            let result = self.call(number, &put)?;
            let what = || format!("partition {number} has accepted no put for {RETURN:?}: {result:?}");
            self.require(INVARIANT, (self.now > deadline).then(what))?;
            if result.is_ok() {
                return Ok(());
            }
        }
    }

    /// The size of the journal of a node, and of its largest log.
    fn log_bytes(&self, node: usize) -> (u64, u64) {
        let logs = self.worlds.iter().filter_map(|world| world.nodes[node].process()?.log.as_ref());
        let journal = self.hosts[node].shared.as_ref().map_or(0, |it| it.journal.held_bytes());
        (journal, logs.map(|log| log.space().held_bytes).max().unwrap_or(0))
    }

    /// The snapshot after a rejection can free a little, so the volume might no longer be exactly full.
    fn is_full_of_data(&self, node: usize) -> bool {
        let (journal, log) = self.log_bytes(node);
        self.hosts[node].volume().map(Volume::pressure) >= Some(StatePressure::Above85Percent)
            && journal == 0
            && log < self.worlds[0].plan.segment_bytes
    }
}
