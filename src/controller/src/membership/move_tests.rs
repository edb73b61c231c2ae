//! Tests of moves between hosts and zones, as tables of [scenarios](super::scenario).

use synod_types::{FeatureLevel, MemberId};

use super::scenario::{observation, summary};
use super::*;

const OLD: &str = "a-=leader:1@x b-=follower:2@y c-=follower:3@z";

fn with(mut observation: Observation, change: impl Fn(&mut Running)) -> Observation {
    for node in &mut observation.nodes {
        if let Replica::Running(running) = &mut node.replica {
            change(running);
        }
    }
    observation
}

fn with_hosts_for_zones(mut observation: Observation) -> Observation {
    observation.nodes.iter_mut().for_each(|node| node.location.host = node.location.zone.take());
    observation
}

/// Each case has further nodes, the members, and the beginning of the step.
#[track_caller]
fn check(level: u32, first: &str, cases: &[(&str, &str, &str)]) {
    for (nodes, members, expected) in cases {
        let seen = with(observation(&format!("{first} {nodes}"), members), |it| {
            it.feature_level = FeatureLevel(level)
        });
        for seen in [seen.clone(), with_hosts_for_zones(seen)] {
            let step = summary(plan(&seen, None));
            assert!(step.starts_with(expected), "{nodes}, {members}: {step}");
        }
    }
}

#[test]
fn learner_takes_the_place_of_the_voter_in_its_zone() {
    check(
        5,
        OLD,
        &[
            ("d=waiting:4@x e=waiting:5@z f=waiting:6@y", "a1 b2 c3", "a: add e5"),
            ("d=waiting:4@x e=learner:5@z f=waiting:6@y", "a1 b2 c3 e5?", "a: swap 3 for 5"),
            ("d=learner:4@x e=waiting:5@z f=waiting:6@y", "a1 b2 c3 d4?", "a: transfer to"),
            ("d=waiting:4@x e=down@z f=waiting:6@y", "a1 b2 c3 e5?", "a: add f6"),
            ("d=waiting:4@x e=down@z f=learner:6@y", "a1 b2 c3 e5? f6?", "a: swap 2 for 6"),
            ("d=down e=down f=down", "a1 b2 c3", "wait: cannot add a member on d"),
        ],
    );
}

#[test]
fn lost_voter_is_succeeded_first_but_not_from_the_zone_of_another_voter() {
    check(
        5,
        "a-=leader:1@x b-=follower:2@y c-=down@z d=waiting:4@x",
        &[
            ("e=waiting:5@y f=waiting:6@z", "a1 b2 c3", "a: add f6"),
            ("e=learner:5@y f=down@z", "a1 b2 c3 e5?", "a: swap 2 for 5"),
            ("e=learner:5@y f=waiting:6@z", "a1 b2 e5?", "a: add f6"),
        ],
    );
}

#[test]
fn without_swaps_the_partner_leaves_before_the_next_copy() {
    check(
        4,
        OLD,
        &[
            ("d=learner:4@x e=waiting:5@z f=waiting:6@y", "a1 b2 c3 d4?", "a: transfer to"),
            ("d=waiting:4@x e=learner:5@z f=waiting:6@y", "a1 b2 c3 e5?", "a: promote 5"),
            ("d=waiting:4@x e=follower:5@z f=waiting:6@y", "a1 b2 c3 e5", "a: remove 3"),
        ],
    );
    check(
        5,
        "a-=leader:1@x",
        &[("d=learner:4@x", "a1 d4?", "a: promote 4"), ("d=follower:4@x", "a1 d4", "a: transfer to 4")],
    );
}

#[test]
fn backup_stays_until_its_successor_is_one() {
    check(
        5,
        "a-=head:1@x b-=backup:2@y c-=backup:3@z d=waiting:4@x f=waiting:6@y",
        &[
            ("e=learner:5@z", "a1 b2 c3 e5?", "a: promote 5"),
            ("e=backup:5@z", "a1 b2 c3 e5~", "wait: cannot remove the member on c yet"),
            ("e=backup:5@z", "a1 b2 c3 e5", "a: remove 3"),
        ],
    );
}

#[test]
fn backup_that_is_down_delays_a_move_but_no_scale_down() {
    check(
        5,
        "a=head:1 b=backup:2 c=down e-=backup:5",
        &[
            ("d-=backup:4", "a1 b2 c3 d4 e5", "a: remove 4"),
            ("d-=down", "a1 b2 c3 e5", "a: remove 5"),
            ("d-=backup:4 f=down", "a1 b2 c3 d4 e5", "wait: cannot remove the member on d"),
            ("d-=uninitialized f-=uninitialized", "a1 b2 c3 e5", "a: remove 5"),
        ],
    );
    let last = observation("a=head:1 b=backup:2 c=down e-=backup:5", "a1 b2 c3 e5");
    let step = |intent| summary(with_intent(plan(&last, None), &last, intent));
    assert_eq!(step(Intent::Move), "wait: cannot remove the member on e yet: c does not respond");
    assert_eq!(step(Intent::ScaleDown), "a: remove 5");
}

#[test]
fn wait_for_a_node_without_room_names_the_member_to_remove() {
    let advice = "wait: cannot add a member on c: the node does not respond; start c, or, if it can start only after d is gone, run \
                  `synod member remove` for member 4";
    let nodes = "a=leader:1 b=follower:2 c=down d-=follower:4";
    check(5, nodes, &[("", "a1 b2 d4", advice)]);
    assert!(can_decommission(&observation(nodes, "a1 b2"), None, "d"));
    for needed in [observation(nodes, "a1 b2~ d4"), observation("a-=leader:1 c=down", "a1")] {
        assert_eq!(summary(plan(&needed, None)), "wait: cannot add a member on c: the node does not respond");
    }
}

