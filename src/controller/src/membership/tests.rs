//! Tests of the planning rules, as tables of [scenarios](super::scenario).

use synod_types::{FeatureLevel, MemberId};

use super::observation::{Observation, Replica};
use super::plan::{Restart, can_decommission, plan, plan_recovery, plan_restart, plan_up_to};
use super::quorum::tolerated_failures;
use super::scenario::{bootstrap_configuration, observation, summary};

/// (description, nodes, members, initial members, expected step or its beginning)
type Scenario = (&'static str, &'static str, &'static str, &'static str, &'static str);

fn check(scenarios: &[Scenario]) {
    for (what, nodes, members, initial_members, expected) in scenarios {
        let step =
            summary(plan(&observation(nodes, members), bootstrap_configuration(initial_members).as_ref()));
        assert!(step.starts_with(expected), "{what}:\n     got {step}\nexpected {expected}");
    }
}

#[test]
fn bootstrap() {
    check(&[
        ("member IDs first", "a=uninitialized b=waiting:2 c=uninitialized", "", "", "prepare a c"),
        (
            "all nodes must respond",
            "a=waiting:1 b=waiting:2 c=down",
            "",
            "",
            "wait: cannot bootstrap the partition yet: waiting for c",
        ),
        (
            "also a node that is not desired",
            "a=waiting:1 x-=down",
            "",
            "",
            "wait: cannot bootstrap the partition yet: waiting for x",
        ),
        (
            "all respond, none has data",
            "a=waiting:1 b=waiting:2 c=waiting:3",
            "",
            "",
            "initial members a1 b2 c3",
        ),
        (
            "no member on nodes that are not desired",
            "a=waiting:1 x-=waiting:9 y-=uninitialized",
            "",
            "",
            "initial members a1",
        ),
        (
            "never with unusable data",
            "a=uninitialized b=failed:2 c=uninitialized",
            "",
            "",
            "stuck: b has unusable data",
        ),
        (
            "the persisted configuration is sent to all",
            "a=waiting:1 b=waiting:2 c=waiting:3",
            "",
            "a1 b2 c3",
            "bootstrap a b c",
        ),
    ]);
}

#[test]
fn interrupted_bootstrap_continues_with_the_same_members() {
    check(&[
        (
            "one received the configuration",
            "a=new:1 b=waiting:2 c=waiting:3",
            "a1 b2 c3",
            "a1 b2 c3",
            "bootstrap b c",
        ),
        (
            "two received the configuration",
            "a=new:1 b=candidate:2 c=waiting:3",
            "a1 b2 c3",
            "a1 b2 c3",
            "wait: electing a leader",
        ),
        ("two new members", "a=new:1 b=new:2 c=waiting:3", "a1 b2 c3", "a1 b2 c3", "wait: electing a leader"),
        (
            "one received the configuration and is down",
            "a=down b=waiting:2 c=waiting:3",
            "",
            "a1 b2 c3",
            "bootstrap b c",
        ),
        (
            "one was wiped before it received the configuration",
            "a=uninitialized b=waiting:2 c=waiting:3",
            "",
            "a1 b2 c3",
            "bootstrap b c",
        ),
        (
            "it continues although b is no longer desired",
            "a=new:1 b-=waiting:2 c-=waiting:3",
            "a1 b2 c3",
            "a1 b2 c3",
            "bootstrap b c",
        ),
    ]);
}

#[test]
fn partition_is_bootstrapped_only_once() {
    check(&[
        (
            "bootstrapped, and all data is lost",
            "a=waiting:7 b=waiting:8 c=uninitialized",
            "",
            "a1 b2 c3",
            "stuck: all nodes respond",
        ),
        (
            "too few initial members are left",
            "a=waiting:7 b=waiting:8 c=waiting:3",
            "",
            "a1 b2 c3",
            "stuck: all nodes respond",
        ),
        (
            "the others might return",
            "a=down b=waiting:8 c=down",
            "",
            "a1 b2 c3",
            "wait: no member responds: waiting for a, c",
        ),
        (
            "one never received the configuration, and is still a voter",
            "a=candidate:1 b=down c=waiting:3",
            "a1 b2 c3",
            "a1 b2 c3",
            "bootstrap c",
        ),
        (
            "one never received the configuration, and was removed",
            "a=candidate:1 b=down c=waiting:3",
            "a1 b2",
            "a1 b2 c3",
            "wait: no majority",
        ),
        (
            "one has waited since the bootstrap, all others are down",
            "a=down b=down c=waiting:3",
            "",
            "a1 b2 c3",
            "wait: no member responds",
        ),
        (
            "the configuration is lost, but a replica has data",
            "a=follower:1 b=uninitialized c=uninitialized",
            "a1 b2 c3",
            "",
            "stuck: the majority is permanently lost",
        ),
        (
            "the same, and one node is down",
            "a=follower:1 b=down c=uninitialized",
            "a1 b2 c3",
            "",
            "wait: no majority: 1 of 3 voters are available",
        ),
    ]);
}

#[test]
fn without_a_leader() {
    check(&[
        (
            "enough voters to elect a leader",
            "a=candidate:1 b=follower:2 c=down",
            "a1 b2 c3",
            "a1 b2 c3",
            "wait: electing a leader",
        ),
        (
            "too few voters, but the others might return",
            "a=follower:1 b=down c=down",
            "a1 b2 c3",
            "a1 b2 c3",
            "wait: no majority: 1 of 3 voters are available, but 2 are required; waiting for b, c",
        ),
        (
            "a failed replica does not return",
            "a=follower:1 b=failed:2 c=down",
            "a1 b2 c3",
            "a1 b2 c3",
            "wait: no majority",
        ),
        (
            "a replica with a full disk can return",
            "a=follower:1 b=stalled:2 c=uninitialized",
            "a1 b2 c3",
            "a1 b2 c3",
            "wait: no majority: 1 of 3 voters are available, but 2 are required; waiting for b; \
             b has stopped: full: it restarts automatically when there is disk space",
        ),
        (
            "all disks are full",
            "a=stalled:1 b=stalled:2 c=stalled:3",
            "",
            "a1 b2 c3",
            "wait: no member responds: waiting for a, b, c; a has stopped: full; also b, c: it restarts automatically",
        ),
        (
            "the majority lost its data",
            "a=follower:1 b=waiting:8 c=uninitialized",
            "a1 b2 c3",
            "a1 b2 c3",
            "stuck: the majority is permanently lost. Only 1 of 3",
        ),
        (
            "the majority cannot use its data",
            "a=follower:1 b=failed:2 c=failed:3",
            "a1 b2 c3",
            "a1 b2 c3",
            "stuck: the majority is permanently lost. Only 1 of 3 voters are available, but 2 are required; \
             b has failed: broken; also c; make the original",
        ),
        (
            "a single member cannot use its data",
            "a=failed:1",
            "",
            "a1",
            "stuck: all nodes respond, but none has usable data: a has failed: broken; make the original",
        ),
        (
            "a learner does not count",
            "a=follower:1 b=down c=learner:3",
            "a1 b2 c3?",
            "a1 b2",
            "wait: no majority: 1 of 2",
        ),
    ]);
}

#[test]
fn member_that_lost_its_data_is_replaced() {
    let (full, rest) = ("a1 b2 c3", "a1 b2 c9?");
    check(&[
        ("nothing to do", "a=leader:1 b=follower:2 c=follower:3", full, full, "nothing"),
        ("it gets a member ID", "a=leader:1 b=follower:2 c=uninitialized", full, full, "prepare c"),
        ("the old member is removed first", "a=leader:1 b=follower:2 c=waiting:9", full, full, "a: remove 3"),
        ("then the new one is added", "a=leader:1 b=follower:2 c=waiting:9", "a1 b2", full, "a: add c9"),
        (
            "it receives its first snapshot",
            "a=leader:1 b=follower:2 c=waiting:9",
            rest,
            full,
            "wait: c is waiting for its first snapshot",
        ),
        (
            "then it catches up",
            "a=leader:1 b=follower:2 c=learner:9",
            "a1 b2 c9?~",
            full,
            "wait: c is catching up: 5000 entries behind",
        ),
        ("then it is promoted", "a=leader:1 b=follower:2 c=learner:9", rest, full, "a: promote 9"),
        ("wiped again as a learner", "a=leader:1 b=follower:2 c=waiting:10", rest, full, "a: remove 9"),
        ("the learner is down", "a=leader:1 b=follower:2 c=down", rest, full, "wait: c does not respond"),
        (
            "both incarnations are members",
            "a=leader:1 b=follower:2 c=learner:9",
            "a1 b2 c3 c9?",
            full,
            "a: remove 3",
        ),
        (
            "the configuration is lost, and not needed",
            "a=leader:1 b=follower:2 c=waiting:9",
            full,
            "",
            "a: remove 3",
        ),
    ]);
}

#[test]
fn no_step_is_planned_that_would_lose_the_majority() {
    let five = "a1 b2 c3 d4 e5";
    check(&[
        (
            "another voter is down",
            "a=leader:1 b=down c=waiting:9",
            "a1 b2 c3",
            "",
            "wait: c has lost its data, but its member cannot be removed yet: only 1 of 2 voters",
        ),
        (
            "another voter is behind",
            "a=leader:1 b=follower:2 c=waiting:9",
            "a1 b2~ c3",
            "",
            "wait: c has lost its data, but its member cannot be removed yet: only 1 of 2 voters",
        ),
        (
            "a second one was wiped",
            "a=leader:1 b=waiting:8 c=waiting:9",
            "a1 b2 c3",
            "",
            "wait: b has lost its data, but",
        ),
        (
            "two of five can be lost",
            "a=leader:1 b=follower:2 c=follower:3 d=waiting:8 e=waiting:9",
            five,
            "",
            "a: remove 4",
        ),
        (
            "but not three",
            "a=leader:1 b=follower:2 c=down d=waiting:8 e=waiting:9",
            five,
            "",
            "wait: d has lost its data, but",
        ),
        (
            "no promotion if too few voters would be caught up",
            "a=leader:1 b=down c=learner:9",
            "a1 b2~ c9? d4~",
            "",
            "wait: cannot promote the learner on c yet: only 2 of 4",
        ),
        (
            "scaling down waits",
            "a=leader:1 b=down c-=follower:3",
            "a1 b2 c3",
            "",
            "wait: cannot remove the member on c yet: only 1 of 2",
        ),
    ]);
}

#[test]
fn scaling() {
    let five = "a1 b2 c3 d4 e5";
    check(&[
        ("up: member IDs", "a=leader:1 b=uninitialized c=uninitialized", "a1", "", "prepare b c"),
        ("up: one at a time", "a=leader:1 b=waiting:2 c=waiting:3", "a1", "", "a: add b2"),
        (
            "up: the first one is finished first",
            "a=leader:1 b=waiting:2 c=waiting:3",
            "a1 b2?",
            "",
            "wait: b is waiting for its first snapshot",
        ),
        ("up: promote", "a=leader:1 b=learner:2 c=waiting:3", "a1 b2?", "", "a: promote 2"),
        ("up: the next one", "a=leader:1 b=follower:2 c=waiting:3", "a1 b2", "", "a: add c3"),
        (
            "up: a new node is not running yet",
            "a=leader:1 b=down",
            "a1",
            "",
            "wait: cannot add a member on b: the node does not respond",
        ),
        (
            "down: one at a time",
            "a=leader:1 b=follower:2 c=follower:3 d-=follower:4 e-=follower:5",
            five,
            "",
            "a: remove 4",
        ),
        (
            "down: an unavailable member first",
            "a=leader:1 b=follower:2 c=follower:3 d-=follower:4 e-=down",
            five,
            "",
            "a: remove 5",
        ),
        (
            "down: the leader transfers leadership first",
            "a-=leader:1 b=follower:2 c=follower:3",
            "a1 b2 c3",
            "",
            "a: transfer to",
        ),
        ("down: the leader last", "a-=leader:1 b=follower:2 c-=follower:3", "a1 b2 c3", "", "a: remove 3"),
        (
            "down: no other voter has caught up",
            "a-=leader:1 b=follower:2",
            "a1 b2~",
            "",
            "wait: cannot remove a yet: it is the leader",
        ),
        ("down: a learner", "a=leader:1 b-=learner:2", "a1 b2?", "", "a: remove 2"),
        ("down: an unavailable learner", "a=leader:1 b-=down", "a1 b2?", "", "a: remove 2"),
        (
            "up and down: the new member first",
            "a=leader:1 b=follower:2 c-=follower:3 d=waiting:4",
            "a1 b2 c3",
            "",
            "a: add d4",
        ),
        ("a node that no longer exists", "a=leader:1 b=follower:2", "a1 b2 c3", "", "a: remove 3"),
    ]);
}

#[test]
fn failed_and_missing_members_are_reported() {
    let full = "a1 b2 c3";
    check(&[
        (
            "failed",
            "a=leader:1 b=follower:2 c=failed:3",
            full,
            full,
            "stuck: c has failed: broken; keep its data, fix the cause",
        ),
        (
            "failed as a learner",
            "a=leader:1 b=follower:2 c=failed:3",
            "a1 b2 c3?",
            full,
            "stuck: c has failed",
        ),
        (
            "disk full",
            "a=leader:1 b=follower:2 c=stalled:3",
            full,
            full,
            "stuck: c has stopped: full; it restarts automatically when there is disk space: raise",
        ),
        (
            "failed on a node that is not desired",
            "a=leader:1 b=follower:2 c-=failed:3",
            "a1 b2",
            full,
            "nothing",
        ),
        ("stalled learner", "a=leader:1 c=stalled:3", "a1 c3?", full, "stuck: c has stopped"),
        ("stalled successor", "a-=leader:1 c=stalled:3", "a1 c3", full, "stuck: c has stopped"),
        ("removed earlier", "a=leader:1 b=follower:2 c=follower:3", "a1 b2", full, "c: discard c3"),
        ("removed earlier, and the only successor", "a-=leader:1 c=follower:3", "a1", full, "c: discard c3"),
        (
            "removed earlier, known only to the leader",
            "a=leader:1 b=outdated:2 c=follower:3",
            "a1 b2",
            full,
            "wait: cannot add a member on c",
        ),
        ("down", "a=leader:1 b=follower:2 c=down", full, full, "wait: c does not respond"),
        ("behind", "a=leader:1 b=follower:2 c=follower:3", "a1 b2 c3~", full, "wait: c is catching up: 5000"),
        (
            "other members are still replaced",
            "a=leader:1 b=follower:2 c=failed:3 d=waiting:9",
            "a1 b2 c3",
            full,
            "a: add d9",
        ),
    ]);
}

#[test]
fn replica_with_a_full_disk_is_replaced_only_while_the_others_are_healthy() {
    let (full, five, kept) = ("a1 b2 c3", "a1 b2 c3 d4 e5", "stuck: c has stopped: full");
    check(&[
        ("removed first", "a=leader:1 b=follower:2 c=overdue:3", full, full, "a: remove 3"),
        ("a learner", "a=leader:1 b=follower:2 c=overdue:3", "a1 b2 c3?", full, "a: remove 3"),
        ("then discarded", "a=leader:1 b=follower:2 c=overdue:3", "a1 b2", full, "c: discard c3"),
        ("removal unknown", "a=leader:1 b=outdated:2 c=overdue:3", "a1 b2", full, "wait: c has stopped"),
        ("another is down", "a=leader:1 b=down c=overdue:3", full, full, kept),
        ("another is behind", "a=leader:1 b=follower:2 c=overdue:3", "a1 b2~ c3", full, kept),
        ("another is full", "a=leader:1 b=follower:2 c=overdue:3 d=stalled:4 e=follower:5", five, five, kept),
        ("the only backup", "a=head:1 c=overdue:3", "a1 c3", "a1 c3", kept),
        ("the only copy", "c=overdue:3", "", "c3", "wait: no member responds"),
    ]);
}

#[test]
fn follower_that_needs_a_snapshot_is_not_ready_however_few_entries_it_lacks() {
    use synod_proto::admin::v1 as admin;
    for (first_log_index, is_ready) in [(941, true), (942, false)] {
        let mut observation = observation("a=down b=down c=down", "");
        let applied = |id| if id == 3 { 940 } else { 1_000 };
        let members = (1..).zip(&observation.nodes).map(|(id, node)| admin::MemberStatus {
            member: Some(node.new_member(MemberId(id)).to_wire()),
            matched_log_index: applied(id),
            active: true,
        });
        let members: Vec<_> = members.collect();
        for (id, node) in (1..).zip(&mut observation.nodes) {
            node.replica = Replica::from(&admin::Replica {
                member_id: id,
                phase: admin::Phase::Running as i32,
                role: if id == 1 { admin::Role::Leader } else { admin::Role::Follower } as i32,
                first_log_index,
                commit_log_index: applied(id),
                applied_log_index: applied(id),
                members: members.clone(),
                ..Default::default()
            });
        }
        let step = plan(&observation, None);
        let partitions = vec![crate::service::PartitionView { observation: &observation, step: &step }];
        let protocol = String::new();
        let view = crate::service::GroupView {
            namespace: "",
            name: "",
            protocol,
            replicas: 3,
            slots: 1,
            partitions,
        };
        assert_eq!(view.describe().ready, is_ready, "{step:?}");
        assert_eq!(plan_restart(&observation, "b", |_| false) == Restart::Now, is_ready);
    }
}

#[test]
fn damaged_replica_is_replaced_only_while_a_majority_is_healthy() {
    let (full, kept) = ("a1 b2 c3", "stuck: c has failed: broken; keep its data");
    check(&[
        ("removed first", "a=leader:1 b=follower:2 c=damaged:3", full, full, "a: remove 3"),
        ("without identity", "a=leader:1 b=follower:2 c=damaged", full, full, "a: remove 3"),
        ("a learner", "a=leader:1 b=follower:2 c=damaged:3", "a1 b2 c3?", full, "a: remove 3"),
        ("then set aside", "a=leader:1 b=follower:2 c=damaged:3", "a1 b2", full, "c: discard c3"),
        ("set aside without identity", "a=leader:1 b=follower:2 c=damaged", "a1 b2", full, "c: discard c0"),
        ("only the leader knows", "a=leader:1 b=outdated:2 c=damaged:3", "a1 b2", full, "wait: c has failed"),
        ("another is down", "a=leader:1 b=down c=damaged:3", full, full, kept),
        ("another is behind", "a=leader:1 b=follower:2 c=damaged:3", "a1 b2~ c3", full, kept),
        ("another is down since the removal", "a=leader:1 b=down c=damaged:3", "a1 b2", full, kept),
        ("a primary alone is no majority", "a=primary:1 c=damaged:3", "a1 c3", full, kept),
        ("removed by a person", "a=primary:1 c=damaged:3", "a1", full, "c: discard c3"),
        ("failed without damage", "a=leader:1 b=follower:2 c=failed:3", "a1 b2", full, kept),
    ]);
}

#[test]
fn automatic_replacement_is_promised_only_if_a_majority_can_be_healthy() {
    for (nodes, members, is_automatic) in [
        ("a=leader:1 b=down c=damaged:3", "a1 b2 c3", true),
        ("a=primary:1 b=down c=damaged:3", "a1 b2 c3", true),
        ("a=primary:1 c=damaged:3", "a1 c3", false),
        ("a=primary:1 b=damaged:2 c=damaged:3", "a1 b2 c3", false),
    ] {
        let step = summary(plan(&observation(nodes, members), bootstrap_configuration(members).as_ref()));
        let advice = (step.contains("replaces it automatically"), step.contains("`synod member remove`"));
        assert_eq!(advice, (is_automatic, !is_automatic), "{nodes}: {step}");
    }
}

#[test]
fn no_step_advises_deleting_data() {
    let states = [
        "leader",
        "primary",
        "candidate",
        "excluded",
        "down",
        "uninitialized",
        "failed",
        "damaged",
        "stalled",
    ];
    for (a, b, c) in states.iter().flat_map(|a| states.iter().flat_map(move |b| states.map(|c| (a, b, c)))) {
        let observation = observation(&format!("a={a}:1 b={b}:2 c={c}:3"), "a1 b2 c3");
        for initial_members in ["", "a1 b2 c3"] {
            let step = summary(plan(&observation, bootstrap_configuration(initial_members).as_ref()));
            assert!(!step.contains("delete"), "{a} {b} {c}: {step}");
        }
    }
}

#[test]
fn node_can_be_decommissioned_only_when_a_majority_knows_of_the_removal() {
    for (what, nodes, members, expected) in [
        ("it is a member", "a=leader:1 b=follower:2 c-=follower:3", "a1 b2 c3", false),
        ("all know of the removal", "a=leader:1 b=follower:2 c-=follower:3", "a1 b2", true),
        ("only the leader knows", "a=leader:1 b=outdated:2 c-=outdated:3", "a1 b2", false),
        ("only the leader responds", "a=leader:1 b=down c-=down", "a1 b2", false),
        ("a majority knows", "a=leader:1 b=outdated:2 c-=outdated:3 d=follower:4", "a1 b2 d4", true),
        ("a learner does not count", "a=leader:1 b=outdated:2 c-=outdated:3 d=learner:4", "a1 b2 d4?", false),
        ("it is still the primary", "a=restarted:1 c-=primary:3", "a1", false),
        ("it is excluded", "a=primary:1 c-=excluded:3", "a1", true),
        ("no leader", "a=candidate:1 b=down c-=follower:3", "a1 b2", false),
    ] {
        assert_eq!(
            can_decommission(&observation(nodes, members), bootstrap_configuration("a1 b2 c3").as_ref(), "c"),
            expected,
            "{what}"
        );
    }
}

#[test]
fn feature_level_is_raised_when_all_members_support_the_next_one() {
    let all = "a=leader:1 b=follower:2 c=follower:3";
    for (nodes, supported, expected) in [
        (all, [6, 7, 6], "a: raise to 6"),
        (all, [6, 5, 6], "nothing"),
        (all, [5, 5, 5], "nothing"),
        ("a=leader:1 b=follower:2 c=down", [6, 6, 6], "wait: c does not respond"),
        ("a=leader:1 b=follower:2 c=stalled:3", [6, 6, 6], "stuck: c has stopped"),
    ] {
        let mut observation = observation(nodes, "a1 b2 c3");
        for (node, supported) in observation.nodes.iter_mut().zip(supported) {
            if let Replica::Running(running) = &mut node.replica {
                running.feature_level = FeatureLevel(5);
                running.supported_feature_level = FeatureLevel(supported);
            }
        }
        let step = summary(plan(&observation, bootstrap_configuration("a1 b2 c3").as_ref()));
        assert!(step.starts_with(expected), "{nodes} {supported:?}: {step}");
    }
}

/// A new partition: its leader has not heard from the other members yet.
fn new_partition() -> Observation {
    let mut observation = observation("a=leader:1 b=follower:2 c=follower:3", "a1 b2 c3");
    for node in &mut observation.nodes {
        if let Replica::Running(running) = &mut node.replica {
            (running.feature_level, running.supported_feature_level) = (FeatureLevel(5), FeatureLevel(7));
            running.members.iter_mut().skip(1).for_each(|member| member.active = false);
        }
    }
    observation
}

#[test]
fn feature_level_is_raised_no_higher_than_the_maximum() {
    for (level_max, expected) in [(None, "a: raise to 7"), (Some(6), "a: raise to 6"), (Some(5), "wait")] {
        let step = summary(plan_up_to(&new_partition(), None, level_max.map(FeatureLevel)));
        assert!(step.starts_with(expected), "{level_max:?}: {step}");
    }
}

#[test]
fn group_is_not_ready_until_its_feature_level_is_raised() {
    let observation = new_partition();
    for (level_max, is_ready) in [(None, false), (Some(FeatureLevel(5)), true)] {
        let step = plan_up_to(&observation, None, level_max);
        let partitions = vec![crate::service::PartitionView { observation: &observation, step: &step }];
        let view = crate::service::GroupView {
            namespace: "default",
            name: "sample",
            protocol: String::new(),
            replicas: 3,
            slots: 1,
            partitions,
        };
        assert_eq!(view.describe().ready, is_ready, "{step:?}");
    }
}

#[test]
fn primary_with_backups_needs_no_majority() {
    check(&[
        ("two of three are replaced", "a=primary:1 b=waiting:8 c=waiting:9", "a1 b2 c3", "", "a: remove 2"),
        ("a backup takes over", "a=uninitialized b=backup:2", "a1 b2", "a1 b2", "wait: electing a leader"),
    ]);
}

#[test]
fn only_a_backup_can_replace_a_primary() {
    check(&[
        ("the primary can return", "a=down b=excluded:2", "a1 b2", "", "wait: no available replica"),
        ("the primary is lost", "a=uninitialized b=excluded:2", "a1 b2", "", "stuck: no available replica"),
        (
            "a majority is not enough",
            "a=down b=excluded:2 c=excluded:3",
            "a1 b2 c3",
            "",
            "wait: no available",
        ),
        ("all have restarted", "a=restarted:1 b=restarted:2", "a1 b2", "", "wait: electing"),
        ("the last backup stays", "a=head:1 b=down c-=backup:3", "a1 b2 c3", "", "wait: cannot remove"),
        ("unless one replica is desired", "a=head:1 b-=backup:2", "a1 b2", "", "a: remove 2"),
    ]);
}

const FIVE: &str = "a1 b2 c3 d4 e5";

#[test]
fn small_accept_quorum_needs_more_voters_for_an_election() {
    for (first, last, expected) in [
        ("acceptor", "d=acceptor:4 e=down", "wait: electing"),
        ("acceptor", "d=down e=down", "wait: no quorum: 3 of 5 voters are available, but 4 are required"),
        ("acceptor", "d=waiting:8 e=waiting:9", "stuck: the quorum is permanently lost"),
        ("proposer", "d=waiting:8 e=waiting:9", "a: remove 4"),
    ] {
        let seen = observation(&format!("a={first}:1 b=acceptor:2 c=acceptor:3 {last}"), FIVE);
        let step = summary(plan(&seen, None));
        assert!(step.starts_with(expected), "{first}, {last}: {step}");
    }
    check(&[
        (
            "a lost voter leaves",
            "a=proposer:1 b=acceptor:2 c=down d=down e=waiting:9",
            FIVE,
            "",
            "a: remove 5",
        ),
        (
            "a healthy one stays",
            "a=proposer:1 b=acceptor:2 c=down d=down e-=acceptor:5",
            FIVE,
            "",
            "wait: cannot",
        ),
    ]);
}

#[test]
fn protocol_determines_tolerated_failures_and_restarts() {
    for (nodes, members, tolerated) in [
        ("a=head:1 b=backup:2", "a1 b2", 1),
        ("a=head:1 b=down", "a1 b2", 0),
        ("a=head:1 b=backup:2 c=backup:3", "a1 b2 c3", 2),
        ("a=leader:1 b=follower:2 c=follower:3 d=follower:4 e=down", FIVE, 1),
        ("a=proposer:1 b=acceptor:2 c=acceptor:3 d=acceptor:4 e=down", FIVE, 0),
        ("a=proposer:1 b=acceptor:2 c=acceptor:3 d=acceptor:4 e=acceptor:5", FIVE, 1),
    ] {
        let seen = observation(nodes, members);
        assert_eq!(tolerated_failures(&seen), Some(tolerated), "{nodes}");
        let restart = plan_restart(&seen, "a", |_| false);
        assert_eq!(matches!(restart, Restart::NotYet(_)), tolerated == 0, "{nodes}: {restart:?}");
    }
}

#[test]
fn protocol_determines_whether_a_recovery_is_needed() {
    for (nodes, members, expected) in [
        ("a=uninitialized b=backup:2", "a1 b2", "wait: no recovery needed"),
        ("a=uninitialized b=excluded:2 c=excluded:3", "a1 b2 c3", "b: continue as 2"),
        ("a=down b=excluded:2", "a1 b2", "stuck: a might have acknowledged writes"),
        ("a=acceptor:1 b=acceptor:2 c=acceptor:3 d=waiting:8 e=waiting:9", FIVE, "b: continue as 2"),
    ] {
        let step = summary(plan_recovery(&observation(nodes, members), MemberId(2), |_| false));
        assert!(step.starts_with(expected), "{nodes}: {step}");
    }
}

#[test]
fn wait_names_the_cause_and_the_remedy() {
    for (nodes, members, expected) in [
        ("a=leader:1 b=follower:2 c=follower:3", "a1 b2 c3~", "wait: c: cause: remedy"),
        ("a=follower:1 b=follower:2 c=follower:3", "a1 b2 c3", "wait: electing a leader; c: cause: remedy"),
    ] {
        let mut seen = observation(nodes, members);
        let Replica::Running(running) = &mut seen.nodes[2].replica else { panic!("not running") };
        running.unfit_cause = synod_proto::admin::v1::UnfitCause::CutOff;
        running.unfit_message = "cause: remedy".to_owned();
        assert_eq!(summary(plan(&seen, bootstrap_configuration("a1 b2 c3").as_ref())), expected);
    }
}
