//! Whether the partitions of a set fit into its memory and its volumes.

use std::collections::BTreeMap;

use synod_types::StatePressure;
use synod_types::space::{self, arrival_bytes, data_bytes, usable_bytes};

use super::{Obstacle, Placement, SetNode, Sets};
use crate::decide::usage::Usage;
use crate::membership::Observation;

/// What a partition needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Whether a replica has reported it.
    pub is_known: bool,
    /// The state, in memory.
    pub state_bytes: u64,
    /// The objects and messages.
    pub disk_bytes: u64,
    /// The requests to all of its replicas.
    pub requests_per_second: u64,
}

impl Size {
    pub(super) fn of(usage: &Usage) -> Self {
        // A removed replica has an earlier state.
        let newest = usage.replicas().max_by_key(|replica| replica.applied_log_index);
        newest.map_or_else(Self::default, |replica| Self {
            is_known: true,
            state_bytes: replica.state_bytes,
            disk_bytes: replica.object_bytes + replica.message_bytes,
            requests_per_second: usage.replicas().map(|replica| replica.requests_per_second).sum(),
        })
    }
}

impl Placement {
    /// Why the partition does not fit into the room that the nodes of its target report now.
    pub(super) fn lacks_space(
        &self,
        nodes: &BTreeMap<String, SetNode>,
        observation: &Observation,
        usage: &Usage,
    ) -> Option<Obstacle> {
        let is_in_target = |name: &str| nodes.get(name).is_some_and(|it| it.set == self.target);
        let targets = observation.nodes.iter().filter(|it| it.desired && is_in_target(&it.name));
        let mut rooms = targets.filter_map(|it| Some((&it.name, usage.node_volume(&it.name)?.room_bytes)));
        let needed = arrival_bytes(self.size.state_bytes, self.size.disk_bytes);
        let (node, room) = rooms.find(|(_, room)| *room < needed)?;
        let [needed, room] = [needed, room].map(|bytes| super::status::rounded(bytes >> 20, 2));
        Some(Obstacle::NoSpace(format!(
            "the partition does not fit on the volume of {node}: it needs about {needed} MiB, and about {room} MiB are free beyond the \
             reserve; enlarge that volume, delete data, or undo the change of the node sets"
        )))
    }
}

/// What the partitions of a set share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The limit of the state.
    Memory,
    /// The volume of each node.
    Volume,
}

/// A set is nearly full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// What is short.
    pub resource: Resource,
    /// How short it is.
    pub pressure: StatePressure,
    /// The smallest number of sets of which none would be, if there is one.
    pub sets: Option<u32>,
    /// For users. It does not change with every write.
    pub message: String,
}

/// The use of one resource by one set.
#[derive(Clone, Copy)]
struct Fill {
    set: u32,
    resource: Resource,
    bytes: u64,
    limit: u64,
}

impl Fill {
    fn pressure(self) -> StatePressure {
        let pressure = space::pressure(self.bytes, self.limit);
        // The need for a volume is an estimate. Only its node can tell that it is full.
        if self.resource == Resource::Volume { pressure.min(StatePressure::Above85Percent) } else { pressure }
    }

    fn millionths(self) -> u128 {
        u128::from(self.bytes) * 1_000_000 / u128::from(self.limit)
    }

    const fn names(self) -> (&'static str, &'static str) {
        match self.resource {
            Resource::Memory => {
                ("the limit of the state", "the memory of the nodes or spec.limits.stateBytes")
            }
            Resource::Volume => ("the volume", "spec.storage.size"),
        }
    }
}

pub(super) struct Capacity<'a> {
    sets: &'a Sets,
    sizes: Vec<Size>,
    /// The set of each partition when the moves that have started are complete.
    current: Vec<u32>,
    /// The smallest one that a replica reports.
    state_limit: Option<u64>,
    /// The usable size of the smallest volume of each current set. A refusal stops the nodes of a new set, so it must not depend on them.
    volumes: BTreeMap<u32, u64>,
}

impl<'a> Capacity<'a> {
    pub(super) fn of(
        sets: &'a Sets,
        nodes: &BTreeMap<String, SetNode>,
        partitions: &[(&mut Observation, &Usage)],
        placements: &[Placement],
    ) -> Self {
        let mut volumes = BTreeMap::<u32, u64>::new();
        for ((observation, usage), placement) in partitions.iter().zip(placements) {
            let set = placement.destination;
            let own = observation
                .nodes
                .iter()
                .filter(|it| it.desired && nodes.get(&it.name).is_some_and(|it| it.set == set));
            let sizes = own.filter_map(|it| Some(usable_bytes(usage.node_volume(&it.name)?.total_bytes)));
            volumes.extend(sizes.filter(|it| *it > 0).min().map(|bytes| (set, bytes)));
        }
        let replicas = partitions.iter().flat_map(|(_, usage)| usage.replicas());
        Self {
            sets,
            sizes: placements.iter().map(|placement| placement.size).collect(),
            current: placements.iter().map(|placement| placement.destination).collect(),
            state_limit: replicas.filter_map(|it| Some(it.limits?.state_bytes)).filter(|it| *it > 0).min(),
            volumes,
        }
    }

