//! Tests of the placement. The simulation of the operator covers the steps of moves.

use synod_api::v1alpha1::manifest;
use synod_proto::admin::v1 as admin;
use synod_proto::types::v1::Limits;
use synod_types::{LogIndex, MemberId};

use super::*;
use crate::membership::{Member, Node, Role, Running, plan, scenario};

const MIB: u64 = 1 << 20;

fn spec(fields: &str) -> PartitionGroupSpec {
    let text = format!(
        "{{apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {{name: g}}, spec: {{{fields}}}}}"
    );
    manifest::read("", text.as_bytes()).unwrap().remove(0).object.into_group().unwrap().spec
}

/// A group whose set N is the node `N`. Each partition is on one of them, with a state of some MiB of 100.
struct Group {
    nodes: BTreeMap<String, SetNode>,
    partitions: Vec<(Observation, Usage)>,
}

impl Group {
    fn new(partitions: &[(u32, u64)]) -> Self {
        let nodes = (0..4).map(|set| (set.to_string(), SetNode { set, is_in_set: Some(true) })).collect();
        let partition = |(set, mebibytes): &(u32, u64)| {
            let (id, node, client_address) = (MemberId(1), set.to_string(), String::new());
            let members =
                vec![Member { id, node, client_address, votes: true, matched: LogIndex(1), active: true }];
            let running =
                Replica::Running(Running { member: id, role: Role::Leader, members, ..Running::default() });
            let nodes = (0..4).map(|number| Node {
                name: number.to_string(),
                peer_address: String::new(),
                client_address: String::new(),
                desired: true,
                location: Default::default(),
                replica: if number == *set { running.clone() } else { Replica::Uninitialized },
            });
            let (mut usage, phase) = (Usage::default(), admin::Phase::Running.into());
            let limits = Some(Limits { state_bytes: 100 * MIB, ..Limits::default() });
            usage.insert(
                "",
                admin::Replica { phase, limits, state_bytes: mebibytes * MIB, ..Default::default() },
            );
            (Observation { nodes: nodes.collect() }, usage)
        };
        Self { nodes, partitions: partitions.iter().map(partition).collect() }
    }

    /// Gives the first nodes volumes of these sizes and with this room, in MiB.
    fn with_volumes(mut self, volumes: &[(u64, u64)]) -> Self {
        for (node, (total, room)) in volumes.iter().enumerate() {
            let volume = Some(admin::VolumeStatus { total_bytes: total * MIB, ..Default::default() });
            let status = admin::StatusResponse { volume, room_bytes: room * MIB, ..Default::default() };
            for (_, usage) in &mut self.partitions {
                usage.add(&node.to_string(), &status, "", PartitionId(0));
            }
        }
        self
    }

    fn plan(&mut self, sets: u32) -> Layout {
        let sets = Sets::numbered(&spec(&format!("partitions: {}", self.partitions.len())), sets);
        let mut partitions: Vec<_> =
            self.partitions.iter_mut().map(|(observation, usage)| (observation, &*usage)).collect();
        sets.plan(&self.nodes, &mut partitions, |_| None, true)
    }
}

fn destinations(layout: &Layout) -> Vec<u32> {
    layout.placements.iter().map(|placement| placement.destination).collect()
}

#[test]
fn sets_are_even_and_one_more_takes_only_its_own_partitions() {
    for partitions in [1, 2, 7, 12, 128] {
        let spec = spec(&format!("partitions: {partitions}, etcd: {{}}"));
        let etcd = (0..partitions).find(|id| spec.etcd_of(PartitionId(*id)).is_some()).unwrap();
        let mut before = Sets::named(&spec, 1).targets();
        for count in 1..=partitions {
            let targets = Sets::named(&spec, count).targets();
            let names: BTreeSet<_> = targets.iter().copied().collect();
            let sizes = names.iter().map(|name| targets.iter().filter(|set| *set == name).count());
            assert_eq!(names.len(), count as usize);
            assert!(sizes.clone().max().unwrap() - sizes.min().unwrap() <= 1, "{targets:?}");
            assert!(names.iter().chain([&etcd]).all(|name| targets[*name as usize] == *name), "{targets:?}");
            assert!(before.iter().zip(&targets).all(|(old, new)| old == new || !before.contains(new)));
            before = targets;
        }
    }
}

#[test]
fn each_set_receives_one_partition_and_a_silent_set_delays_no_other() {
    assert_eq!(Sets::numbered(&spec("partitions: 6"), 3).targets(), [0, 1, 2, 2, 1, 0]);
    let mut group = Group::new(&[(0, 1); 6]);
    group.nodes.get_mut("1").unwrap().is_in_set = None;
    let layout = group.plan(3);
    assert_eq!(destinations(&layout), [0, 0, 2, 0, 0, 0]);
    let steps = vec![Step::Nothing; 6];
    let first = layout.status(steps.iter(), None, 0);
    let later = layout.status(steps.iter(), Some(&first), 600_000);
    assert_eq!((later.summary.as_str(), first.partitions[1].stuck), ("2/3, 4 to move", false));
    let shown = |id: usize| (later.partitions[id].stuck, later.partitions[id].message.as_str());
    assert_eq!(shown(1), (true, "waiting for 1 to respond"));
    assert_eq!(shown(4), (false, "waiting until partition 1 has arrived"));
}