#[test]
fn two_voters_wait_for_a_third_zone() {
    let why = "wait: promoting the learner on d now would lower the fault tolerance, because fewer zones or hosts would store \
               each write: waiting for f; if it is down, start it or replace it";
    check(
        5,
        "a-=leader:1@x b-=follower:2@y c-=uninitialized@z d=learner:4@x e=learner:5@y",
        &[("f=down@z", "a1 b2 d4? e5?", why), ("f=learner:6@z", "a1 b2 d4? e5? f6?", "a: promote 6")],
    );
}

#[test]
fn scale_down_continues_where_a_move_waits() {
    for (nodes, members, of_move, of_scale_down) in [
        ("c=learner:6@x d-=follower:4@z e-=down@y", "a1 b2 d4 c6?", "stuck: a, c share", "a: promote 6"),
        ("c=down d-=follower:4@z", "a1 b2 d4", "wait: cannot add a member on c", "a: remove 4"),
        ("c=down d-=follower:4@z", "a1 b2~ d4", "wait", "wait"),
        ("c=learner:6@z d-=follower:4@z", "a1 b2 d4 c6?~", "wait", "wait"),
    ] {
        let observed = observation(&format!("a=leader:1@x b=follower:2@y {nodes}"), members);
        let observed = with(observed, |running| running.feature_level = FeatureLevel::FIRST);
        for (intent, expected) in [(Intent::Move, of_move), (Intent::ScaleDown, of_scale_down)] {
            let step = summary(with_intent(plan(&observed, None), &observed, intent));
            assert!(step.starts_with(expected), "{intent:?} of {nodes}: {step}");
        }
    }
}

#[test]
fn growth_copies_to_both_nodes_before_two_of_four_voters_share_a_zone() {
    check(
        5,
        "a=leader:1@x b=follower:2@y c=follower:3@z d=learner:4@x",
        &[
            ("e=waiting:5@y", "a1 b2 c3 d4?", "a: add e5"),
            ("e=down@y", "a1 b2 c3 d4?", "wait: promoting the learner on d now would lower"),
            ("e=learner:5@y", "a1 b2 c3 d4? e5?", "a: promote 4"),
        ],
    );
}

#[test]
fn crowded_node_succeeds_only_a_lost_voter_or_a_set_that_was_no_better() {
    check(
        5,
        "a=leader:1@x b=follower:2@y d=learner:4@x",
        &[
            ("c-=follower:3@z", "a1 b2 c3 d4?", "stuck: a, d share"),
            ("c-=down@z", "a1 b2 c3 d4?", "a: swap 3 for 4"),
            ("c-=follower:3@z e-=uninitialized@z f-=uninitialized@z", "a1 b2 c3 d4?", "a: swap 3 for 4"),
        ],
    );
}

#[test]
fn keeps_spread_names_the_node_that_must_run_elsewhere() {
    let seen = |old: &str, new: &str| observation(&format!("{old} {new}"), "a1 b2 c3");
    let kept = |seen: Observation| keeps_spread(&seen, |node| node.desired);
    for new in ["d=down@z e=down@w f=down@x", "d=down@x e=down f=down", "d=down@x", ""] {
        assert_eq!(kept(seen(OLD, new)), Ok(()), "{new}");
    }
    let crowded = "d=down@x e=down@y f=down@x";
    for old in [OLD.replace("@z", "@y"), OLD.replace("@z", ""), OLD.replace("leader", "candidate")] {
        assert_eq!(kept(seen(&old, crowded)), Ok(()), "{old}");
    }
    let expected = "d, f share zone \"x\", so the number of zones that the partition can lose would fall from 1 to 0: f must \
                    run outside of this zone";
    assert_eq!(kept(seen(OLD, crowded)).unwrap_err(), expected);
    assert_eq!(kept(with_hosts_for_zones(seen(OLD, crowded))).unwrap_err(), expected.replace("zone", "host"));
}

#[test]
fn swap_needs_quorums_of_the_old_and_the_new_voters() {
    // Raft reports the learner as a voter, and Paxos as a learner.
    for members in ["a1 b2 c3 d4", "a1 b2 c3 d4?"] {
        let swap = Some(Swap { learner: MemberId(4), voter: MemberId(3) });
        let seen = |nodes: &str| with(observation(nodes, members), |it| it.swap = swap);
        let whole = seen("a=leader:1 b=follower:2 c-=follower:3 d=follower:4");
        assert!(matches!(plan(&whole, None), Step::Wait(_)) && !can_decommission(&whole, None, "c"));
        assert_eq!(tolerated_failures(&whole), Some(1));
        assert_eq!(copies(&whole, |node| node < "c"), Some((2, 2)));
        for (pair, running) in [("c-=down d=follower:4", "d"), ("c-=follower:3 d=down", "c")] {
            let led = seen(&format!("a=leader:1 b=follower:2 {pair}"));
            assert_eq!(tolerated_failures(&led), Some(0));
            assert_eq!(plan_restart(&led, running, |_| false), Restart::Now);
            assert!(matches!(plan_restart(&led, "b", |_| false), Restart::NotYet(_)));
            assert!(!has_quorum(&seen(&format!("a=down b=candidate:2 {pair}"))));
        }
        let without_b = seen("a=leader:1 b=down c-=follower:3 d=follower:4");
        assert!(
            ["c", "d"].iter().all(|it| matches!(plan_restart(&without_b, it, |_| false), Restart::NotYet(_)))
        );
        let without_zone = seen("a=candidate:1 b=follower:2 c-=down d=down");
        assert!(has_quorum(&without_zone));
        assert_eq!(summary(plan(&without_zone, None)), "wait: electing a leader");
    }
}