    /// The use of each resource by each set, if the partitions are on these sets. `new_volume` is assumed for a new set.
    fn fills(&self, sets: &[u32], new_volume: Option<u64>) -> Vec<Fill> {
        let mut sums = BTreeMap::<u32, (u64, u64, u64)>::new();
        for (set, size) in sets.iter().zip(&self.sizes) {
            let (state, data, replicas) = sums.entry(*set).or_default();
            *state += size.state_bytes;
            *data += data_bytes(size.state_bytes, size.disk_bytes);
            *replicas += 1;
        }
        let of_set = |(set, (state, data, replicas)): (u32, (u64, u64, u64))| {
            let disk = data + self.sets.logs.least_bytes(replicas);
            let memory =
                self.state_limit.map(|limit| Fill { set, resource: Resource::Memory, bytes: state, limit });
            let volume = self.volumes.get(&set).copied().or(new_volume).map(|limit| Fill {
                set,
                resource: Resource::Volume,
                bytes: disk,
                limit,
            });
            memory.into_iter().chain(volume)
        };
        sums.into_iter().flat_map(of_set).collect()
    }

    /// The smallest number of sets of which none has more than this pressure, and the advice that names it.
    fn remedy(&self, fill: Fill, pressure: StatePressure) -> (Option<u32>, String) {
        let new_volume = self.volumes.values().copied().min();
        let fits = |count: &u32| {
            self.fills(&self.sets.targets_with(*count), new_volume).iter().all(|it| it.pressure() <= pressure)
        };
        let count = (1..).take(self.sizes.len()).find(fits);
        let raise = format!("raise {}", fill.names().1);
        (
            count,
            count.map_or_else(
                || format!("no number of node sets would fit: delete data, or {raise}"),
                |count| format!("{count} node sets would fit: set spec.sets to {count}, or {raise}"),
            ),
        )
    }

    /// Why no further move can start: a set would be nearly full, and fuller than each set from which its partitions come.
    pub(super) fn refusal(&self) -> Option<String> {
        let (now, targets) = (self.fills(&self.current, None), self.sets.targets());
        let fullest_source = |fill: &Fill| {
            let is_source = |set| self.current.iter().zip(&targets).any(|moved| moved == (&set, &fill.set));
            now.iter()
                .filter(|it| it.resource == fill.resource && is_source(it.set))
                .map(|it| it.millionths())
                .max()
        };
        let too_full = self.fills(&targets, None).into_iter().filter(|it| {
            it.pressure() >= StatePressure::Above85Percent && Some(it.millionths()) > fullest_source(it)
        });
        let fill = too_full.max_by_key(|it| it.millionths())?;
        Some(format!(
            "spec.sets: the data does not fit into {}, so no partition moves: node set {} would need {} MiB, which is more than 85 % \
             of {} ({} MiB); {}",
            self.sets.count,
            fill.set,
            super::status::rounded(fill.bytes.div_ceil(1 << 20), 2),
            fill.names().0,
            fill.limit >> 20,
            self.remedy(fill, StatePressure::Above70Percent).1
        ))
    }

    /// Why it is not known whether the data fits.
    pub(super) fn unknown(&self) -> Option<String> {
        let partition = self.sizes.iter().position(|size| !size.is_known)?;
        Some(format!("waiting for a replica of partition {partition} to report its size"))
    }

    pub(super) fn advice(&self) -> Option<Advice> {
        let fill = self.fills(&self.current, None).into_iter().max_by_key(|it| it.millionths())?;
        let pressure = fill.pressure();
        let used = match pressure {
            StatePressure::Low => return None,
            StatePressure::Above70Percent => "need more than 70 %",
            StatePressure::Above85Percent => "need more than 85 %",
            StatePressure::Full => "need all",
        };
        let (sets, remedy) = self.remedy(fill, StatePressure::Low);
        let (set, name, limit) = (fill.set, fill.names().0, fill.limit >> 20);
        let message = format!("the partitions of node set {set} {used} of {name} ({limit} MiB); {remedy}");
        Some(Advice { resource: fill.resource, pressure, sets, message })
    }
}