#[test]
fn number_of_sets_that_does_not_fit_is_refused_with_the_figures() {
    let layout = Group::new(&[(0, 30), (1, 30), (2, 30), (3, 30)]).plan(1);
    assert_eq!(destinations(&layout), [0, 1, 2, 3]);
    let expected = "spec.sets: the data does not fit into 1, so no partition moves: node set 0 would need 120 MiB, which is more than \
                    85 % of the limit of the state (100 MiB); 2 node sets would fit: set spec.sets to 2, or raise";
    assert!(layout.refusal.as_ref().unwrap().starts_with(expected), "{layout:?}");
    assert!(layout.placements.iter().all(Placement::has_arrived));
}

#[test]
fn full_set_gets_advice_and_can_grow_by_less() {
    let full = [(0, 90), (0, 2), (0, 2), (0, 2)];
    let layout = Group::new(&full).plan(2);
    assert_eq!((&layout.refusal, destinations(&layout)), (&None, vec![0, 1, 0, 0]));
    assert_eq!(layout.advice.unwrap().sets, None);
    let advice = Group::new(&[(0, 20); 4]).plan(1).advice.unwrap();
    assert_eq!((advice.resource, advice.sets), (Resource::Memory, Some(2)));
}

#[test]
fn partition_is_not_bootstrapped_while_another_set_might_have_its_data() {
    let mut group = Group::new(&[(0, 1), (3, 1)]);
    group.partitions[1].0.nodes[3].replica = Replica::Unreachable;
    group.plan(2);
    let step = plan(&group.partitions[1].0, None);
    assert_eq!(step, Step::Wait("cannot bootstrap the partition yet: waiting for 3".to_owned()));
}

#[test]
fn full_set_is_no_reason_to_fill_another_one() {
    assert_eq!(Sets::numbered(&spec("partitions: 4"), 2).targets(), [0, 1, 1, 0]);
    let layout = Group::new(&[(0, 95), (1, 50), (2, 44), (0, 0)]).plan(2);
    assert!(layout.refusal.unwrap().contains("set 1 would need 94 MiB"));
}

#[test]
fn move_to_a_set_that_shares_a_zone_does_not_start() {
    for (zone, destination) in [("y", 1), ("z", 0)] {
        let nodes = format!(
            "a=leader:1@x b=follower:2@y c=follower:3@z d=waiting:4@x e=waiting:5@y f=waiting:6@{zone}"
        );
        let mut group = Group::new(&[(1, 1)]);
        group.partitions[0].0 = scenario::observation(&nodes, "a1 b2 c3");
        let facts = |node: &Node| SetNode { set: u32::from(node.running().is_some()), is_in_set: Some(true) };
        group.nodes =
            group.partitions[0].0.nodes.iter().map(|node| (node.name.clone(), facts(node))).collect();
        let layout = group.plan(1);
        assert_eq!(destinations(&layout), [destination]);
        let shown = layout.status([Step::Nothing].iter(), None, 0).partitions.remove(0);
        assert_eq!([shown.stuck, shown.message.starts_with("e, f share zone")], [destination == 1; 2]);
    }
}

#[test]
fn move_waits_for_room_on_its_target_and_lets_a_smaller_partition_pass() {
    for (room, expected) in [(200, [0, 1, 0, 0]), (100, [0, 0, 1, 0]), (10, [0; 4])] {
        let layout =
            Group::new(&[(0, 1), (0, 50), (0, 1), (0, 1)]).with_volumes(&[(4_096, 0), (400, room)]).plan(2);
        assert_eq!(destinations(&layout), expected);
        assert!(layout.needs(1), "its nodes must keep reporting their volumes");
        let steps = vec![Step::Nothing; 4];
        let shown = layout.status(steps.iter(), None, 0).partitions.remove(1);
        assert_eq!([shown.stuck, shown.message.contains("needs about 160 MiB")], [room < 200; 2]);
    }
}

#[test]
fn each_set_is_judged_by_its_own_volumes() {
    let (large, small) = ((4_096, 3_000), (250, 0));
    let back = Group::new(&[(0, 1), (1, 50)]).with_volumes(&[large, small]).plan(1);
    assert_eq!((&back.refusal, destinations(&back)), (&None, vec![0, 0]));
    let refused = Group::new(&[(0, 1), (1, 50)]).with_volumes(&[small, large]).plan(1);
    assert!(refused.refusal.unwrap().contains("of the volume (237 MiB)"));
}

#[test]
fn planner_counts_the_reserve_of_the_guard() {
    let reserve = Logs::new(64 * MIB, true).reserve_bytes(2) / MIB;
    let layout = Group::new(&[(0, 0), (1, 0)]).with_volumes(&[(reserve, 0), (4_096, 3_000)]).plan(1);
    assert!(layout.refusal.unwrap().contains("set 0 would need 150 MiB"));
}
